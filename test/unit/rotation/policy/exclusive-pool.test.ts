import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { BalancerConfig, PoolConfig } from "../../../../src/rotation/config/config.ts";
import type { LbMember } from "../../../../src/rotation/model/membership-view.ts";
import type { PolicyDecision } from "../../../../src/rotation/policy/decision.ts";
import { BalancerPolicy } from "../../../../src/rotation/policy/policy.ts";
import {
  edgeConfig,
  formatHolds,
  member,
  PolicyHarness,
  primaryPool,
  readyNodes,
  serverStates,
  settleConfig,
  tcpCheck,
} from "../../../support/lb/policy.ts";
import type { LbMemberOverrides } from "../../../support/members.ts";

function withPrimary(changes: Partial<PoolConfig> = {}): BalancerConfig {
  return { ...edgeConfig, pools: [{ ...primaryPool, ...changes }] };
}

const holdConfig = withPrimary({ exclusive: { epochTag: "role_epoch", noPrimary: "hold" } });

/** Creates a member that claims to be the primary, optionally with an epoch. */
function primary(name: string, epoch?: string, traits: LbMemberOverrides = {}): LbMember {
  const epochs: Record<string, string> = epoch === undefined ? {} : { role_epoch: epoch };
  return member(name, { ...traits, tags: { role: "primary", ...epochs, ...traits.tags } });
}

const replica = (name: string): LbMember => member(name, { tags: { role: "replica" } });

const primaryStates = (decision: PolicyDecision): readonly string[] =>
  serverStates(decision, "primary");

describe("ExclusivePoolPolicy", () => {
  test.for<[string, readonly LbMember[], readonly string[], boolean]>([
    ["the only claimant", [primary("db1"), replica("db2")], ["db1 ready alive"], false],
    [
      "the claimant with the higher epoch",
      [primary("db1", "7"), primary("db2", "10")],
      ["db1 out rival", "db2 ready alive"],
      false,
    ],
    [
      "no member when the epochs are equal",
      [primary("db1", "7"), primary("db2", "7")],
      ["db1 out rival", "db2 out rival"],
      true,
    ],
    [
      "no member when an epoch is missing",
      [primary("db1", "7"), primary("db2")],
      ["db1 out rival", "db2 out rival"],
      true,
    ],
    [
      "no member when the only claimant is draining",
      [primary("db1", "7", { tags: { state: "draining" } })],
      ["db1 drain draining"],
      false,
    ],
  ])("primary election selects %s", ([_, members, expected, held]) => {
    const decision = new PolicyHarness(withPrimary(), members).decide();
    expect(primaryStates(decision)).toEqual(expected);
    expect(formatHolds(decision)).toEqual(held ? ["no single primary: db1 db2"] : []);
  });

  test("takes the old primary out of rotation when a new primary becomes ready", () => {
    const harness = new PolicyHarness(withPrimary(), [primary("db1", "1"), replica("db2")]);
    harness.decide();
    const decision = harness.setMembers([replica("db1"), primary("db2", "2")]);
    expect(primaryStates(decision)).toEqual(["db1 out rival", "db2 ready alive"]);
    expect(primaryStates(harness.advance(10_000))).toEqual(["db2 ready alive"]);
  });

  test("takes a draining primary out of rotation when a new primary becomes ready", () => {
    const harness = new PolicyHarness(withPrimary(), [primary("db1", "1")]);
    const draining = primary("db1", "1", { tags: { state: "draining" } });
    expect(primaryStates(harness.setMembers([draining]))).toEqual(["db1 drain draining"]);
    expect(primaryStates(harness.setMembers([draining, primary("db2", "2")]))).toEqual([
      "db1 out rival",
      "db2 ready alive",
    ]);
  });

  test("keeps the current primary when two members claim the same epoch", () => {
    const harness = new PolicyHarness(withPrimary(), [primary("db2", "4")]);
    const decision = harness.setMembers([primary("db1", "4"), primary("db2", "4")]);
    expect(primaryStates(decision)).toEqual(["db1 out rival", "db2 ready alive"]);
    expect(decision.desired.holds).toEqual([
      {
        pool: "primary",
        kind: "no single primary",
        nodes: ["db1", "db2"],
        reason:
          "2 members claim to be the primary and role_epoch does not break the tie; keeping db2",
        until: undefined,
      },
    ]);
    expect(formatHolds(harness.setMembers([primary("db1", "5"), primary("db2", "4")]))).toEqual([]);
    expect(readyNodes(harness.decide(), "primary")).toEqual(["db1"]);
  });

  test("treats a primary that restarts at another address as a new server", () => {
    const harness = new PolicyHarness(withPrimary(), [primary("db1", "1")]);
    const decision = harness.setMembers([primary("db1", "1", { ip: "10.9.9.9" })]);
    expect(decision.desired.pools[0]?.servers).toMatchObject([
      { ip: "10.0.0.1", admission: "out", cause: "rival" },
      { ip: "10.9.9.9", admission: "ready", cause: "alive" },
    ]);
  });

  test("keeps the primary in rotation when its member is suspect or flapping", () => {
    const harness = new PolicyHarness(withPrimary(), [primary("db1")]);
    expect(
      primaryStates(harness.setMembers([primary("db1", undefined, { suspected: true })])),
    ).toEqual(["db1 ready alive"]);
    for (let time = 0; time < 9; time += 1) {
      harness.setMembers([primary("db1", undefined, { status: "failed" })]);
      expect(primaryStates(harness.setMembers([primary("db1")]))).toEqual(["db1 ready alive"]);
    }
  });

  test.for<[string, readonly LbMember[], readonly string[], readonly string[]]>([
    ["failed", [primary("db1", "1", { status: "failed" })], ["db1 ready held"], ["db1 out failed"]],
    ["was demoted", [replica("db1")], ["db1 ready held"], []],
    ["vanished", [], ["db1 ready held"], []],
    ["left", [primary("db1", "1", { status: "left" })], [], []],
    [
      "is leaving",
      [primary("db1", "1", { status: "leaving" })],
      ["db1 drain left"],
      ["db1 drain left"],
    ],
    [
      "is in maintenance",
      [primary("db1", "1", { tags: { state: "maint" } })],
      ["db1 drain maintenance"],
      ["db1 drain maintenance"],
    ],
  ])(
    "applies the no_primary setting (hold or refuse) when the last primary %s",
    ([_, members, held, refused]) => {
      const holdHarness = new PolicyHarness(holdConfig, [primary("db1", "1")]);
      holdHarness.advance(60_000);
      const decision = holdHarness.setMembers(members);
      expect(primaryStates(decision)).toEqual(held);
      const isHeld = held[0] === "db1 ready held";
      expect(formatHolds(decision)).toEqual(isHeld ? ["no single primary: db1"] : []);
      const refuseHarness = new PolicyHarness(withPrimary(), [primary("db1", "1")]);
      refuseHarness.advance(60_000);
      expect(primaryStates(refuseHarness.setMembers(members))).toEqual(refused);
    },
  );

  test("removes a demoted primary from rotation when a new primary appears or the operator runs lb accept", () => {
    const harness = new PolicyHarness(holdConfig, [primary("db1", "1")]);
    harness.setMembers([replica("db1")]);
    expect(primaryStates(harness.setMembers([replica("db1"), primary("db2", "2")]))).toEqual([
      "db1 out rival",
      "db2 ready alive",
    ]);
    harness.setMembers([replica("db1"), replica("db2")]);
    expect(harness.execute({ kind: "accept" })).toBe("primary: removing 1 held server (db2)");
    expect(readyNodes(harness.decide(), "primary")).toEqual([]);
    expect(harness.execute({ kind: "accept" })).toBe("no servers are held");
  });

  test("keeps a failed primary that still passes health checks in rotation until another member claims the role", () => {
    const harness = new PolicyHarness(withPrimary({ probe: tcpCheck }), [primary("db1", "1")]);
    const failed = primary("db1", "1", { status: "failed" });
    expect(primaryStates(harness.setMembers([failed]))).toEqual(["db1 drain failed"]);
    harness.checkResults.set("10.0.0.1:5432", "yes");
    expect(primaryStates(harness.decide())).toEqual(["db1 ready disputed"]);
    expect(primaryStates(harness.setMembers([failed, primary("db2", "2")]))).toEqual([
      "db1 out failed",
      "db2 ready alive",
    ]);
    harness.checkResults.set("10.0.0.2:5432", "no");
    expect(
      primaryStates(harness.setMembers([primary("db2", "2", { status: "failed" })])),
    ).toContain("db2 out failed");
  });

  test.for(["hold", "refuse"] as const)(
    "does not restore a failed primary after a failed health check, even if later checks pass (%s)",
    (noPrimary) => {
      const exclusive = { epochTag: "role_epoch", noPrimary };
      const harness = new PolicyHarness(withPrimary({ exclusive, probe: tcpCheck }), [
        primary("db1"),
      ]);
      const suspected = primary("db1", undefined, { suspected: true });
      const failed = primary("db1", undefined, { status: "failed" });
      const views: readonly (readonly LbMember[])[] = [[suspected], [failed]];
      for (const members of views) {
        harness.checkResults.set("10.0.0.1:5432", "no");
        harness.setMembers(members);
        harness.checkResults.set("10.0.0.1:5432", "yes");
        expect(primaryStates(harness.setMembers([failed]))).toEqual(["db1 out failed"]);
        expect(primaryStates(harness.setMembers([primary("db1")]))).toEqual(["db1 ready alive"]);
      }
    },
  );

  test("an operator override takes precedence over role_epoch when choosing the primary", () => {
    const claims = [primary("db1", "1"), primary("db2", "2"), primary("db3", "3")];
    const harness = new PolicyHarness(withPrimary(), claims);
    harness.execute({ kind: "override", node: "db1", admission: "ready" });
    expect(primaryStates(harness.decide())).toEqual([
      "db1 ready overridden",
      "db2 out rival",
      "db3 out rival",
    ]);
    harness.execute({ kind: "override", node: "db1", admission: "none" });
    harness.execute({ kind: "override", node: "db3", admission: "out" });
    expect(primaryStates(harness.decide())).toEqual([
      "db1 out rival",
      "db2 ready alive",
      "db3 out overridden",
    ]);
  });

  test("keeps the primary across an agent restart", () => {
    const harness = new PolicyHarness(withPrimary(), [primary("db2", "4")]);
    harness.decide();
    harness.restart();
    harness.setMembers([primary("db1", "4"), primary("db2", "4")]);
    expect(readyNodes(harness.advance(settleConfig.settleTime), "primary")).toEqual(["db2"]);
    harness.restart();
    harness.setMembers([]);
    expect(primaryStates(harness.advance(settleConfig.settleTime))).toEqual(["db2 ready held"]);
    expect(primaryStates(harness.advance(settleConfig.settleLimit))).toEqual([]);
  });

  test("keeps a failed primary in rotation while the agent is isolated", () => {
    const harness = new PolicyHarness(withPrimary(), [primary("db1", "1")]);
    const isolatedView = { health: { isolated: true, awareness: 0 } };
    expect(
      primaryStates(harness.setMembers([primary("db1", "1", { status: "failed" })], isolatedView)),
    ).toEqual(["db1 ready held"]);
  });

  test("rejects a member with an invalid role_epoch and keeps the current primary", () => {
    const harness = new PolicyHarness(withPrimary(), [primary("db1", "1")]);
    const decision = harness.setMembers([primary("db1", "1"), primary("db2", "9e9")]);
    expect(primaryStates(decision)).toEqual(["db1 ready alive"]);
    expect(decision.desired.refused).toEqual([
      {
        pool: "primary",
        node: "db2",
        reason: 'tag role_epoch: "9e9" must be a whole number of up to 15 digits',
      },
    ]);
  });

  test("takes a primary that left the cluster out of rotation when a new primary becomes ready", () => {
    const harness = new PolicyHarness(withPrimary(), [primary("db1", "1")]);
    harness.decide();
    harness.setMembers([primary("db1", "1", { status: "left" })]);
    expect(primaryStates(harness.setMembers([primary("db2", "2")]))).toEqual([
      "db1 out rival",
      "db2 ready alive",
    ]);
  });

  const anyStep = fc.record({
    kind: fc.constantFrom(
      "claim",
      "demote",
      "fail",
      "return",
      "leave",
      "drain",
      "alone",
      "restart",
      "pass",
    ),
    who: fc.integer({ min: 1, max: 4 }),
    epoch: fc.constantFrom(undefined, "1", "2", "3", "x"),
  });

  test.for(["hold", "refuse"] as const)(
    "never has two primaries in rotation and disables the previous one on failover (%s)",
    async (noPrimary) => {
      const config = withPrimary({ exclusive: { epochTag: "role_epoch", noPrimary } });
      await fc.assert(
        fc.property(fc.array(anyStep, { maxLength: 80 }), (steps) => {
          const members = new Map<string, LbMember>();
          const harness = new PolicyHarness(config, []);
          let before: string | undefined;
          let isolated = false;
          for (const { kind, who, epoch } of steps) {
            const name = `db${who}`;
            const known = members.get(name);
            if (kind === "claim") members.set(name, primary(name, epoch));
            else if (kind === "demote") members.set(name, replica(name));
            else if (kind === "drain") {
              members.set(name, primary(name, epoch, { tags: { state: "draining" } }));
            } else if (kind === "alone") isolated = !isolated;
            else if (kind === "restart") harness.restart();
            else if (kind === "pass") harness.now += who * 4_000;
            else if (known !== undefined) {
              const statuses = { fail: "failed", return: "alive", leave: "left" } as const;
              members.set(name, { ...known, status: statuses[kind] });
            }
            const decision = harness.setMembers([...members.values()], {
              health: { isolated, awareness: 0 },
            });
            expect(JSON.stringify(harness.decide().desired)).toBe(JSON.stringify(decision.desired));
            if (decision.desired.frozen) continue;
            const [current, ...extra] = readyNodes(decision, "primary");
            expect(extra).toEqual([]);
            if (current !== undefined && before !== undefined && current !== before) {
              expect(
                primaryStates(decision).find((line) => line.startsWith(`${before} `)),
              ).toContain(" out ");
            }
            before = current ?? before;
            if (kind === "pass" && current === undefined) before = undefined;
          }
        }),
        { numRuns: 300 },
      );
    },
  );
});

test("keeps a restored primary whose saved state does not say whether it is gone", () => {
  const harness = new PolicyHarness(holdConfig, [primary("db1")]);
  const saved = JSON.stringify(harness.policy.serialize());
  expect(saved).toContain('"gone":false');
  const withoutGone: unknown = JSON.parse(saved, (key, value) =>
    key === "gone" ? undefined : value,
  );
  harness.policy = new BalancerPolicy(holdConfig, settleConfig, withoutGone, 0);
  harness.setMembers([replica("db1")]);
  expect(primaryStates(harness.advance(settleConfig.settleLimit))).toEqual(["db1 ready held"]);
});

test("lists at most the eight most recent former primaries as out", () => {
  const harness = new PolicyHarness(withPrimary(), [primary("db10")]);
  const names = Array.from({ length: 10 }, (_, index) => `db${10 + index}`);
  for (const current of names)
    harness.setMembers(names.map((name) => (name === current ? primary(name) : replica(name))));
  expect(primaryStates(harness.decide())).toEqual([
    ...names.slice(1, -1).map((name) => `${name} out rival`),
    "db19 ready alive",
  ]);
});
