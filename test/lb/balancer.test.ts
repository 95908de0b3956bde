import { describe, expect, test } from "vitest";
import { OperatorError } from "../../src/base/errors.js";
import type { LbMember } from "../../src/lb/model.js";
import { viewOf, webs } from "./support/policy.js";
import { servingBalancer, settleTime, VirtualBalancer } from "./support/virtual-balancer.js";

/** Virtual time to allow for an immediate change. View updates are coalesced for 5 ms. */
const atOnce = 10;

describe("Balancer: membership changes", () => {
  test("writes nothing until membership is stable", async () => {
    const world = new VirtualBalancer();
    world.set("web1");
    await world.host.advance(settleTime - 100);
    expect(world.file.history).toEqual([]);
    expect(world.status).toMatchObject({ condition: "warming up", version: null, ok: true });
    await world.host.advance(200);
    expect(world.proxy.ready).toEqual(["web1"]);
    expect(world.status).toMatchObject({ condition: "in step" });
  });

  test("adds a joining member immediately through the runtime API", async () => {
    const world = await servingBalancer(["web1"]);
    world.set("web2");
    await world.host.advance(atOnce);
    expect(world.proxy.ready).toEqual(["web1", "web2"]);
    expect(world.status.counters.reloads).toBe(0);
    expect(world.audit.at(-1)).toMatchObject({
      cause: "members changed",
      way: "runtime",
      wrote: true,
      result: "confirmed",
      summary: ["wrote /etc/proxy.cfg", "web web2 10.0.0.2 80: add 100"],
    });
  });

  test("adds a joining member only after its health check passes", async () => {
    const [pool] = sampleBalancerPools();
    const probe = { path: undefined, timeout: 200, tries: 1 };
    const world = await servingBalancer(["web1"], { pools: [{ ...pool, probe }] });
    world.silent.add("10.0.0.2");
    world.set("web2");
    await world.host.advance(5_000);
    expect(world.proxy.ready).toEqual(["web1"]);
    const { condition, waits } = world.status;
    expect([condition, ...waits]).toEqual([
      "waiting",
      expect.stringContaining("web2: nothing answers at 10.0.0.2:80 ("),
    ]);
    expect(world.host.log.at("info")).toContain("member waits to be served");
    world.silent.clear();
    await world.host.until("web2 is served", () => world.proxy.ready.includes("web2"), 6_000);
  });

  test("evicts a failed member immediately while config validation hangs", async () => {
    const world = await servingBalancer(["web1", "web2", "web3"]);
    world.file.text = `foreign two\n${world.file.text}`;
    world.proxy.taking.set("check", Number.POSITIVE_INFINITY);
    world.set("web4");
    await world.host.advance(3_000);
    expect(world.proxy.calls.filter((call) => call !== "observe").at(-1)).toBe("check");
    world.set("web2", { status: "failed" });
    await world.host.advance(atOnce);
    expect(world.proxy.ready).toEqual(["web1", "web3"]);
    expect(world.status.counters.urgentSteps).toBe(1);
  });

  test("logs a warning when a failed member cannot be evicted immediately", async () => {
    const world = await servingBalancer(["web1", "web2", "web3"]);
    world.proxy.performNow = () => {
      throw new OperatorError("Permission denied");
    };
    world.set("web2", { status: "failed" });
    await world.host.advance(atOnce);
    expect(world.host.log.at("warn")).toContain("server not taken out at once");
  });

  test("applies 200 changes in 10 s without a reload when the runtime API is available", async () => {
    const world = await servingBalancer(["web1", "web2"]);
    for (let change = 0; change < 200; change += 1) {
      world.set("web2", { tag: ["weight", String(change + 1)] });
      await world.host.advance(50);
    }
    await world.host.advance(1_000);
    expect(world.proxy.server("web2").weight).toBe(200);
    expect(world.status.counters.reloads).toBe(0);
  });

  test("spends less than 25% of the time on slow policy decisions", async () => {
    const world = await servingBalancer(["web1"]);
    let spent = 0;
    const slow = {
      name: "web2",
      ip: "10.0.0.2",
      status: "alive",
      suspected: false,
      get tags() {
        world.host.spend(1);
        spent += 1;
        return new Map([["role", "web"]]);
      },
    } as const;
    world.members.set("web2", slow);
    const begin = world.host.now();
    while (world.host.now() < begin + 1_000) {
      world.tell();
      await world.host.advance(1);
    }
    expect(spent).toBeGreaterThan(10);
    expect(spent / (world.host.now() - begin)).toBeLessThan(0.25);
  });

  test("reloads at most 3 times for 200 changes in 10 s without a runtime API", async () => {
    const world = await servingBalancer(["web1", "web2"], {}, false);
    await world.host.advance(20_000);
    const before = world.status.counters.reloads;
    for (let change = 0; change < 200; change += 1) {
      world.set(`web${(change % 20) + 3}`, { status: change % 40 < 20 ? "alive" : "left" });
      await world.host.advance(50);
    }
    await world.host.advance(12_000);
    expect(world.isInStep).toBe(true);
    expect(world.status.counters.reloads - before).toBeLessThanOrEqual(3);
  });
});

test("keeps existing static servers until the first member is ready", async () => {
  const world = new VirtualBalancer();
  const old = "global one\nserver web old 10.9.9.9 80 100 ready\n";
  world.file.text = old;
  world.proxy.restart(old);
  world.set("web1", { tag: ["state", "starting"] });
  await world.host.advance(60_000);
  expect(world.proxy.ready).toEqual(["old"]);
  expect(world.file.text).toBe(old);
  expect(world.status).toMatchObject({ condition: "waiting", holds: [{ kind: "takeover" }] });
  world.set("web1", { tag: ["state", "ready"] });
  await world.host.advance(atOnce);
  expect(world.proxy.ready).toEqual(["web1"]);
  expect(world.status.holds).toEqual([]);
});

describe("Balancer: drain status", () => {
  test("reports serving, then draining with the in-flight count, then out", async () => {
    const world = await servingBalancer(["web1", "web2"]);
    const answer = () => world.balancer.drainStatus("web2");
    expect(answer()).toEqual({ balancer: "edge", node: "web2", state: "serving", inUse: 0 });
    world.proxy.server("web2").inUse = 2;
    world.set("web2", { tag: ["state", "draining"] });
    await world.host.advance(atOnce);
    expect(answer()).toMatchObject({ state: "draining", inUse: 2 });
    await world.host.advance(1_000);
    expect(answer()).toMatchObject({ state: "draining", inUse: 2 });
    expect(world.status.condition).toBe("waiting");
    world.proxy.server("web2").inUse = 0;
    await world.host.advance(60);
    expect(answer()).toMatchObject({ state: "out", inUse: 0 });
  });

  test("completes a drain while the config file fails validation", async () => {
    const world = await servingBalancer(["web1", "web2", "web3"]);
    world.file.text = `bad line\n${world.file.text}`;
    world.set("web3", { status: "left" });
    await world.host.advance(20_000);
    expect(world.status.condition).toBe("failed");
    world.proxy.server("web2").inUse = 1;
    world.set("web2", { tag: ["state", "draining"] });
    await world.host.advance(500);
    expect(world.balancer.drainStatus("web2")).toMatchObject({ state: "draining", inUse: 1 });
    world.proxy.server("web2").inUse = 0;
    await world.host.advance(500);
    expect(world.balancer.drainStatus("web2")).toMatchObject({ state: "out" });
    const { failures } = world.status.counters;
    await world.host.advance(10_000);
    expect(world.status.counters.failures - failures).toBeLessThanOrEqual(2);
  });

  test("completes a drain while config validation hangs", async () => {
    const world = await servingBalancer(["web1", "web2", "web3"]);
    world.file.text = `foreign two\n${world.file.text}`;
    world.proxy.taking.set("check", Number.POSITIVE_INFINITY);
    world.proxy.server("web2").inUse = 1;
    world.set("web2", { tag: ["state", "draining"] });
    await world.host.advance(500);
    expect(world.proxy.calls).toContain("check");
    expect(world.balancer.drainStatus("web2")).toMatchObject({ state: "draining", inUse: 1 });
    world.proxy.server("web2").inUse = 0;
    await world.host.advance(500);
    expect(world.balancer.drainStatus("web2")).toMatchObject({ state: "out" });
  });

  test.for([
    { way: "a step", runtime: true },
    { way: "a reload", runtime: false },
  ])(
    "reports draining, not out, for a server that $way has added but that is not observed yet",
    async ({ runtime }) => {
      const world = await servingBalancer(["web1"], {}, runtime);
      await world.host.advance(20_000);
      world.proxy.taking.set("observe", 100);
      const state = () => world.balancer.drainStatus("web2").state;
      let first: string | undefined;
      world.proxy.onChange = () => {
        first ??= state();
      };
      world.set("web2");
      await world.host.until("web2 gets requests", () => world.proxy.ready.includes("web2"));
      expect([first, state()]).toEqual(["draining", "draining"]);
      world.set("web2", { tag: ["state", "draining"] });
      await world.host.until("web2 may stop", () => state() === "out");
      expect(world.proxy.ready).toEqual(["web1"]);
    },
  );

  test("reports an unknown node as out", async () => {
    const world = await servingBalancer(["web1"]);
    expect(world.balancer.drainStatus("web9")).toMatchObject({ state: "out" });
  });

  test("reports unknown while the proxy is unreachable", async () => {
    const world = await servingBalancer(["web1"]);
    world.proxy.isAway = true;
    await world.host.advance(2_500);
    expect(world.balancer.drainStatus("web1")).toMatchObject({ state: "unknown" });
  });

  test("reports draining until the old workers have exited", async () => {
    const world = await servingBalancer(["web1", "web2"], {}, false);
    await world.host.advance(20_000);
    world.proxy.lingering = 1;
    world.set("web2", { tag: ["state", "draining"] });
    await world.host.advance(atOnce);
    expect(world.proxy.ready).toEqual(["web1"]);
    expect(world.balancer.drainStatus("web2")).toMatchObject({ state: "draining", inUse: 1 });
    world.proxy.lingering = 0;
    await world.host.advance(2_500);
    expect(world.balancer.drainStatus("web2")).toMatchObject({ state: "out", inUse: 0 });
  });
});

describe("Balancer: error reporting and recovery", () => {
  test("reports a validation error and recovers once the file is fixed", async () => {
    const world = await servingBalancer(["web1"]);
    world.file.text = `bad line\n${world.file.text}`;
    world.set("web2");
    await world.host.advance(atOnce);
    expect(world.status).toMatchObject({
      condition: "failed",
      ok: false,
      reason: "checker: unknown keyword 'bad line'",
      next: { what: "try again" },
    });
    expect(world.audit.at(-1)).toMatchObject({ result: "failed", wrote: false });
    world.file.text = world.file.text?.replace("bad line\n", "");
    await world.host.until("in step", () => world.isInStep, 31_000);
    expect(world.proxy.ready).toEqual(["web1", "web2"]);
    expect(world.status).toMatchObject({ ok: true, reason: null });
    expect(world.status.last?.lastError).toBe("checker: unknown keyword 'bad line'");
  });

  test("resyncs a restarted proxy at the next drift check", async () => {
    const world = await servingBalancer(["web1"]);
    world.proxy.isAway = true;
    world.set("web2");
    await world.host.advance(60_000);
    expect(world.status).toMatchObject({ condition: "failed", reason: "the socket refuses" });
    world.proxy.restart(world.file.text ?? "");
    const took = await world.host.until("in step", () => world.isInStep);
    expect(took).toBeLessThanOrEqual(2_100);
    expect(world.proxy.ready).toEqual(["web1", "web2"]);
  });

  test("detects and repairs a manual runtime change at the next drift check", async () => {
    const world = await servingBalancer(["web1"]);
    world.proxy.server("web1").state = "maint";
    const took = await world.host.until("repaired", () => world.proxy.ready.length === 1);
    expect(took).toBeLessThanOrEqual(2_100);
    expect(world.status.counters.drift).toBe(1);
    expect(world.host.log.at("warn")).toContain("balancer has drifted, it is repaired");
  });

  test("retries failures with backoff and logs the error once", async () => {
    const world = await servingBalancer(["web1"]);
    world.proxy.failing.set("render", "template: broken");
    world.set("web2");
    await world.host.advance(120_000);
    expect(world.status.counters.failures).toBeLessThanOrEqual(12);
    const lines = world.host.log.at("error").filter((one) => one === "balancer is not in step");
    expect(lines).toHaveLength(1);
  });
});

describe("Balancer: steady state", () => {
  async function largePool(): Promise<VirtualBalancer> {
    const world = await servingBalancer(["web1"]);
    const first = world.members.get("web1") as LbMember;
    for (let index = 2; index <= 1_000; index += 1) {
      const name = `web${index}`;
      world.members.set(name, { ...first, name, ip: `10.1.${index >> 7}.${1 + (index & 127)}` });
    }
    world.tell();
    await world.host.advance(1_000);
    expect(world.proxy.ready).toHaveLength(1_000);
    return world;
  }

  test("does not health-check a server again after admitting it", async () => {
    const [pool] = sampleBalancerPools();
    const probe = { path: undefined, timeout: 200, tries: 1 };
    const world = await servingBalancer(["web1"], { pools: [{ ...pool, probe }] });
    const before = world.probed.length;
    world.set("web2");
    await world.host.advance(60_000);
    expect(world.probed.slice(before)).toEqual(["10.0.0.2"]);
  });

  test("lists 1,000 servers every ten seconds and repairs drift", async () => {
    const world = await largePool();
    const before = world.proxy.listings;
    await world.host.advance(15_000);
    expect(world.proxy.listings - before).toBe(1);
    expect(world.status.counters.drift).toBe(0);
    world.proxy.server("web7").state = "maint";
    await world.host.advance(10_000);
    expect(world.proxy.ready).toHaveLength(1_000);
  });

  test("lists a large pool at every drift check while a server is out of rotation", async () => {
    const world = await largePool();
    world.set("web7", { tag: ["state", "maint"] });
    await world.host.advance(1_000);
    const before = world.proxy.listings;
    await world.host.advance(6_000);
    expect(world.proxy.listings - before).toBeGreaterThanOrEqual(3);
  });

  test("repairs drift at the next check when the driver always lists its servers", async () => {
    const world = await largePool();
    world.proxy.observe = async () => world.proxy.observeNow();
    world.proxy.server("web7").state = "maint";
    await world.host.advance(2_100);
    expect(world.proxy.ready).toHaveLength(1_000);
  });

  test("detects an unreachable proxy at the next drift check of a large pool", async () => {
    const world = await largePool();
    world.proxy.isAway = true;
    await world.host.advance(2_100);
    expect(world.status.ok).toBe(false);
  });
});

describe("Balancer: operator commands", () => {
  test("leaves the proxy unchanged while paused and catches up on resume", async () => {
    const world = await servingBalancer(["web1", "web2", "web3"]);
    expect(world.balancer.execute({ kind: "pause" })).toBe(
      "edge: paused, the proxy is left as it is",
    );
    world.set("web2", { status: "failed" });
    await world.host.advance(60_000);
    expect(world.proxy.ready).toEqual(["web1", "web2", "web3"]);
    expect(world.status.condition).toBe("paused");
    expect(world.balancer.execute({ kind: "apply" })).toBe(
      "edge: a round begins when it is resumed",
    );
    world.balancer.execute({ kind: "resume" });
    await world.host.advance(atOnce);
    expect(world.proxy.ready).toEqual(["web1", "web3"]);
  });

  test("apply retries a failed reconciliation immediately", async () => {
    const world = await servingBalancer(["web1"]);
    world.proxy.failing.set("check", "checker: no");
    world.file.text = `foreign two\n${world.file.text}`;
    world.set("web2");
    await world.host.advance(20_000);
    world.proxy.failing.clear();
    world.balancer.execute({ kind: "apply" });
    await world.host.advance(100);
    expect(world.proxy.ready).toEqual(["web1", "web2"]);
  });

  test("applies an override immediately", async () => {
    const world = await servingBalancer(["web1", "web2"]);
    world.balancer.execute({ kind: "override", node: "web2", admission: "out" });
    await world.host.advance(atOnce);
    expect(world.proxy.ready).toEqual(["web1"]);
  });
});

describe("Balancer: one-shot mode", () => {
  test("skips the warm-up and resolves when the proxy is in sync", async () => {
    const world = new VirtualBalancer();
    world.set("web1");
    const view = {
      self: "lb1",
      members: [...world.members.values()],
      health: { isolated: false, awareness: 0 },
      joined: true,
    };
    let isOver = false;
    void world.balancer.reconcileOnce(view, world.host.now() + 30_000).then(() => {
      isOver = true;
    });
    const took = await world.host.until("the end", () => isOver);
    expect(took).toBeLessThan(100);
    expect(world.proxy.ready).toEqual(["web1"]);
  });

  test.for(["once", "preview"] as const)(
    "%s waits for health check results and includes a healthy new member",
    async (how) => {
      const [pool] = sampleBalancerPools();
      const probe = { path: undefined, timeout: 200, tries: 1 };
      const world = await servingBalancer(["web1"], { pools: [{ ...pool, probe }] });
      const view = viewOf(webs(2));
      let text: string | undefined;
      const pass = async (): Promise<void> => {
        if (how === "once") await world.balancer.reconcileOnce(view, world.host.now() + 30_000);
        text = how === "once" ? world.file.text : (await world.balancer.preview(view)).after;
      };
      void pass();
      await world.host.until("the end", () => text !== undefined);
      expect(text).toContain("web2 10.0.0.2 80 100 ready");
    },
  );

  test("resolves immediately when the reconciliation fails", async () => {
    const world = new VirtualBalancer();
    world.proxy.failing.set("render", "template: broken");
    const health = { isolated: false, awareness: 0 };
    let isOver = false;
    const view = { self: "lb1", members: [], health, joined: true };
    void world.balancer.reconcileOnce(view, world.host.now() + 30_000).then(() => {
      isOver = true;
    });
    expect(await world.host.until("the end", () => isOver)).toBeLessThan(100);
    expect(world.status).toMatchObject({ ok: false, reason: "template: broken" });
  });
});

test("makes no changes after a clean restart", async () => {
  const world = await servingBalancer(["web1", "web2"]);
  const text = world.file.text;
  await world.balancer.stop();
  world.open();
  await world.host.advance(500);
  world.tell();
  await world.host.advance(5_000);
  expect(world.isInStep).toBe(true);
  expect(world.file.text).toBe(text);
  expect(world.status.counters).toMatchObject({ changes: 0, reloads: 0, drift: 0 });
});

test("restores its servers from saved state when killed shortly after a change", async () => {
  const world = await servingBalancer(["web1", "web2"]);
  world.set("web3");
  await world.host.until("in step", () => world.isInStep);
  world.set("web4");
  await world.host.until("in step", () => world.isInStep);
  await world.host.advance(500);
  const text = world.file.text;
  await world.killAndOpen();
  world.members.clear();
  world.tell();
  await world.host.advance(5_000);
  expect(world.file.text).toBe(text);
  expect(world.status.counters).toMatchObject({ changes: 0, drift: 0 });
});

function sampleBalancerPools() {
  const [pool] = new VirtualBalancer().config.pools;
  if (pool === undefined) throw new Error("the sample has a pool");
  return [pool] as const;
}
