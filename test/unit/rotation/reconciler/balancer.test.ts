import { describe, expect, test } from "vitest";
import { OperatorError } from "../../../../src/base/errors.ts";
import type { LbMember } from "../../../../src/rotation/model/membership-view.ts";
import type { BalancerStatus } from "../../../../src/rotation/report/status.ts";
import { createView, webMembers } from "../../../support/lb/policy.ts";
import {
  createSyncedBalancer,
  settleTime,
  VirtualBalancer,
} from "../../../support/lb/virtual-balancer.ts";

/** Virtual time to allow for an immediate change. View updates are coalesced for 5 ms. */
const immediateDelay = 10;

describe("Balancer: membership changes", () => {
  test("writes nothing until membership is stable", async () => {
    const harness = new VirtualBalancer();
    harness.setMember("web1");
    await harness.host.advance(settleTime - 100);
    expect(harness.file.history).toEqual([]);
    expect(harness.status).toMatchObject({ condition: "warming up", version: null, ok: true });
    await harness.host.advance(200);
    expect(harness.proxy.ready).toEqual(["web1"]);
    expect(harness.status).toMatchObject({ condition: "in step" });
  });

  test("adds a joining member immediately through the runtime API", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.setMember("web2");
    await harness.host.advance(immediateDelay);
    expect(harness.proxy.ready).toEqual(["web1", "web2"]);
    expect(harness.status.counters.reloads).toBe(0);
    expect(harness.audit.at(-1)).toMatchObject({
      cause: "membership changed",
      way: "runtime",
      wrote: true,
      result: "confirmed",
      summary: ["wrote /etc/proxy.cfg", "web web2 10.0.0.2 80: add 100"],
    });
  });

  test("adds a joining member only after its health check passes", async () => {
    const [pool] = sampleBalancerPools();
    const probe = { path: undefined, timeout: 200, tries: 1 };
    const harness = await createSyncedBalancer(["web1"], { pools: [{ ...pool, probe }] });
    harness.unhealthyIps.add("10.0.0.2");
    harness.setMember("web2");
    await harness.host.advance(5_000);
    expect(harness.proxy.ready).toEqual(["web1"]);
    const { condition, waits } = harness.status;
    expect([condition, ...waits]).toEqual([
      "waiting",
      expect.stringContaining("web2: no response from 10.0.0.2:80 ("),
    ]);
    expect(harness.host.log.messagesAt("info")).toContain("member is not in rotation");
    harness.unhealthyIps.clear();
    await harness.host.until("web2 is served", () => harness.proxy.ready.includes("web2"), 6_000);
  });

  test("evicts a failed member immediately while config validation hangs", async () => {
    const harness = await createSyncedBalancer(["web1", "web2", "web3"]);
    harness.file.text = `foreign two\n${harness.file.text}`;
    harness.proxy.delays.set("check", Number.POSITIVE_INFINITY);
    harness.setMember("web4");
    await harness.host.advance(3_000);
    expect(harness.proxy.calls.filter((call) => call !== "observe").at(-1)).toBe("check");
    harness.setMember("web2", { status: "failed" });
    await harness.host.advance(immediateDelay);
    expect(harness.proxy.ready).toEqual(["web1", "web3"]);
    expect(harness.status.counters.urgentSteps).toBe(1);
  });

  test("logs a warning when a failed member cannot be evicted immediately", async () => {
    const harness = await createSyncedBalancer(["web1", "web2", "web3"]);
    harness.proxy.performNow = () => {
      throw new OperatorError("Permission denied");
    };
    harness.setMember("web2", { status: "failed" });
    await harness.host.advance(immediateDelay);
    expect(harness.host.log.messagesAt("warn")).toContain(
      "failed to remove server through the runtime API",
    );
  });

  test("applies 200 changes in 10 s without a reload when the runtime API is available", async () => {
    const harness = await createSyncedBalancer(["web1", "web2"]);
    for (let change = 0; change < 200; change += 1) {
      harness.setMember("web2", { tag: ["weight", String(change + 1)] });
      await harness.host.advance(50);
    }
    await harness.host.advance(1_000);
    expect(harness.proxy.server("web2").weight).toBe(200);
    expect(harness.status.counters.reloads).toBe(0);
  });

  test("limits policy evaluation to less than 25% of the elapsed time when each evaluation is slow", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    let spent = 0;
    const slow = {
      name: "web2",
      ip: "10.0.0.2",
      status: "alive",
      suspected: false,
      get tags() {
        harness.host.spend(1);
        spent += 1;
        return new Map([["role", "web"]]);
      },
    } as const;
    harness.members.set("web2", slow);
    const startedAt = harness.host.now();
    while (harness.host.now() < startedAt + 1_000) {
      harness.pushView();
      await harness.host.advance(1);
    }
    expect(spent).toBeGreaterThan(10);
    expect(spent / (harness.host.now() - startedAt)).toBeLessThan(0.25);
  });

  test("reloads at most 3 times for 200 joins in 10 s without a runtime API", async () => {
    const harness = await createSyncedBalancer(["web1", "web2"], {}, false);
    await harness.host.advance(20_000);
    const before = harness.status.counters.reloads;
    for (let change = 0; change < 200; change += 1) {
      harness.setMember(`web${change + 3}`);
      await harness.host.advance(50);
    }
    await harness.host.advance(12_000);
    expect(harness.isInSync).toBe(true);
    expect(harness.status.counters.reloads - before).toBeLessThanOrEqual(3);
  });

  test("reloads at most once per second while members keep leaving", async () => {
    const harness = await createSyncedBalancer(["web1", "web2"], {}, false);
    for (let change = 0; change < 200; change += 1) {
      harness.setMember(`web${(change % 20) + 3}`, { status: change % 40 < 20 ? "alive" : "left" });
      await harness.host.advance(50);
    }
    await harness.host.advance(12_000);
    expect(harness.isInSync).toBe(true);
    const { reloads } = harness.proxy;
    const gaps = reloads.slice(1).map((at, index) => at - (reloads[index] ?? 0));
    expect(Math.min(...gaps)).toBeGreaterThanOrEqual(1_000);
  });
});

describe("Balancer: drain status", () => {
  test('reports a draining node as "serving", then "draining" with its in-flight count, then "out"', async () => {
    const harness = await createSyncedBalancer(["web1", "web2"]);
    const drainState = () => harness.balancer.drainStatus("web2");
    expect(drainState()).toEqual({
      balancer: "edge",
      node: "web2",
      state: "serving",
      verdict: "serving",
      inUse: 0,
    });
    harness.proxy.server("web2").inUse = 2;
    harness.setMember("web2", { tag: ["state", "draining"] });
    await harness.host.advance(immediateDelay);
    expect(drainState()).toMatchObject({ state: "draining", inUse: 2 });
    await harness.host.advance(1_000);
    expect(drainState()).toMatchObject({ state: "draining", inUse: 2 });
    expect(harness.status.condition).toBe("waiting");
    harness.proxy.server("web2").inUse = 0;
    await harness.host.advance(60);
    expect(drainState()).toMatchObject({ state: "out", inUse: 0 });
  });

  test("completes a drain while the config file fails validation", async () => {
    const harness = await createSyncedBalancer(["web1", "web2", "web3"]);
    harness.file.text = `bad line\n${harness.file.text}`;
    harness.setMember("web3", { status: "left" });
    await harness.host.advance(20_000);
    expect(harness.status.condition).toBe("failed");
    harness.proxy.server("web2").inUse = 1;
    harness.setMember("web2", { tag: ["state", "draining"] });
    await harness.host.advance(500);
    expect(harness.balancer.drainStatus("web2")).toMatchObject({ state: "draining", inUse: 1 });
    harness.proxy.server("web2").inUse = 0;
    await harness.host.advance(500);
    expect(harness.balancer.drainStatus("web2")).toMatchObject({ state: "out" });
    const { failures } = harness.status.counters;
    await harness.host.advance(10_000);
    expect(harness.status.counters.failures - failures).toBeLessThanOrEqual(2);
  });

  test("completes a drain while config validation hangs", async () => {
    const harness = await createSyncedBalancer(["web1", "web2", "web3"]);
    harness.file.text = `foreign two\n${harness.file.text}`;
    harness.proxy.delays.set("check", Number.POSITIVE_INFINITY);
    harness.proxy.server("web2").inUse = 1;
    harness.setMember("web2", { tag: ["state", "draining"] });
    await harness.host.advance(500);
    expect(harness.proxy.calls).toContain("check");
    expect(harness.balancer.drainStatus("web2")).toMatchObject({ state: "draining", inUse: 1 });
    harness.proxy.server("web2").inUse = 0;
    await harness.host.advance(500);
    expect(harness.balancer.drainStatus("web2")).toMatchObject({ state: "out" });
  });

  test.for([
    { way: "a runtime API command", runtime: true },
    { way: "a reload", runtime: false },
  ])(
    'reports a server just added by $way as "draining", not "out", until the proxy\'s state is read again',
    async ({ runtime }) => {
      const harness = await createSyncedBalancer(["web1"], {}, runtime);
      await harness.host.advance(20_000);
      harness.proxy.delays.set("observe", 100);
      const state = () => harness.balancer.drainStatus("web2").state;
      let first: string | undefined;
      harness.proxy.onChange = () => {
        first ??= state();
      };
      harness.setMember("web2");
      await harness.host.until("web2 gets requests", () => harness.proxy.ready.includes("web2"));
      expect([first, state()]).toEqual(["draining", "draining"]);
      harness.setMember("web2", { tag: ["state", "draining"] });
      await harness.host.until("web2 is reported as out", () => state() === "out");
      expect(harness.proxy.ready).toEqual(["web1"]);
    },
  );

  test('reports the drain status of an unknown node as "out"', async () => {
    const harness = await createSyncedBalancer(["web1"]);
    expect(harness.balancer.drainStatus("web9")).toMatchObject({ state: "out" });
  });

  test('reports the drain status as "unknown" while the proxy is unreachable', async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.proxy.isDown = true;
    await harness.host.advance(2_500);
    expect(harness.balancer.drainStatus("web1")).toMatchObject({ state: "unknown" });
  });

  test('reports "draining" only for the nodes to which old workers have connections', async () => {
    const harness = await createSyncedBalancer(["web1", "web2", "web3"], {}, false);
    await harness.host.advance(20_000);
    harness.proxy.oldWorkers = 1;
    harness.proxy.server("web2").inUse = 2;
    harness.setMember("web2", { tag: ["state", "draining"] });
    harness.setMember("web3", { tag: ["state", "draining"] });
    await harness.host.advance(2_000);
    expect(harness.proxy.ready).toEqual(["web1"]);
    expect(harness.balancer.drainStatus("web2")).toMatchObject({ state: "draining", inUse: 2 });
    expect(harness.balancer.drainStatus("web3")).toMatchObject({ state: "out", inUse: 0 });
    harness.proxy.oldServers.clear();
    await harness.host.advance(500);
    expect(harness.balancer.drainStatus("web2")).toMatchObject({ state: "out", inUse: 0 });
  });
});

describe("Balancer: error reporting and recovery", () => {
  test("reports a validation error and recovers once the file is fixed", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.file.text = `bad line\n${harness.file.text}`;
    harness.setMember("web2");
    await harness.host.advance(immediateDelay);
    expect(harness.status).toMatchObject({
      condition: "failed",
      ok: false,
      reason: "checker: unknown keyword 'bad line'",
      next: { what: "retry" },
    });
    expect(harness.audit.at(-1)).toMatchObject({ result: "failed", wrote: false });
    harness.file.text = harness.file.text?.replace("bad line\n", "");
    await harness.host.until("the balancer is in sync", () => harness.isInSync, 31_000);
    expect(harness.proxy.ready).toEqual(["web1", "web2"]);
    expect(harness.status).toMatchObject({ ok: true, reason: null });
    expect(harness.status.last?.lastError).toBe("checker: unknown keyword 'bad line'");
  });

  test("resyncs a restarted proxy at the next drift check", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.proxy.isDown = true;
    harness.setMember("web2");
    await harness.host.advance(60_000);
    expect(harness.status).toMatchObject({ condition: "failed", reason: "the socket refuses" });
    harness.proxy.restart(harness.file.text ?? "");
    const elapsed = await harness.host.until("the balancer is in sync", () => harness.isInSync);
    expect(elapsed).toBeLessThanOrEqual(2_100);
    expect(harness.proxy.ready).toEqual(["web1", "web2"]);
  });

  test("detects and repairs a manual runtime change at the next drift check", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.proxy.server("web1").state = "maint";
    const elapsed = await harness.host.until("repaired", () => harness.proxy.ready.length === 1);
    expect(elapsed).toBeLessThanOrEqual(2_100);
    expect(harness.status.counters.drift).toBe(1);
    expect(harness.host.log.messagesAt("warn")).toContain("drift detected; reconciling");
  });

  test("retries failures with backoff and logs the error once", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.proxy.failures.set("render", "template: broken");
    harness.setMember("web2");
    await harness.host.advance(120_000);
    expect(harness.status.counters.failures).toBeLessThanOrEqual(12);
    const lines = harness.host.log
      .messagesAt("error")
      .filter((message) => message === "sync failed");
    expect(lines).toHaveLength(1);
  });
});

describe("Balancer: steady state", () => {
  async function largePool(): Promise<VirtualBalancer> {
    const harness = await createSyncedBalancer(["web1"]);
    const first = harness.members.get("web1") as LbMember;
    for (let index = 2; index <= 1_000; index += 1) {
      const name = `web${index}`;
      harness.members.set(name, { ...first, name, ip: `10.1.${index >> 7}.${1 + (index & 127)}` });
    }
    harness.pushView();
    await harness.host.advance(1_000);
    expect(harness.proxy.ready).toHaveLength(1_000);
    return harness;
  }

  test("does not health-check a server again after putting it in rotation", async () => {
    const [pool] = sampleBalancerPools();
    const probe = { path: undefined, timeout: 200, tries: 1 };
    const harness = await createSyncedBalancer(["web1"], { pools: [{ ...pool, probe }] });
    const before = harness.checkedIps.length;
    harness.setMember("web2");
    await harness.host.advance(60_000);
    expect(harness.checkedIps.slice(before)).toEqual(["10.0.0.2"]);
  });

  test("reads the live state of a 1,000-server pool only every ten seconds and still repairs drift", async () => {
    const harness = await largePool();
    const before = harness.proxy.listings;
    await harness.host.advance(15_000);
    expect(harness.proxy.listings - before).toBe(1);
    expect(harness.status.counters.drift).toBe(0);
    harness.proxy.server("web7").state = "maint";
    await harness.host.advance(10_000);
    expect(harness.proxy.ready).toHaveLength(1_000);
  });

  test("polls a large pool's server states on every drift check while a server is out of rotation", async () => {
    const harness = await largePool();
    harness.setMember("web7", { tag: ["state", "maint"] });
    await harness.host.advance(1_000);
    const before = harness.proxy.listings;
    await harness.host.advance(6_000);
    expect(harness.proxy.listings - before).toBeGreaterThanOrEqual(3);
  });

  test("repairs drift in a large pool at the next check if the proxy driver always returns the full server list", async () => {
    const harness = await largePool();
    harness.proxy.observe = async () => harness.proxy.observeNow();
    harness.proxy.server("web7").state = "maint";
    await harness.host.advance(2_100);
    expect(harness.proxy.ready).toHaveLength(1_000);
  });

  test("detects an unreachable proxy at the next drift check of a large pool", async () => {
    const harness = await largePool();
    harness.proxy.isDown = true;
    await harness.host.advance(2_100);
    expect(harness.status.ok).toBe(false);
  });
});

describe("Balancer: operator commands", () => {
  test.for(["pause", "resume"] as const)("warns if %s cannot be saved", async (kind) => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.flushError = "disk full";
    expect(await harness.balancer.execute({ kind })).toContain(
      "(warning: a restart will undo this: disk full)",
    );
    expect(harness.status.condition === "paused").toBe(kind === "pause");
  });

  test("leaves the proxy unchanged while paused and catches up on resume", async () => {
    const harness = await createSyncedBalancer(["web1", "web2", "web3"]);
    expect(await harness.balancer.execute({ kind: "pause" })).toBe(
      "edge: paused; no changes will be applied until it is resumed",
    );
    harness.setMember("web2", { status: "failed" });
    await harness.host.advance(60_000);
    expect(harness.proxy.ready).toEqual(["web1", "web2", "web3"]);
    expect(harness.status.condition).toBe("paused");
    expect(await harness.balancer.execute({ kind: "apply" })).toBe(
      "edge: sync will start when the balancer is resumed",
    );
    harness.balancer.execute({ kind: "resume" });
    await harness.host.advance(immediateDelay);
    expect(harness.proxy.ready).toEqual(["web1", "web3"]);
  });

  test("the apply command retries a failed reconciliation immediately", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.proxy.failures.set("check", "checker: no");
    harness.file.text = `foreign two\n${harness.file.text}`;
    harness.setMember("web2");
    await harness.host.advance(20_000);
    harness.proxy.failures.clear();
    harness.balancer.execute({ kind: "apply" });
    await harness.host.advance(100);
    expect(harness.proxy.ready).toEqual(["web1", "web2"]);
  });

  test("applies an override immediately", async () => {
    const harness = await createSyncedBalancer(["web1", "web2"]);
    harness.balancer.execute({ kind: "override", node: "web2", admission: "out" });
    await harness.host.advance(immediateDelay);
    expect(harness.proxy.ready).toEqual(["web1"]);
  });
});

describe("Balancer: one-shot mode", () => {
  test("one-shot mode skips the warm-up and resolves once the proxy is in sync", async () => {
    const harness = new VirtualBalancer();
    harness.setMember("web1");
    const view = {
      self: "lb1",
      members: [...harness.members.values()],
      health: { isolated: false, awareness: 0 },
      joined: true,
    };
    let isDone = false;
    void harness.balancer.reconcileOnce(view, harness.host.now() + 30_000).then(() => {
      isDone = true;
    });
    const elapsed = await harness.host.until("the run has finished", () => isDone);
    expect(elapsed).toBeLessThan(100);
    expect(harness.proxy.ready).toEqual(["web1"]);
  });

  test.for(["once", "preview"] as const)(
    "%s waits for health check results and includes a healthy new member",
    async (method) => {
      const [pool] = sampleBalancerPools();
      const probe = { path: undefined, timeout: 200, tries: 1 };
      const harness = await createSyncedBalancer(["web1"], { pools: [{ ...pool, probe }] });
      const view = createView(webMembers(2));
      let text: string | undefined;
      const run = async (): Promise<void> => {
        if (method === "once")
          await harness.balancer.reconcileOnce(view, harness.host.now() + 30_000);
        text = method === "once" ? harness.file.text : (await harness.balancer.preview(view)).after;
      };
      void run();
      await harness.host.until("the run has finished", () => text !== undefined);
      expect(text).toContain("web2 10.0.0.2 80 100 ready");
    },
  );

  test.for([5, 100])(
    "reconcileOnce reports a new pool as applied if its health checks take %i ms",
    async (checkDuration) => {
      const [pool] = sampleBalancerPools();
      const probe = { path: undefined, timeout: 200, tries: 1 };
      const harness = new VirtualBalancer({ pools: [{ ...pool, probe }] });
      harness.checkDuration = checkDuration;
      harness.proxy.delays.set("observe", 10);
      let status: BalancerStatus | undefined;
      const deadline = harness.host.now() + 30_000;
      void harness.balancer.reconcileOnce(createView(webMembers(2)), deadline).then(() => {
        status = harness.status;
      });
      await harness.host.until("the run has finished", () => status !== undefined);
      expect(status).toMatchObject({ condition: "in step", applied: harness.status.version });
    },
  );

  test("reconcileOnce resolves immediately with a failed status when the reconciliation fails", async () => {
    const harness = new VirtualBalancer();
    harness.proxy.failures.set("render", "template: broken");
    const health = { isolated: false, awareness: 0 };
    let isDone = false;
    const view = { self: "lb1", members: [], health, joined: true };
    void harness.balancer.reconcileOnce(view, harness.host.now() + 30_000).then(() => {
      isDone = true;
    });
    expect(await harness.host.until("the run has finished", () => isDone)).toBeLessThan(100);
    expect(harness.status).toMatchObject({ ok: false, reason: "template: broken" });
  });
});

test("starts no health check until the driver has read the proxy's configuration", async () => {
  const [pool] = sampleBalancerPools();
  const probe = { path: "/", timeout: 200, tries: 1 };
  const harness = new VirtualBalancer({ pools: [{ ...pool, probe }] });
  harness.proxy.delays.set("observe", 100);
  harness.setMember("web1");
  await harness.host.advance(90);
  expect(harness.checkedIps).toEqual([]);
  await harness.host.advance(20);
  expect(harness.checkedIps).toContain("10.0.0.1");
});

test("makes no changes after a clean restart", async () => {
  const harness = await createSyncedBalancer(["web1", "web2"]);
  const text = harness.file.text;
  await harness.balancer.stop();
  harness.open();
  await harness.host.advance(500);
  harness.pushView();
  await harness.host.advance(5_000);
  expect(harness.isInSync).toBe(true);
  expect(harness.file.text).toBe(text);
  expect(harness.status.counters).toMatchObject({ changes: 0, reloads: 0, drift: 0 });
});

test("restores its servers from saved state when killed shortly after a change", async () => {
  const harness = await createSyncedBalancer(["web1", "web2"]);
  harness.setMember("web3");
  await harness.host.until("the balancer is in sync", () => harness.isInSync);
  harness.setMember("web4");
  await harness.host.until("the balancer is in sync", () => harness.isInSync);
  await harness.host.advance(500);
  const text = harness.file.text;
  await harness.crashAndRestart();
  harness.members.clear();
  harness.pushView();
  await harness.host.advance(5_000);
  expect(harness.file.text).toBe(text);
  expect(harness.status.counters).toMatchObject({ changes: 0, drift: 0 });
});

function sampleBalancerPools() {
  const [pool] = new VirtualBalancer().config.pools;
  if (pool === undefined) throw new Error("the sample has a pool");
  return [pool] as const;
}
