import { expect, onTestFinished, test, vi } from "vitest";
import { DrainCoordinator } from "../../../../src/agent/components/drain.ts";
import { queryMembers } from "../../../../src/rpc/query-members.ts";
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
