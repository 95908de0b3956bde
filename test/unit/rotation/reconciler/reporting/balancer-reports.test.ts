import { describe, expect, test } from "vitest";
import { createSyncedBalancer, VirtualBalancer } from "../../../../support/lb/virtual-balancer.ts";

describe("the next action in the status", () => {
  test("is the periodic sync when there is nothing to do", async () => {
    const { status } = await createSyncedBalancer(["web1"]);
    const at = new Date(Date.parse(status.last?.at ?? "") + 30_000).toISOString();
    expect(status.next).toEqual({ what: "periodic sync", waitsFor: "the sync interval", at });
  });

  test("is a sync while a change is debounced, and its end while it runs", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    harness.proxy.delays.set("render", 500);
    harness.setMember("web2");
    await harness.host.advance(100);
    expect(harness.status).toMatchObject({
      condition: "working",
      next: { what: "finish the current sync", waitsFor: "the proxy", at: null },
    });
    harness.proxy.delays.clear();
    await harness.host.until("in sync", () => harness.isInSync);
    harness.setMember("web3");
    await harness.host.until("a pending sync", () => harness.status.next?.what === "sync", 100);
    expect(harness.status.next?.waitsFor).toBe("changes to settle");
  });

  test("is a recheck that names at most three unfinished drains", async () => {
    const nodes = ["web1", "web2", "web3", "web4"];
    const harness = await createSyncedBalancer([...nodes, "web5"]);
    for (const node of nodes) {
      harness.proxy.server(node).inUse = 1;
      harness.setMember(node, { tag: ["state", "draining"] });
    }
    await harness.host.advance(1_000);
    const { condition, next, waits } = harness.status;
    expect(waits).toHaveLength(4);
    expect(condition).toBe("waiting");
    expect(next).toMatchObject({ what: "recheck", waitsFor: waits.slice(0, 3).join("; ") });
  });

  test("is the reload while the throttle delays it", async () => {
    const harness = await createSyncedBalancer(["web1"], {}, false);
    harness.setMember("web2");
    await harness.host.until("the first reload", () => harness.proxy.has("web2"));
    harness.setMember("web3");
    await harness.host.advance(600);
    expect(harness.status).toMatchObject({
      condition: "waiting",
      ok: true,
      last: { result: "waiting" },
      next: { what: "reload: the file is another" },
    });
  });

  test.for([
    { members: 0, what: /^periodic sync$/ },
    { members: 6, what: /^would apply: write the config file; [^;]+(; [^;]+){3}$/ },
  ])("lists at most five changes of a dry run with $members members", async ({ members, what }) => {
    const harness = new VirtualBalancer({ dryRun: true });
    for (let index = 1; index <= members; index += 1) harness.setMember(`web${index}`);
    harness.pushView();
    await harness.host.advance(15_000);
    expect(harness.status.next?.what).toMatch(what);
    expect(harness.audit).toEqual([]);
  });

  test("names a single change of a dry run", async () => {
    const harness = new VirtualBalancer({ dryRun: true });
    harness.setMember("web1", { tag: ["state", "maint"] });
    harness.file.text = "global one\nserver web web9 10.0.0.9 80 100 out\n";
    await harness.host.advance(15_000);
    expect(harness.status.next).toEqual({
      what: "would apply: write the config file",
      waitsFor: "dry_run to be disabled",
      at: null,
    });
  });
});

describe("the results in the status and the log", () => {
  test("a first sync without changes sets appliedAt and reports no recovery", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    await harness.crashAndRestart();
    const entries = harness.audit.length;
    harness.pushView();
    await harness.host.until("in sync", () => harness.isInSync);
    const { appliedAt, last } = harness.status;
    expect(last).toMatchObject({ at: appliedAt, result: "nothing to do", failedAt: null });
    expect(harness.audit).toHaveLength(entries);
    expect(harness.host.log.messagesAt("info")).not.toContain("balancer recovered");
  });

  test("a periodic sync changes neither appliedAt nor since", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    const { appliedAt, since } = harness.status;
    await harness.host.advance(31_000);
    expect(harness.status).toMatchObject({ appliedAt, since, last: { cause: "periodic sync" } });
  });

  test("a periodic sync renders only if the proxy has drifted", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    const { host, proxy } = harness;
    const { at } = harness.status.last ?? {};
    proxy.calls.length = 0;
    await host.until("a periodic sync", () => harness.status.last?.at !== at, 31_000);
    expect(harness.status).toMatchObject({
      condition: "in step",
      last: { cause: "periodic sync" },
    });
    expect(proxy.calls).not.toContain("render");
    // The change comes after the last drift check of the interval.
    await host.advance(29_500);
    proxy.server("web1").state = "maint";
    await host.until("the repair", () => proxy.ready.includes("web1") && harness.isInSync, 1_000);
    expect(harness.status.last).toMatchObject({ cause: "periodic sync", result: "confirmed" });
  });

  test("since is the time of the first pause, and then of the resume", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    const { balancer, host } = harness;
    await host.advance(5_000);
    const pausedAt = host.wallClock();
    balancer.execute({ kind: "pause" });
    await host.advance(5_000);
    balancer.execute({ kind: "pause" });
    expect(harness.status).toMatchObject({ condition: "paused", since: pausedAt });
    const resumedAt = host.wallClock();
    balancer.execute({ kind: "resume" });
    await host.advance(1_000);
    expect(harness.status).toMatchObject({ condition: "in step", since: resumedAt });
  });

  test("the warm-up is a hold in the status, but logs no warning", async () => {
    const harness = new VirtualBalancer();
    harness.setMember("web1");
    await harness.host.until("the warm-up", () => harness.status.holds[0]?.kind === "warm-up");
    await harness.host.until("in sync", () => harness.isInSync);
    expect(harness.host.log.messagesAt("warn")).toEqual([]);
  });

  test("a repeated failure is logged once, and stays in the status after the recovery", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    const { host, proxy } = harness;
    proxy.failures.set("render", "no template");
    harness.setMember("web2");
    await host.until("three failures", () => harness.status.counters.failures === 3);
    const failedAt = harness.status.last?.at;
    expect(harness.status).toMatchObject({
      condition: "failed",
      last: { result: "failed", error: "no template", failedAt },
      next: { what: "retry", waitsFor: "the retry backoff" },
    });
    expect(harness.status.since < (failedAt ?? "")).toBe(true);
    expect((harness.status.next?.at ?? "") > host.wallClock()).toBe(true);
    proxy.failures.clear();
    await host.until("in sync", () => harness.isInSync);
    expect(harness.status.last).toMatchObject({ error: null, failedAt, lastError: "no template" });
    expect(host.log.messagesAt("error")).toEqual(["sync failed"]);
    expect(host.log.messagesAt("info").slice(-2)).toEqual([
      "balancer recovered",
      "balancer applied a change",
    ]);
    expect(harness.appliedEvents.slice(-2)).toMatchObject([
      { failure: "no template", nodes: [] },
      { version: harness.status.version, nodes: ["web2"], count: 1 },
    ]);
  });
});

test("reports a status change when a drift check finds that a paused proxy is unreachable", async () => {
  const harness = await createSyncedBalancer(["web1"]);
  harness.balancer.execute({ kind: "pause" });
  const reasons: unknown[] = [];
  harness.onChange = () => reasons.push(harness.status.reason);
  harness.proxy.isDown = true;
  await harness.host.advance(2_000);
  expect(reasons).toContain("the socket refuses");
});

test("a read-only balancer reports that it is paused, and leaves the proxy alone", async () => {
  const harness = new VirtualBalancer({}, true, { mode: "read-only" });
  harness.setMember("web1");
  await harness.host.advance(60_000);
  expect(harness.status.next?.what).toBe("none while paused");
  expect([harness.proxy.calls, harness.file.history]).toEqual([[], []]);
});

test("the audit log reports a reload and its duration, even if runtime steps follow it", async () => {
  const harness = await createSyncedBalancer(["web1"]);
  const { file, host, proxy } = harness;
  const reload = proxy.reloadNow.bind(proxy);
  proxy.reloadNow = (text) => {
    reload(text);
    proxy.server("web1").state = "maint";
  };
  proxy.delays.set("reload", 300);
  file.text = `global two\n${file.text}`;
  harness.setMember("web2");
  await host.advance(1_000);
  expect(proxy.performed.at(-1)).toBe("web web1 10.0.0.1 80: ready");
  expect(harness.audit.at(-1)).toMatchObject({ way: "reload", durations: { reload: 300 } });
});

test("an unreachable proxy causes no separate warning about a removal", async () => {
  const harness = await createSyncedBalancer(["web1", "web2"]);
  const { log } = harness.host;
  log.lines.length = 0;
  harness.proxy.isDown = true;
  harness.setMember("web2", { status: "left" });
  await harness.host.advance(100);
  expect([log.messagesAt("error"), log.messagesAt("warn")]).toEqual([["sync failed"], []]);
});

test("the status lists a server that only the proxy still has, with its live weight", async () => {
  const harness = await createSyncedBalancer(["web1", "web2"]);
  harness.balancer.execute({ kind: "pause" });
  harness.setMember("web2", { status: "left" });
  await harness.host.advance(1_000);
  harness.members.delete("web2");
  harness.pushView();
  await harness.host.advance(60_000);
  expect(harness.status.pools[0]?.servers[1]).toMatchObject({
    node: "web2",
    desired: null,
    weight: 100,
  });
});

test("the status covers a failed member while the decision on a newer view is deferred", async () => {
  const harness = await createSyncedBalancer(["web1", "web2"]);
  for (const name of ["web3", "web4"]) harness.setMember(name);
  harness.setMember("web2", { status: "failed" });
  expect(harness.balancer.drainStatus("web2").state).toBe("serving");
});

describe("the cause of a sync", () => {
  test.for<[string, (harness: VirtualBalancer) => unknown]>([
    ["membership changed", (harness) => harness.setMember("web2")],
    ["operator command", ({ balancer }) => balancer.execute({ kind: "apply" })],
    ["resumed", ({ balancer }) => balancer.execute({ kind: "resume" })],
    ["drift: the config file is missing", ({ file }) => Object.assign(file, { text: undefined })],
  ])("is '%s'", async ([cause, act]) => {
    const harness = await createSyncedBalancer(["web1"]);
    expect(harness.status.last?.cause).toBe("warm-up ended");
    act(harness);
    await harness.host.advance(2_500);
    expect(harness.status.last?.cause).toBe(cause);
  });

  test("is the proxy's return after an outage, during which no process is shown", async () => {
    const harness = await createSyncedBalancer(["web1"]);
    const { balancer, host, proxy } = harness;
    const { process } = harness.status;
    proxy.isDown = true;
    await host.advance(20_000);
    expect([harness.status.process, balancer.isInSync]).toEqual([null, false]);
    proxy.isDown = false;
    await host.advance(2_500);
    expect(harness.status).toMatchObject({ process, last: { cause: "proxy reachable again" } });
    expect(balancer.isInSync).toBe(true);
  });
});

test("the status has no version or result during the warm-up, and equal versions once it is in sync", async () => {
  const harness = new VirtualBalancer();
  const identity = { name: "edge", kind: "command", file: "/etc/proxy.cfg", dryRun: false };
  expect(harness.status).toMatchObject({
    ...identity,
    ...{ condition: "warming up", ok: true, reason: null, last: null, process: null, lingering: 0 },
    ...{ version: null, applied: null, appliedAt: null, written: null, reloadFallbacks: [] },
  });
  harness.proxy.oldWorkers = 2;
  harness.setMember("web1");
  await harness.host.advance(2_000);
  const { version } = harness.status;
  expect(version).toMatch(/^[\da-f]{12}$/);
  expect(harness.status).toMatchObject({ applied: version, written: version, lingering: 2 });
});

test("the counters tell urgent steps, changes and failed validations apart", async () => {
  const harness = await createSyncedBalancer(["web1", "web2"]);
  const unchanged = { reloads: 0, reloadFailures: 0, rollbacks: 0, failures: 0, refusals: 0 };
  const initial = { ...unchanged, changes: 1, runtimeSteps: 2, urgentSteps: 0 };
  expect(harness.status.counters).toMatchObject(initial);
  harness.setMember("web2", { tag: ["state", "draining"] });
  await harness.host.advance(1_000);
  const drained = { ...unchanged, changes: 2, runtimeSteps: 4, urgentSteps: 1 };
  expect(harness.status.counters).toMatchObject(drained);
  harness.file.text = `bad\n${harness.file.text}`;
  harness.setMember("web1", { tag: ["weight", "7"] });
  await harness.host.advance(100);
  expect(harness.status.counters).toMatchObject({ changes: 2, failures: 1, refusals: 2 });
});

test("the audit log summarises a large change in 20 lines", async () => {
  const names = Array.from({ length: 25 }, (_, index) => `web${index + 1}`);
  const { audit, status } = await createSyncedBalancer(names);
  expect(audit).toMatchObject([
    { balancer: "edge", version: status.version, result: "confirmed", way: "runtime", wrote: true },
  ]);
  expect(audit[0]?.summary).toHaveLength(20);
  expect(audit[0]?.summary[0]).toBe("wrote /etc/proxy.cfg");
});

test("a paused balancer says that a sync must wait, and warns about the pause after a restart", async () => {
  const harness = await createSyncedBalancer(["web1"]);
  const { balancer, host } = harness;
  expect(balancer.execute({ kind: "apply" })).toBe("edge: sync started");
  expect(balancer.nextDeadline).toBeLessThanOrEqual(host.now() + 50);
  balancer.execute({ kind: "pause" });
  expect(balancer.execute({ kind: "apply" })).toBe(
    "edge: sync will start when the balancer is resumed",
  );
  expect(balancer.nextDeadline).toBe(Number.POSITIVE_INFINITY);
  host.log.lines.length = 0;
  await harness.crashAndRestart();
  expect(host.log.messagesAt("warn")).toEqual([
    'balancer is paused until "gossipd lb resume" is run',
  ]);
});

test("counts the proxy as reachable during the warm-up and after a failed sync, but not while it is down", async () => {
  const harness = new VirtualBalancer();
  const readAfter = async (delay: number) => {
    await harness.host.advance(delay);
    return [harness.status.condition, harness.balancer.isProxyReachable];
  };
  harness.proxy.isDown = true;
  harness.setMember("web1");
  expect(await readAfter(100)).toEqual(["warming up", true]);
  expect(await readAfter(5_000)).toEqual(["failed", false]);
  harness.proxy.isDown = false;
  expect(await readAfter(60_000)).toEqual(["in step", true]);
  harness.proxy.failures.set("render", "the template is invalid");
  harness.setMember("web2");
  expect(await readAfter(5_000)).toEqual(["failed", true]);
});
