import { describe, expect, test, vi } from "vitest";
import { createBalancerTaskExecutor } from "../../../../src/proxies/file-executor.ts";
import { FileReconciler } from "../../../../src/proxies/reconciler/file-reconciler.ts";
import type { BalancerConfig } from "../../../../src/rotation/config/config.ts";
import { createReloadQueue } from "../../../../src/rotation/executor.ts";
import type { DesiredState } from "../../../../src/rotation/model/desired-state.ts";
import { type Coroutine, startCoroutine } from "../../../../src/rotation/reconciler/coroutine.ts";
import { DrainDeadlines } from "../../../../src/rotation/reconciler/drain-deadlines.ts";
import {
  type BalancerContext,
  ReconcileRecorder,
  type ReconcileResult,
} from "../../../../src/rotation/reconciler/reconcile-run.ts";
import { ReconcilerState } from "../../../../src/rotation/reconciler/reconciler-state.ts";
import { ReloadThrottle } from "../../../../src/rotation/reconciler/reload-throttle.ts";
import { createBalancerCounters } from "../../../../src/rotation/report/status.ts";
import { FakeProxy } from "../../../support/lb/fake-proxy.ts";
import { MemoryFile } from "../../../support/lb/memory-file.ts";
import { sampleBalancer, sampleDesiredState } from "../../../support/lb/samples.ts";
import { VirtualHost } from "../../../support/lb/virtual-host.ts";

const initialConfig = "global one\nserver web web1 10.0.0.1 80 100 ready\n";

/** Runs a reconciler against an in-memory proxy that initially serves web1. */
class ReconcilerHarness {
  readonly host = new VirtualHost();
  readonly proxy: FakeProxy;
  readonly file: MemoryFile;
  readonly counters = createBalancerCounters();
  readonly #reconciler: FileReconciler;
  readonly #run: <T>(coroutine: Coroutine<T>) => Promise<T>;
  readonly #ctx: BalancerContext;

  constructor(changes: Partial<BalancerConfig> = {}, runtime = true) {
    const config = sampleBalancer(changes);
    this.proxy = new FakeProxy(this.host, initialConfig, runtime);
    this.file = new MemoryFile(initialConfig);
    const stored = new Map<string, unknown>();
    this.#ctx = {
      config,
      state: new ReconcilerState(),
      throttle: new ReloadThrottle(config.governor, config.name),
      deadlines: new DrainDeadlines(),
      counters: this.counters,
      host: this.host,
      stateStore: { read: (key) => stored.get(key), write: (key, value) => stored.set(key, value) },
      desired: sampleDesiredState({ web1: "ready" }),
    };
    this.#reconciler = new FileReconciler(this.#ctx, this.proxy);
    const host = {
      log: this.host.log,
      now: () => this.host.now(),
      wallClock: () => this.host.wallClock(),
      after: (delay: number, run: () => void) => this.host.after(delay, run),
    };
    const writeAccess = { store: this.file, reloads: createReloadQueue(host) };
    const execute = createBalancerTaskExecutor(config, this.proxy, writeAccess, host);
    this.#run = (coroutine) =>
      new Promise((resolve) => {
        startCoroutine(coroutine, execute, resolve);
      });
  }

  get desiredState(): DesiredState {
    return this.#ctx.desired;
  }

  set desiredState(desiredState: DesiredState) {
    this.#ctx.desired = desiredState;
  }

  get reconciler() {
    const { file } = this.#reconciler;
    const applied = this.#ctx.state.getApplied(this.#ctx.desired);
    return {
      applied,
      holds: file.effectiveDesired().holds,
      evictDeadServers: () => this.#run(this.#reconciler.evictDeadServers()),
      onDesiredChange: () => this.#ctx.state.dispatch("change"),
      detectDrift: () => this.#run(this.#reconciler.detectDrift()),
    };
  }

  /** Starts a reconciliation, which proceeds as virtual time advances. */
  start(state: DesiredState): Promise<ReconcileResult> {
    this.desiredState = state;
    return this.#run(this.#reconciler.reconcile(new ReconcileRecorder("test", state.version)));
  }

  /** Runs one reconciliation to completion, advancing virtual time as needed. */
  async reconcile(state = this.desiredState): Promise<ReconcileResult> {
    let result: ReconcileResult | undefined;
    void this.start(state).then((outcome) => {
      result = outcome;
    });
    await this.host.until("finish the current sync", () => result !== undefined, 200_000);
    return result as unknown as ReconcileResult;
  }
}

/** Creates a harness that has completed one reconciliation, so that a last good file exists. */
async function createSyncedHarness(
  changes: Partial<BalancerConfig> = {},
  runtime = true,
): Promise<ReconcilerHarness> {
  const harness = new ReconcilerHarness(changes, runtime);
  expect(await harness.reconcile()).toMatchObject({ kind: "confirmed" });
  return harness;
}

const twoServers = sampleDesiredState({ web1: "ready", web2: "ready" });

describe("FileReconciler", () => {
  test("writes the file, then updates the proxy, then verifies the result", async () => {
    const harness = await createSyncedHarness();
    harness.proxy.calls.length = 0;
    harness.proxy.onChange = () => expect(harness.file.text).toContain("web2");
    expect(await harness.reconcile(twoServers)).toMatchObject({ kind: "confirmed", waits: [] });
    expect(harness.proxy.ready).toEqual(["web1", "web2"]);
    expect(harness.proxy.calls.slice(-5)).toEqual([
      "render",
      "check",
      "observe",
      "perform",
      "observe",
    ]);
    expect(harness.reconciler.applied).toBe(twoServers.version);
  });

  test("changes nothing when already in sync", async () => {
    const harness = await createSyncedHarness();
    await harness.reconcile();
    expect(harness.proxy.performed).toEqual([]);
    expect(harness.file.history).toEqual([]);
    expect(harness.counters).toMatchObject({ passes: 2, changes: 0, reloads: 0, drift: 0 });
  });

  test("skips config validation when only the server list has changed", async () => {
    const harness = await createSyncedHarness();
    await harness.reconcile(twoServers);
    await harness.reconcile(sampleDesiredState({ web1: "ready", web3: "ready" }));
    expect(harness.proxy.calls.filter((call) => call === "check")).toHaveLength(1);
  });

  test("writes nothing while the desired state is frozen", async () => {
    const harness = new ReconcilerHarness();
    expect(await harness.reconcile(sampleDesiredState({}, { frozen: true }))).toEqual({
      kind: "frozen",
    });
    expect(harness.file.history).toEqual([]);
    expect(harness.proxy.ready).toEqual(["web1"]);
  });

  test("lists the changes without applying them in a dry run", async () => {
    const harness = new ReconcilerHarness({ dryRun: true });
    const result = await harness.reconcile(twoServers);
    expect(result).toEqual({
      kind: "dry run",
      action: ["write the config file", "web web2 10.0.0.2 80: add 100"],
    });
    expect(harness.file.history).toEqual([]);
    expect(harness.proxy.ready).toEqual(["web1"]);
  });

  test("reloads the proxy when required, but at most once per minimum reload interval", async () => {
    const harness = await createSyncedHarness({}, false);
    expect(await harness.reconcile(twoServers)).toMatchObject({ kind: "confirmed" });
    expect(await harness.reconcile(sampleDesiredState({ web1: "ready" }))).toMatchObject({
      kind: "waiting",
      action: "reload: the file is another",
      reason: "the minimum reload interval",
    });
    await harness.host.advance(2_500);
    expect(await harness.reconcile()).toMatchObject({ kind: "confirmed" });
    expect(harness.proxy.ready).toEqual(["web1"]);
    expect(harness.counters.reloads).toBe(2);
  });

  test.for([
    { present: "held", added: "alive", kind: "confirmed" },
    { present: "alive", added: "alive", kind: "waiting" },
    { present: "held", added: "held", kind: "waiting" },
  ])(
    "a second after a reload, adding a server that is $added to ones that are $present is $kind",
    async ({ present, added, kind }) => {
      const harness = await createSyncedHarness({}, false);
      await harness.reconcile(twoServers);
      await harness.host.advance(1_000);
      const desired = sampleDesiredState({ web1: "ready", web2: "ready", web3: "ready" });
      for (const server of desired.pools[0].servers)
        server.cause = server.node === "web3" ? added : present;
      expect(await harness.reconcile(desired)).toMatchObject({ kind });
    },
  );

  test("waits for in-flight requests, then sets the server to maintenance", async () => {
    const harness = await createSyncedHarness();
    harness.proxy.server("web1").inUse = 3;
    const waits = ["web web1 10.0.0.1 80: 3 requests under way"];
    const draining = sampleDesiredState({ web1: "drain" });
    expect(await harness.reconcile(draining)).toMatchObject({
      kind: "confirmed",
      waits,
      recheckAfter: 20,
    });
    expect(harness.proxy.served).toEqual(["web1 drain"]);
    harness.proxy.server("web1").inUse = 0;
    expect(await harness.reconcile()).toMatchObject({ kind: "confirmed", waits: [] });
    expect(harness.proxy.served).toEqual(["web1 maint"]);
  });

  test("never enables a server that was removed during the reconciliation", async () => {
    const harness = await createSyncedHarness();
    harness.proxy.delays.set("render", 100);
    const wasReady: string[] = [];
    harness.proxy.onChange = () => wasReady.push(...harness.proxy.ready);
    const pending = harness.reconcile(twoServers);
    await harness.host.advance(50);
    harness.desiredState = sampleDesiredState({ web1: "ready", web2: "out" });
    await pending;
    expect(wasReady).not.toContain("web2");
    expect(harness.reconciler.applied).not.toBe(harness.desiredState.version);
  });
});

describe("FileReconciler: changes during a reconciliation", () => {
  test("does not verify a version that changed and was reverted since the reconciliation started", async () => {
    const harness = await createSyncedHarness();
    harness.proxy.delays.set("render", 100);
    const pending = harness.start(twoServers);
    await harness.host.advance(50);
    harness.reconciler.onDesiredChange();
    await harness.host.advance(100);
    expect(await pending).toMatchObject({ kind: "confirmed" });
    expect(harness.reconciler.applied).toBeUndefined();
    await harness.reconcile();
    expect(harness.reconciler.applied).toBe(twoServers.version);
  });

  test.for([
    { runtime: true, admission: "out" },
    { runtime: false, admission: "ready" },
  ])(
    "passes a removal that is newer than the file to a reload only with a runtime API ($runtime)",
    async ({ runtime, admission }) => {
      const harness = await createSyncedHarness({}, runtime);
      const { host, file, proxy } = harness;
      if (!runtime) Object.assign(proxy, { perform: undefined });
      const reload = vi.spyOn(proxy, "reload");
      file.text = `${file.text}foreign two\n`;
      proxy.delays.set("render", 100);
      void harness.start(twoServers);
      await host.advance(50);
      harness.desiredState = sampleDesiredState({ web1: "ready", web2: "out" });
      await host.advance(100);
      const [desired, text] = reload.mock.calls[0];
      expect(text).toContain("web2 10.0.0.2 80 100 ready");
      expect(desired.pools[0].servers[1]).toMatchObject({ node: "web2", admission });
    },
  );
});

describe("FileReconciler: failure recovery", () => {
  test.for([
    { step: "render", reason: "template: unknown filter" },
    { step: "check", reason: "checker: line 7 is wrong" },
  ] as const)(
    "keeps the last good state when $step fails, and recovers",
    async ({ step, reason }) => {
      const harness = await createSyncedHarness();
      harness.proxy.failures.set(step, reason);
      harness.file.text = `${harness.file.text}foreign two\n`;
      expect(await harness.reconcile(twoServers)).toEqual({ kind: "failed", reason });
      expect(harness.file.history).toEqual([]);
      expect(harness.proxy.ready).toEqual(["web1"]);
      harness.proxy.failures.clear();
      await harness.host.advance(3_000);
      expect(await harness.reconcile()).toMatchObject({ kind: "confirmed" });
      expect(harness.proxy.ready).toEqual(["web1", "web2"]);
    },
  );

  test.for(["stage", "commit", "read"] as const)(
    "keeps the last good state when the disk fails to %s, and recovers",
    async (step) => {
      const harness = await createSyncedHarness();
      harness.file.failures.add(step);
      const reason = `cannot ${step}: no space left on device`;
      expect(await harness.reconcile(twoServers)).toEqual({ kind: "failed", reason });
      expect(harness.file.text).toBe(initialConfig);
      expect(harness.proxy.ready).toEqual(["web1"]);
      harness.file.failures.clear();
      expect(await harness.reconcile()).toMatchObject({ kind: "confirmed" });
      expect(harness.proxy.ready).toEqual(["web1", "web2"]);
    },
  );

  test("succeeds with a warning when the copy of the last known-good config cannot be saved", async () => {
    const harness = await createSyncedHarness();
    harness.file.failures.add("confirm");
    expect(await harness.reconcile(twoServers)).toMatchObject({ kind: "confirmed" });
    expect(harness.host.log.messagesAt("warn")).toContain(
      "failed to back up last known-good config",
    );
  });

  test("reports a rejected runtime command and recovers", async () => {
    const harness = await createSyncedHarness();
    harness.proxy.failures.set("perform", "No such server.");
    expect(await harness.reconcile(twoServers)).toEqual({
      kind: "failed",
      reason: "No such server.",
    });
    harness.proxy.failures.clear();
    expect(await harness.reconcile()).toMatchObject({ kind: "confirmed" });
    expect(harness.proxy.ready).toEqual(["web1", "web2"]);
  });

  test("fails when the proxy accepts commands without applying them", async () => {
    const harness = await createSyncedHarness();
    harness.proxy.perform = async () => {};
    const reason = "the proxy did not apply these changes: web web2 10.0.0.2 80: add 100";
    expect(await harness.reconcile(twoServers)).toEqual({
      kind: "failed",
      reason,
      recheckAfter: 50,
    });
  });

  test.for(["observe", "perform"] as const)(
    "fails when the socket hangs during %s, and recovers",
    async (step) => {
      const harness = await createSyncedHarness();
      harness.proxy.delays.set(step, Number.POSITIVE_INFINITY);
      expect(await harness.reconcile(twoServers)).toMatchObject({ kind: "failed" });
      harness.proxy.delays.clear();
      expect(await harness.reconcile()).toMatchObject({ kind: "confirmed" });
      expect(harness.proxy.ready).toEqual(["web1", "web2"]);
    },
  );

  test("times out a hanging validation and recovers", async () => {
    const harness = await createSyncedHarness();
    harness.file.text = `${harness.file.text}foreign two\n`;
    harness.proxy.delays.set("check", Number.POSITIVE_INFINITY);
    const reason = "config validation timed out after 25s";
    expect(await harness.reconcile(twoServers)).toEqual({ kind: "failed", reason });
    harness.proxy.delays.clear();
    await harness.host.advance(60_000);
    expect(await harness.reconcile()).toMatchObject({ kind: "confirmed" });
    expect(harness.proxy.ready).toEqual(["web1", "web2"]);
  });

  test("writes the file while the proxy is down, so that a restart loads it", async () => {
    const harness = await createSyncedHarness();
    harness.proxy.isDown = true;
    const reason = "the socket refuses";
    expect(await harness.reconcile(twoServers)).toEqual({ kind: "failed", reason });
    expect(harness.file.text).toContain("web2");
    harness.proxy.restart(harness.file.text ?? "");
    expect(await harness.reconcile()).toMatchObject({ kind: "confirmed" });
    expect(harness.proxy.ready).toEqual(["web1", "web2"]);
    expect(harness.counters.drift).toBe(1);
  });
});

describe("FileReconciler: failed reloads", () => {
  const unloadable = sampleDesiredState({ trap2: "ready", web1: "ready" });
  const reason = "the new process failed: server web trap2 10.0.0.2 80 100 ready";
  const countReloads = ({ proxy }: ReconcilerHarness): number =>
    proxy.calls.filter((call) => call === "reload").length;

  async function afterFailedReload(): Promise<ReconcilerHarness> {
    const harness = await createSyncedHarness({}, false);
    expect(await harness.reconcile(unloadable)).toEqual({ kind: "failed", reason });
    return harness;
  }

  test("restores and reloads the last known-good config after a failed reload", async () => {
    const harness = await afterFailedReload();
    expect(harness.file.text).toBe(initialConfig);
    expect(harness.proxy.ready).toEqual(["web1"]);
    expect(countReloads(harness)).toBe(2);
    expect(harness.counters).toMatchObject({ reloadFailures: 1, rollbacks: 1, reloads: 0 });
  });

  test("does not retry a rejected server for a minute, but loads a different config in the meantime", async () => {
    const harness = await afterFailedReload();
    await harness.host.advance(30_000);
    expect(await harness.reconcile()).toMatchObject({ kind: "confirmed" });
    expect(harness.file.text).toBe(initialConfig);
    expect(countReloads(harness)).toBe(2);
    await harness.host.advance(1_000);
    expect(await harness.reconcile(twoServers)).toMatchObject({ kind: "confirmed" });
    expect(harness.proxy.ready).toEqual(["web1", "web2"]);
  });

  test("validates a config again after a reload has rejected its structure", async () => {
    const harness = await afterFailedReload();
    harness.proxy.calls.length = 0;
    await harness.reconcile(twoServers);
    expect(harness.proxy.calls).toContain("check");
  });

  test("does not reload a rejected file again if there is no backup to restore", async () => {
    const harness = new ReconcilerHarness({}, false);
    harness.file.text = `trap one\n${initialConfig}`;
    harness.proxy.isOutdated = true;
    expect(await harness.reconcile()).toMatchObject({ kind: "failed" });
    expect(harness.proxy.calls.filter((call) => call === "reload")).toHaveLength(1);
  });

  test("finishes a failed rollback in a later reconciliation", async () => {
    const harness = await createSyncedHarness({}, false);
    harness.file.failures.add("restore");
    expect(await harness.reconcile(unloadable)).toEqual({ kind: "failed", reason });
    expect(harness.host.log.messagesAt("error")).toContain("rollback failed");
    harness.file.failures.clear();
    harness.proxy.failures.set("reload", "still broken");
    expect(await harness.reconcile()).toEqual({ kind: "failed", reason: "still broken" });
    expect(harness.file.text).toBe(initialConfig);
    harness.proxy.failures.clear();
    await harness.host.advance(30_000);
    expect(await harness.reconcile(twoServers)).toMatchObject({ kind: "waiting" });
    await harness.host.advance(30_000);
    expect(await harness.reconcile()).toMatchObject({ kind: "confirmed" });
    expect(harness.proxy.ready).toEqual(["web1", "web2"]);
  });

  test("preserves edits outside the managed block during a rollback and retries the reload once they are corrected", async () => {
    const harness = await createSyncedHarness({}, false);
    const edited = `${initialConfig}trap\n`;
    harness.file.text = edited;
    const editReason = "the new process failed: trap";
    expect(await harness.reconcile(twoServers)).toEqual({ kind: "failed", reason: editReason });
    expect(harness.file.text).toBe("global one\ntrap\nserver web web1 10.0.0.1 80 100 ready\n");
    // A second reload, without the new server, shows that the edit is at fault.
    for (let attempt = 0; attempt < 4; attempt += 1) {
      await harness.host.advance(10_000);
      expect(await harness.reconcile()).toEqual({ kind: "failed", reason: editReason });
    }
    expect(countReloads(harness)).toBe(2);
    harness.file.text = edited.replace("trap", "right");
    await harness.host.advance(10_000);
    expect(await harness.reconcile()).toMatchObject({ kind: "confirmed" });
    expect(harness.file.text).toContain("right");
    expect(harness.proxy.ready).toEqual(["web1", "web2"]);
  });

  test("does not roll back when the proxy was unreachable, and reloads later", async () => {
    const harness = await createSyncedHarness({}, false);
    harness.proxy.failures.set("reload", "no such socket");
    expect(await harness.reconcile(twoServers)).toEqual({
      kind: "failed",
      reason: "no such socket",
    });
    expect(harness.file.text).toContain("web2");
    expect(harness.counters.rollbacks).toBe(0);
    harness.proxy.failures.clear();
    await harness.host.advance(10_000);
    expect(await harness.reconcile()).toMatchObject({ kind: "confirmed" });
    expect(harness.proxy.ready).toEqual(["web1", "web2"]);
  });

  test("waits without counting a failure while another reload is in progress", async () => {
    const harness = await createSyncedHarness({}, false);
    harness.proxy.isLoading = true;
    expect(await harness.reconcile(twoServers)).toMatchObject({
      kind: "waiting",
      reason: "it loads its file already",
    });
    expect(harness.counters).toMatchObject({ reloadFailures: 0, rollbacks: 0 });
    harness.proxy.isLoading = false;
    await harness.host.advance(2_500);
    expect(await harness.reconcile()).toMatchObject({ kind: "confirmed" });
    expect(harness.proxy.ready).toEqual(["web1", "web2"]);
  });
});

describe("FileReconciler: dead server eviction", () => {
  const dead = sampleDesiredState({ web1: "ready", web2: "out" });

  test.for(["check", "render"] as const)(
    "evicts a dead server immediately while a reconciliation hangs in %s",
    async (step) => {
      const harness = await createSyncedHarness();
      await harness.reconcile(twoServers);
      harness.file.text = `${harness.file.text}foreign two\n`;
      harness.proxy.delays.set(step, Number.POSITIVE_INFINITY);
      void harness.start(sampleDesiredState({ web1: "ready", web2: "ready", web3: "ready" }));
      await harness.host.advance(100);
      harness.desiredState = dead;
      const startedAt = harness.host.now();
      await harness.reconciler.evictDeadServers();
      expect(harness.proxy.ready).toEqual(["web1"]);
      expect(harness.host.now() - startedAt).toBe(0);
    },
  );

  test("evicts a dead server immediately during a reload", async () => {
    const harness = await createSyncedHarness();
    await harness.reconcile(twoServers);
    harness.file.text = `${harness.file.text}foreign two\n`;
    harness.proxy.delays.set("reload", 5_000);
    const pending = harness.reconcile();
    await harness.host.advance(100);
    expect(harness.proxy.calls.at(-1)).toBe("reload");
    harness.desiredState = dead;
    await harness.reconciler.evictDeadServers();
    expect(harness.proxy.ready).toEqual(["web1"]);
    await pending;
    expect(harness.proxy.ready).toEqual(["web1"]);
  });

  test("does not repeat an eviction in the following reconciliation", async () => {
    const harness = await createSyncedHarness();
    await harness.reconcile(twoServers);
    harness.proxy.delays.set("perform", 20);
    harness.proxy.calls.length = 0;
    harness.desiredState = dead;
    void harness.reconciler.evictDeadServers();
    expect(await harness.reconcile()).toMatchObject({ kind: "confirmed" });
    expect(harness.proxy.ready).toEqual(["web1"]);
    const { calls } = harness.proxy;
    expect(calls.slice(0, calls.indexOf("render"))).toEqual(["observe", "observe", "perform"]);
  });

  test("evicts a dead server even if the file cannot be rendered", async () => {
    const harness = await createSyncedHarness();
    await harness.reconcile(twoServers);
    harness.proxy.failures.set("render", "template: broken");
    expect(await harness.reconcile(dead)).toMatchObject({ kind: "failed" });
    expect(harness.proxy.ready).toEqual(["web1"]);
  });
});

describe("FileReconciler: drift", () => {
  test("detects a changed server state, counts it once and repairs it", async () => {
    const harness = await createSyncedHarness();
    harness.proxy.server("web1").state = "drain";
    const drift = "live state differs from desired state: web web1 10.0.0.1 80: ready";
    expect(await harness.reconciler.detectDrift()).toBe(drift);
    expect(await harness.reconciler.detectDrift()).toBe(drift);
    await harness.reconcile();
    expect(harness.proxy.ready).toEqual(["web1"]);
    expect(harness.counters.drift).toBe(1);
    expect(await harness.reconciler.detectDrift()).toBeUndefined();
  });

  test("detects and repairs an external proxy restart", async () => {
    const harness = await createSyncedHarness();
    harness.proxy.restart("global one\n");
    expect(await harness.reconciler.detectDrift()).toBe(
      "the proxy was restarted or reloaded externally",
    );
    await harness.reconcile();
    expect(harness.proxy.ready).toEqual(["web1"]);
    expect(harness.counters.drift).toBe(1);
  });

  test("does not report its own reload as drift", async () => {
    const harness = await createSyncedHarness({}, false);
    await harness.reconcile(twoServers);
    expect(await harness.reconciler.detectDrift()).toBeUndefined();
    expect(harness.counters.drift).toBe(0);
  });

  test("does not save the config as last known-good if the file changed after the proxy started", async () => {
    const harness = await createSyncedHarness();
    harness.proxy.restart(initialConfig);
    harness.proxy.isOutdated = true;
    harness.file.text = `${initialConfig}bad line\n`;
    expect(await harness.reconcile()).toMatchObject({ kind: "failed" });
    expect(harness.file.lastGood()).toBe(initialConfig);
  });

  test("detects and repairs an edit to the managed block", async () => {
    const harness = await createSyncedHarness();
    harness.file.text = "global one\n";
    expect(await harness.reconciler.detectDrift()).toBe("the config file was edited externally");
    await harness.reconcile();
    expect(harness.file.text).toBe(initialConfig);
    expect(harness.counters.drift).toBe(1);
  });

  test("detects a deleted file", async () => {
    const harness = await createSyncedHarness();
    harness.file.text = undefined;
    expect(await harness.reconciler.detectDrift()).toBe("the config file is missing");
  });

  test("preserves and loads edits outside the managed block without counting them as drift", async () => {
    const harness = await createSyncedHarness();
    const edited = `# a note\n${initialConfig}`;
    harness.file.text = edited;
    expect(await harness.reconciler.detectDrift()).toContain("lines beside servers are others");
    expect(await harness.reconcile()).toMatchObject({ kind: "confirmed" });
    expect(harness.file.text).toBe(edited);
    expect(harness.counters).toMatchObject({ drift: 0, reloads: 1 });
  });

  test("does not save the config as last known-good if it was edited outside the managed block after the reload", async () => {
    const harness = await createSyncedHarness({}, false);
    expect(await harness.reconcile(twoServers)).toMatchObject({ kind: "confirmed" });
    const loaded = harness.file.text;
    harness.file.text = `${loaded}bad\n`;
    expect(await harness.reconcile()).toMatchObject({ kind: "failed" });
    expect(harness.file.lastGood()).toBe(loaded);
  });

  test("neither reverts nor loads invalid edits outside the managed block", async () => {
    const harness = await createSyncedHarness();
    const edited = `bad line\n${initialConfig}`;
    harness.file.text = edited;
    const reason = "checker: unknown keyword 'bad line'";
    expect(await harness.reconcile()).toEqual({ kind: "failed", reason });
    expect(harness.file.text).toBe(edited);
    expect(harness.proxy.calls).not.toContain("reload");
    expect(await harness.reconcile(sampleDesiredState({ web1: "out" }))).toEqual({
      kind: "failed",
      reason,
    });
    expect(harness.proxy.served).toEqual(["web1 maint"]);
  });

  test("backs up manual edits before overwriting a templated file", async () => {
    const harness = await createSyncedHarness({ template: "/etc/proxy.liquid" });
    const edited = initialConfig.replace("100", "7");
    harness.file.text = edited;
    expect(await harness.reconciler.detectDrift()).toBe("the config file was edited externally");
    await harness.reconcile();
    expect(harness.file.copies).toEqual([edited]);
    expect(harness.file.text).toBe(initialConfig);
  });

  test("reports an unreachable proxy from the drift check", async () => {
    const harness = await createSyncedHarness();
    harness.proxy.isDown = true;
    expect(await harness.reconciler.detectDrift()).toBe("the socket refuses");
  });
});
