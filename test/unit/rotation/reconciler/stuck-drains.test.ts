import { expect, test } from "vitest";
import { OperatorError } from "../../../../src/base/errors.ts";
import { seconds } from "../../../../src/base/units.ts";
import type { DesiredState } from "../../../../src/rotation/model/desired-state.ts";
import type { CloseResult, LiveServer } from "../../../../src/rotation/model/live-state.ts";
import { DrainTracker } from "../../../../src/rotation/reconciler/drain-tracker.ts";
import { createMemoryStore } from "../../../support/lb/samples.ts";
import { createSyncedBalancer } from "../../../support/lb/virtual-balancer.ts";

test("backs off while a connection cannot be closed, and still detects when it closes", async () => {
  const harness = await createSyncedBalancer(["web1", "web2"]);
  const { balancer, host, proxy } = harness;
  proxy.server("web2").inUse = 1;
  proxy.failures.set("close", "permission denied");
  harness.setMember("web2", { tag: ["state", "draining"] });
  await host.advance(seconds(60));
  const { passes } = harness.status.counters;
  await host.advance(seconds(60));
  expect(harness.status.counters.passes - passes).toBeLessThan(30);
  proxy.server("web2").inUse = 0;
  await host.advance(seconds(6));
  expect(balancer.drainStatus("web2").state).toBe("out");
});

test("does not count a server that only old workers use as a reason for an urgent reload", () => {
  const servers = [false, true].map(
    (isOnlyInOldWorkers, index): LiveServer => ({
      ...{ pool: "web", name: `s0${index}`, node: `web${index}`, ip: `10.0.0.${index}`, port: 80 },
      ...{ weight: 1, state: "drain", up: true, inUse: 1, isOnlyInOldWorkers },
    }),
  );
  const pools = [{ name: "web", servers: [] }];
  const desired: DesiredState = { pools, version: "", refused: [], holds: [], frozen: false };
  const tracker = new DrainTracker(createMemoryStore());
  const observed = { error: undefined, process: "1@", servers, oldWorkers: 1 };
  tracker.recordObservation(tracker.startObservation(), observed);
  expect(tracker.listPendingRemovals(desired, true)).toEqual(["web0"]);
});

/** Returns a balancer whose server web2 has three connections and has just passed its deadline. */
async function passDeadline(close: () => Promise<CloseResult>) {
  const harness = await createSyncedBalancer(["web1", "web2"]);
  const { balancer, host, proxy } = harness;
  const attempts: number[] = [];
  const deadline = host.now() + 500;
  Object.assign(proxy, {
    closeConnections: () => {
      attempts.push(host.now() - deadline);
      return close();
    },
  });
  proxy.server("web2").inUse = 3;
  harness.setMember("web2", { tag: ["state", "draining"] });
  await host.advance(100);
  balancer.execute({ kind: "drain", node: "web2", deadline });
  await host.advance(400);
  const readLog = () => host.log.lines.filter(({ message }) => message.includes("connections to"));
  return { attempts, harness, readLog };
}

const logFields = { balancer: "edge", pool: "web", member: "web2", address: "10.0.0.2:80" };

test.for([
  { reported: undefined, logged: [3], closed: 3 },
  { reported: 2, logged: [2, 2], closed: 4 },
  { reported: 0, logged: [], closed: undefined },
])(
  "closes lingering connections again after a second, and counts $closed if the proxy reports $reported",
  async ({ closed, logged, reported }) => {
    const { attempts, harness, readLog } = await passDeadline(async () => ({ closed: reported }));
    await harness.host.advance(1_100);
    expect(attempts).toEqual([0, 1_000]);
    expect(harness.balancer.drainStatus("web2").closed).toBe(closed);
    expect(readLog().map(({ fields }) => fields)).toEqual(
      logged.map((connections) => ({ ...logFields, connections })),
    );
  },
);

test("repeats a postponed close every 250 ms, and counts the connections once it happens", async () => {
  let result: CloseResult = { closed: 0, isPostponed: true };
  const { attempts, harness, readLog } = await passDeadline(async () => result);
  await harness.host.advance(600);
  expect(readLog()).toEqual([]);
  result = { closed: undefined };
  await harness.host.advance(600);
  // Each attempt falls on the next recheck of the drain, which comes every 20 ms.
  expect(attempts).toEqual([0, 260, 520, 780]);
  expect(harness.balancer.drainStatus("web2").closed).toBe(3);
});

test("retries a failed close after five seconds, and reports the error until it succeeds", async () => {
  let isDenied = true;
  const { attempts, harness, readLog } = await passDeadline(async () => {
    if (isDenied) throw new OperatorError("denied");
    return { closed: undefined };
  });
  const wait = "web/web web2 10.0.0.2 80: cannot close connections: denied";
  expect(harness.status.waits).toContain(wait);
  isDenied = false;
  await harness.host.advance(5_100);
  expect(attempts).toEqual([0, 5_000]);
  expect(harness.status.waits).not.toContain(wait);
  expect(readLog()).toMatchObject([
    { level: "warn", fields: { ...logFields, error: "denied" } },
    { level: "info", fields: { ...logFields, connections: 3 } },
  ]);
});

test("confirms a drain with the proxy's warning until no old worker is left", async () => {
  const { harness } = await passDeadline(async () => ({ closed: 0, warning: "idle clients" }));
  const { balancer, host, proxy } = harness;
  proxy.oldWorkers = 1;
  await host.advance(1_100);
  proxy.server("web2").inUse = 0;
  await host.advance(seconds(1));
  expect(balancer.drainStatus("web2")).toMatchObject({ state: "out", warning: "idle clients" });
  proxy.oldWorkers = 0;
  await host.advance(seconds(10));
  expect(balancer.drainStatus("web2")).not.toHaveProperty("warning");
});

test("repeats a failed close as soon as the connections that caused it have ended", async () => {
  const { attempts, harness } = await passDeadline(async () => ({ closed: 0, failure: "in use" }));
  Object.assign(harness.proxy.server("web2"), { inUse: 0, hasUncountedConnections: true });
  await harness.host.advance(seconds(2));
  expect(attempts).toHaveLength(2);
});

test.for([true, false])(
  "a one-shot sync ends before a postponed close only if it will be repeated (%s)",
  async (willRepeat) => {
    const { balancer, health, host, members, proxy, unhealthyIps } = await createSyncedBalancer([
      "web1",
      "web2",
      "web3",
    ]);
    proxy.closeConnections = async () => ({ closed: 0, isPostponed: true });
    const plan = proxy.plan.bind(proxy);
    proxy.plan = (...args) => ({ ...plan(...args), waits: ["1 request in flight"] });
    proxy.server("web1").inUse = 1;
    unhealthyIps.add("10.0.0.1");
    members.set("web1", { ...members.get("web1"), status: "failed" });
    const view = { self: "lb1", members: [...members.values()], health, joined: true };
    let hasEnded = false;
    void balancer.reconcileOnce(view, host.now() + 30_000, willRepeat).then(() => {
      hasEnded = true;
    });
    await host.advance(3_000);
    expect([hasEnded, proxy.ready]).toEqual([willRepeat, ["web2", "web3"]]);
    expect(balancer.nextDeadline).toBeLessThan(host.now() + 1_000);
  },
);
