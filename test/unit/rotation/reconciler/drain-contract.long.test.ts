import { describe, expect, test } from "vitest";
import { OperatorError } from "../../../../src/base/errors.ts";
import { type Millis, seconds } from "../../../../src/base/units.ts";
import { ConfigRejectedError, RuntimeFallbackError } from "../../../../src/proxies/proxy-driver.ts";
import type { PoolConfig } from "../../../../src/rotation/config/config.ts";
import { sampleBalancer } from "../../../support/lb/samples.ts";
import {
  createSyncedBalancer,
  type VirtualBalancer,
} from "../../../support/lb/virtual-balancer.ts";

const draining = { tag: ["state", "draining"] } as const;
const ready = { tag: ["state", "ready"] } as const;

function withPool(changes: Partial<PoolConfig>) {
  return { pools: sampleBalancer().pools.map((pool) => ({ ...pool, ...changes })) };
}

function requestDeadline({ balancer, host }: VirtualBalancer, timeout: Millis): void {
  balancer.execute({ kind: "drain", node: "web2", deadline: host.now() + timeout });
}

function countWarnings({ host }: VirtualBalancer, text: string): number {
  return host.log.messagesAt("warn").filter((message) => message.includes(text)).length;
}

/** Returns the time until web2 is out, in whole seconds. */
async function secondsUntilOut({ balancer, host }: VirtualBalancer): Promise<number> {
  const elapsed = await host.until("out", () => balancer.drainStatus("web2").state === "out");
  return Math.round(elapsed / 1_000);
}

describe.for([
  { method: "runtime commands", runtime: true },
  { method: "reloads", runtime: false },
])("drain deadlines with $method", ({ runtime }) => {
  async function startDrain(drainLimit?: Millis): Promise<VirtualBalancer> {
    const harness = await createSyncedBalancer(["web1", "web2"], withPool({ drainLimit }), runtime);
    harness.proxy.server("web2").inUse = 3;
    harness.setMember("web2", draining);
    return harness;
  }

  test.for([
    { timeout: undefined, limit: undefined, closedAfter: 10 },
    { timeout: undefined, limit: seconds(15), closedAfter: 15 },
    { timeout: seconds(20), limit: undefined, closedAfter: 20 },
    { timeout: seconds(20), limit: seconds(4), closedAfter: 4 },
    { timeout: seconds(2), limit: undefined, closedAfter: 2 },
    { timeout: seconds(2), limit: seconds(5), closedAfter: 5 },
  ])(
    "closes connections after $closedAfter s with timeout $timeout and drain_limit $limit",
    async ({ timeout, limit, closedAfter }) => {
      const harness = await startDrain(limit);
      if (timeout !== undefined) requestDeadline(harness, timeout);
      expect(await secondsUntilOut(harness)).toBe(closedAfter);
      expect(harness.balancer.drainStatus("web2").closed).toBe(3);
    },
  );

  test("clears the deadline and the closed connection count when the node returns to rotation", async () => {
    const harness = await startDrain();
    requestDeadline(harness, seconds(1));
    await secondsUntilOut(harness);
    requestDeadline(harness, seconds(60));
    harness.setMember("web2", ready);
    await harness.host.advance(seconds(10));
    harness.proxy.server("web2").inUse = 1;
    harness.setMember("web2", draining);
    expect(await secondsUntilOut(harness)).toBe(10);
    expect(harness.balancer.drainStatus("web2").closed).toBe(1);
  });

  test("ignores a deadline that passed before the server left the rotation", async () => {
    const harness = await createSyncedBalancer(["web1", "web2"], {}, runtime);
    harness.balancer.execute({ kind: "pause" });
    harness.proxy.server("web2").inUse = 1;
    harness.setMember("web2", draining);
    requestDeadline(harness, seconds(1));
    await harness.host.advance(seconds(5));
    harness.balancer.execute({ kind: "resume" });
    expect(await secondsUntilOut(harness)).toBe(10);
  });

  test('stays "draining", warns once and retries if the connections cannot be closed', async () => {
    const harness = await startDrain(seconds(1));
    harness.proxy.failures.set("close", "permission denied");
    await harness.host.advance(seconds(12));
    expect(harness.balancer.drainStatus("web2")).toMatchObject({ state: "draining", inUse: 3 });
    expect(harness.status.waits.join()).toContain("cannot close connections: permission denied");
    expect(countWarnings(harness, "failed to close connections")).toBe(1);
    harness.proxy.failures.clear();
    expect(await secondsUntilOut(harness)).toBeLessThanOrEqual(5);
  });

  test("reports why connections are still open, until the drain ends", async () => {
    const harness = await startDrain(seconds(1));
    const getWarning = () => harness.balancer.drainStatus("web2").warning;
    harness.proxy.failures.set("close", "permission denied");
    await harness.host.advance(seconds(2));
    expect(getWarning()).toBe("permission denied");
    harness.proxy.failures.clear();
    await secondsUntilOut(harness);
    expect(getWarning()).toBeUndefined();

    harness.setMember("web2", ready);
    await harness.host.advance(seconds(10));
    harness.proxy.server("web2").inUse = 1;
    harness.setMember("web2", draining);
    await harness.host.advance(500);
    expect(harness.balancer.drainStatus("web2").state).toBe("draining");
    expect(getWarning()).toBeUndefined();
  });

  test("closes the old primary's connections immediately after a failover", async () => {
    const exclusive = { epochTag: "role_epoch", noPrimary: "refuse" } as const;
    const harness = await createSyncedBalancer(["web2"], withPool({ exclusive }), runtime);
    harness.proxy.server("web2").inUse = 1;
    harness.setMember("web2", { tag: ["role_epoch", "1"] });
    harness.setMember("web1", { tag: ["role_epoch", "2"] });
    expect(await secondsUntilOut(harness)).toBe(0);
  });
});

test("ends a drain at its timeout despite a longer drain_limit if old workers have only clients", async () => {
  const harness = await createSyncedBalancer(
    ["web1", "web2"],
    withPool({ drainLimit: seconds(30) }),
    false,
  );
  const server = {
    ...harness.proxy.server("web2"),
    name: "old",
    state: "drain",
    up: true,
  } as const;
  harness.proxy.oldServers.set("old", { ...server, isOnlyInOldWorkers: true });
  harness.setMember("web2", draining);
  requestDeadline(harness, seconds(2));
  expect(await secondsUntilOut(harness)).toBe(2);
});

describe("removals that need a reload", () => {
  const governor = { ...sampleBalancer().governor, reloadGap: seconds(30) };
  const create = () => createSyncedBalancer(["web1", "web2", "web3"], { governor }, false);
  const untilRemoved = ({ host, proxy }: VirtualBalancer) =>
    host.until("web2 is removed", () => !proxy.ready.includes("web2"));

  test.for([draining, { status: "failed" }, { status: "left" }] as const)(
    "removes a member with %j within a second despite a recent reload and many old workers",
    async (change) => {
      const harness = await create();
      harness.proxy.oldWorkers = 50;
      harness.setMember("web3", draining);
      await harness.host.advance(100);
      harness.setMember("web2", change);
      expect(await untilRemoved(harness)).toBeLessThanOrEqual(1_000);
    },
  );

  test("spends at most a tenth of a short deadline waiting for the reload", async () => {
    const harness = await create();
    harness.setMember("web3", draining);
    await harness.host.advance(100);
    harness.setMember("web2", draining);
    await harness.host.advance(100);
    requestDeadline(harness, seconds(2));
    expect(await untilRemoved(harness)).toBeLessThanOrEqual(200);
  });

  test("removes a dead server within a second after a broken included file is fixed", async () => {
    const harness = await create();
    const { host, proxy } = harness;
    const reloadNow = proxy.reloadNow;
    proxy.failures.set("check", "unknown directive in site.conf");
    proxy.reloadNow = () => {
      throw new ConfigRejectedError("unknown directive in site.conf");
    };
    harness.setMember("web2", { status: "failed" });
    await host.advance(seconds(40));
    expect(harness.status.counters.reloadFailures).toBe(1);
    proxy.failures.clear();
    proxy.reloadNow = reloadNow;
    expect(await untilRemoved(harness)).toBeLessThanOrEqual(1_000);
  });
});

test("removes a suspect promptly if its service stops just after the first health check", async () => {
  const probe = { path: undefined, timeout: 200, tries: 1 };
  const harness = await createSyncedBalancer(["web1", "web2"], withPool({ probe }));
  harness.setMember("web2", { suspected: true });
  await harness.host.advance(20);
  harness.unhealthyIps.add("10.0.0.2");
  await harness.host.advance(100);
  expect(harness.proxy.ready).toEqual(["web1"]);
});

describe("drain responses", () => {
  test("reports the pool as empty only when its last server is drained", async () => {
    const harness = await createSyncedBalancer(["web1", "web2"]);
    const emptied = [];
    for (const node of ["web1", "web2"]) {
      harness.setMember(node, draining);
      await harness.host.advance(500);
      emptied.push(harness.balancer.drainStatus(node).emptied);
    }
    expect(emptied).toEqual([undefined, ["web"]]);
  });

  test.for([
    ["failing", ["web"]],
    ["slow", undefined],
  ])("if only a %s server remains, the emptied pools are %j", async ([degraded, emptied]) => {
    const harness = await createSyncedBalancer(["web1", "web2"]);
    const tags = new Map(Object.entries({ role: "web", state: "starting", degraded }));
    harness.setMember("web1", { tags });
    harness.setMember("web2", draining);
    await harness.host.advance(5_000);
    expect(harness.proxy.ready).toEqual(["web1"]);
    expect(harness.balancer.drainStatus("web2").emptied).toEqual(emptied);
  });

  test("names at most three emptied pools, so that the response fits in a packet", async () => {
    const [pool] = sampleBalancer().pools;
    const pools = ["a", "b", "c", "d"].map((name) => ({ ...pool, name }));
    const harness = await createSyncedBalancer(["web1"], { pools });
    harness.setMember("web1", draining);
    await harness.host.advance(500);
    expect(harness.balancer.drainStatus("web1").emptied).toEqual(["a", "b", "c"]);
  });

  test("reports the pool as empty if its other servers are failing the proxy's health checks", async () => {
    const harness = await createSyncedBalancer(["web1", "web2"]);
    harness.proxy.observe = async () => {
      const observed = harness.proxy.observeNow();
      return { ...observed, servers: observed.servers.map((server) => ({ ...server, up: false })) };
    };
    harness.setMember("web2", draining);
    await harness.host.advance(500);
    expect(harness.balancer.drainStatus("web2").emptied).toEqual(["web"]);
  });

  test("reports a returning member as missing until the throttled reload has added it", async () => {
    const harness = await createSyncedBalancer(["web1", "web2"], {}, false);
    harness.setMember("db1", { tag: ["role", "db"] });
    harness.setMember("web2", draining);
    await harness.host.advance(100);
    harness.setMember("web2", ready);
    await harness.host.until("not missing", () => !harness.balancer.drainStatus("web2").missing);
    expect(harness.proxy.ready).toContain("web2");
    expect(harness.balancer.drainStatus("db1").missing).toBeUndefined();
  });
});

describe("status", () => {
  test("does not report the desired version as applied while the proxy differs from it", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.balancer.execute({ kind: "pause" });
    expect(harness.status.applied).toBe(harness.status.version);
    harness.proxy.server("web1").state = "maint";
    await harness.host.advance(seconds(3));
    expect(harness.status.applied).toBeNull();
    harness.balancer.execute({ kind: "resume" });
    await harness.host.until("the balancer is in sync", () => harness.isInSync);
  });

  test('is not "in step" between a membership change and its reconciliation', async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.setMember("web2");
    expect(harness.status.condition).toBe("waiting");
  });

  test("stays paused across a restart until it is resumed", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.balancer.execute({ kind: "pause" });
    await harness.crashAndRestart();
    harness.setMember("web2");
    await harness.host.advance(seconds(40));
    expect([harness.status.condition, harness.proxy.ready]).toEqual(["paused", ["web1"]]);
    harness.balancer.execute({ kind: "resume" });
    await harness.crashAndRestart();
    harness.pushView();
    await harness.host.until("web2 is served", () => harness.proxy.ready.includes("web2"));
  });

  test("reports a failed reload during the backoff, and ends the backoff after an external reload", async () => {
    const harness = await createSyncedBalancer(["web1"], {}, false);
    const { host, proxy } = harness;
    const { reloadNow } = proxy;
    const loaded = harness.file.text ?? "";
    proxy.reloadNow = () => {
      throw new OperatorError("reload was not confirmed");
    };
    harness.setMember("web2");
    for (let second = 0; second < 40; second += 1) {
      await host.advance(seconds(1));
      expect(harness.status).toMatchObject({ ok: false, reason: "reload was not confirmed" });
    }
    proxy.reloadNow = reloadNow;
    proxy.restart(loaded);
    expect(await host.until("in sync", () => harness.isInSync)).toBeLessThanOrEqual(2_100);
  });

  test("lets each pool fall back to reloads within one reconciliation", async () => {
    const [pool] = sampleBalancer().pools;
    const harness = await createSyncedBalancer(["web1"], {
      pools: [pool, { ...pool, name: "admin" }],
    });
    const { proxy } = harness;
    proxy.performNow = () => {
      proxy.performNow = () => proxy.fallBackToReloads("the second pool");
      throw new RuntimeFallbackError("the first pool");
    };
    harness.setMember("web2");
    await harness.host.advance(10);
    expect([proxy.reloads.length, harness.status.counters.failures]).toEqual([1, 0]);
  });

  test("does not treat a few additions to a large pool as a storm", async () => {
    const names = Array.from({ length: 30 }, (_, index) => `web${index + 1}`);
    const harness = await createSyncedBalancer(names, {}, false);
    await harness.host.advance(seconds(20));
    for (const name of ["web31", "web32", "web33"]) {
      harness.setMember(name);
      const delay = await harness.host.until(name, () => harness.proxy.has(name));
      expect(delay).toBeLessThan(seconds(3));
    }
  });

  test("reloads in the same reconciliation when a runtime command is refused, and logs it once", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.proxy.performNow = () => harness.proxy.fallBackToReloads("Permission denied");
    harness.setMember("web2");
    await harness.host.advance(10);
    expect(harness.proxy.ready).toEqual(["web1", "web2"]);
    await harness.host.advance(seconds(40));
    expect(harness.status).toMatchObject({
      reloadFallbacks: [{ pool: "web", reason: "Permission denied" }],
      counters: { failures: 0, reloads: 1 },
    });
    for (const isDown of [true, false]) {
      harness.proxy.isDown = isDown;
      await harness.host.advance(seconds(5));
    }
    expect(harness.status.ok).toBe(true);
    expect(countWarnings(harness, "falling back to reloads")).toBe(1);
  });
});
