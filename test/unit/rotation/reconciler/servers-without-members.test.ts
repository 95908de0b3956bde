import { describe, expect, test } from "vitest";
import {
  edgeConfig,
  member,
  PolicyHarness,
  primaryPool,
  readyNodes,
  serverStates,
  tcpCheck,
  webPool,
} from "../../../support/lb/policy.ts";

const address = "10.0.0.1:80";

/** Returns a pool whose only server, web1, has passed its health check. */
function createHarness(pool = webPool): PolicyHarness {
  const harness = new PolicyHarness({
    ...edgeConfig,
    pools: [{ ...webPool, probe: tcpCheck, exclusive: pool.exclusive }],
  });
  harness.checkResults.set(address, "yes");
  harness.setMembers([member("web1")]);
  return harness;
}

const departures: Readonly<Record<string, (harness: PolicyHarness) => unknown>> = {
  left: (harness) => harness.setMembers([member("web1", { status: "left" })]),
  "left the agent without peers": (harness) =>
    harness.setMembers([member("web1", { status: "left" })], {
      health: { isolated: true, awareness: 0 },
    }),
  "is leaving": (harness) => harness.setMembers([member("web1", { status: "leaving" })]),
  "changed its role": (harness) => harness.setMembers([member("web1", { tags: { role: "db" } })]),
  failed: (harness) => harness.setMembers([member("web1", { status: "failed" })]),
  "left and was reaped": (harness) => {
    harness.setMembers([member("web1", { status: "left" })]);
    harness.setMembers([]);
  },
  "is unknown after a restart": (harness) => {
    harness.restart();
    harness.setMembers([]);
    harness.advance(20_000);
  },
};

describe.for(Object.entries(departures))("the last server, whose member %s", ([, depart]) => {
  test("stays in rotation regardless of its health, until a different service responds at its address", () => {
    const harness = createHarness();
    depart(harness);
    expect(readyNodes(harness.advance(5_000))).toEqual(["web1"]);
    harness.checkResults.set(address, "no");
    expect(readyNodes(harness.advance(5_000))).toEqual(["web1"]);
    harness.checkResults.set(address, "yes");
    expect(readyNodes(harness.decide())).toEqual([]);
    expect(readyNodes(harness.advance(600_000))).toEqual([]);
    expect(readyNodes(harness.setMembers([member("web1")]))).toEqual(["web1"]);
  });

  test.for(["drain", "out"] as const)("follows an override to %s", (admission) => {
    const harness = createHarness();
    depart(harness);
    harness.execute({ kind: "override", node: "web1", admission });
    expect(serverStates(harness.decide())).toEqual([`web1 ${admission} overridden`]);
  });
});

test("drains the disputed primary of an exclusive pool while it is overridden", () => {
  const harness = createHarness(primaryPool);
  const failed = harness.setMembers([member("web1", { status: "failed" })]);
  expect(serverStates(failed)).toEqual(["web1 ready disputed"]);
  harness.execute({ kind: "override", node: "web1", admission: "drain" });
  expect(serverStates(harness.decide())).toEqual(["web1 drain overridden"]);
  harness.execute({ kind: "override", node: "web1", admission: "none" });
  expect(serverStates(harness.decide())).toEqual(["web1 ready disputed"]);
});
