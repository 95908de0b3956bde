import { expect, onTestFinished, test, vi } from "vitest";
import { DrainCoordinator } from "../../../../src/agent/components/drain.ts";
import { queryMembers } from "../../../../src/rpc/query-members.ts";
import { createMember } from "../../../support/members.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";

vi.mock("../../../../src/rpc/query-members.ts");
// Fake timers do not replace the clock of node:perf_hooks.
vi.mock("../../../../src/agent/net/sockets/driver.ts", () => ({ monotonicNow: () => Date.now() }));

/** Returns how long a stop waits, in virtual time, for a balancer whose request never ends. */
async function measureDrain(balancer: string, app: object | undefined): Promise<number> {
  const response = {
    balancer,
    node: "web1",
    state: "draining",
    inUse: 1,
    hasDeadline: true,
    warning: "a worker is still connected",
  };
  vi.mocked(queryMembers).mockImplementation(async (_client, _request, onResponse) => {
    onResponse({ from: "lb1", payload: Buffer.from(JSON.stringify(response)) });
  });
  const coordinator = new DrainCoordinator({
    app,
    log: new RecordedLog(),
    liveSettings: { settings: {} },
    serf: {
      local: { name: "web1", tags: new Map([["state", "draining"]]) },
      members: () => [{ name: "lb1", status: "alive", tags: new Map([["balancer", balancer]]) }],
    },
  });
  await vi.dynamicImportSettled();
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const startedAt = Date.now();
  await Promise.all([coordinator.start(), vi.runAllTimersAsync()]);
  expect(coordinator.outcome).toBe("timed-out");
  return Date.now() - startedAt;
}

test.for([
  { balancer: "handlers", hasApp: false, duration: 6_000 },
  { balancer: "edge", hasApp: true, duration: 6_000 },
  { balancer: "edge", hasApp: false, duration: 7_000 },
])(
  "a stop waits $duration ms for $balancer with an open request (application: $hasApp)",
  async ({ balancer, duration, hasApp }) => {
    expect(await measureDrain(balancer, hasApp ? {} : undefined)).toBe(duration);
  },
);

test.for([
  { successor: "has its address", changes: {}, outcome: "assumed" },
  { successor: "has another address", changes: { ip: "10.0.0.2" }, outcome: "unconfirmed" },
  { successor: "has another gossip port", changes: { port: 7947 }, outcome: "unconfirmed" },
  { successor: "has another name", changes: { tags: { balancer: "b" } }, outcome: "unconfirmed" },
])(
  "beside a departed balancer, a stop is $outcome if the alive one $successor",
  async ({ changes, outcome }) => {
    const old = { ip: "10.0.0.1", port: 7946, tags: { balancer: "edge" } };
    const successor = createMember("new", { ...old, ...changes });
    const balancer = successor.tags.get("balancer");
    const response = { balancer, node: "web1", state: "out", inUse: 0 };
    vi.mocked(queryMembers).mockImplementation(async (_client, _request, onResponse) => {
      onResponse({ from: "new", payload: Buffer.from(JSON.stringify(response)) });
    });
    const coordinator = new DrainCoordinator({
      log: new RecordedLog(),
      liveSettings: { settings: {} },
      serf: {
        local: createMember("web1", { tags: { state: "draining" } }),
        members: () => [createMember("old", { ...old, status: "left" }), successor],
      },
    });
    await coordinator.start();
    expect(coordinator.outcome).toBe(outcome);
    expect(coordinator.warnings).toHaveLength(outcome === "assumed" ? 0 : 1);
  },
);
