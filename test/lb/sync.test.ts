import { describe, expect, test } from "vitest";
import type { BalancerConfig } from "../../src/lb/config/config.js";
import { createExecutor, ReloadQueue } from "../../src/lb/hands.js";
import { ReloadThrottle } from "../../src/lb/machine/governor.js";
import {
  type ReconcileResult,
  ReconcileRun,
  type ReconcilerContext,
} from "../../src/lb/machine/round.js";
import { Reconciler } from "../../src/lb/machine/sync.js";
import { type Coroutine, startCoroutine } from "../../src/lb/machine/work.js";
import type { DesiredState } from "../../src/lb/model.js";
import { createBalancerCounters } from "../../src/lb/report/status.js";
import { FakeProxy } from "./support/fake-proxy.js";
import { MemoryFile } from "./support/memory-file.js";
import { desired, sampleBalancer } from "./support/samples.js";
import { VirtualHost } from "./support/virtual-host.js";

const before = "global one\nserver web web1 10.0.0.1 80 100 ready\n";

/** Runs a reconciler against an in-memory proxy that initially serves web1. */
class Bench {
  readonly host = new VirtualHost();
  readonly proxy: FakeProxy;
  readonly file: MemoryFile;
  readonly counters = createBalancerCounters();
  readonly copies: string[] = [];
  readonly #sync: Reconciler;
  readonly #run: <T>(work: Coroutine<T>) => Promise<T>;
  readonly #parts: ReconcilerContext;

  constructor(changes: Partial<BalancerConfig> = {}, runtime = true) {
    const config = sampleBalancer(changes);
    this.proxy = new FakeProxy(this.host, before, runtime);
    this.file = new MemoryFile(before);
    const notes = new Map<string, unknown>();
    this.#parts = {
      config,
      proxy: this.proxy,
      throttle: new ReloadThrottle(config.governor, config.name),
      counters: this.counters,
      host: this.host,
      stateStore: { read: (key) => notes.get(key), write: (key, value) => notes.set(key, value) },
      desired: desired({ web1: "ready" }),
    };
    this.#sync = new Reconciler(this.#parts);
    const host = {
      log: this.host.log,
      now: () => this.host.now(),
      wallClock: () => this.host.wallClock(),
      after: (delay: number, run: () => void) => this.host.after(delay, run),
    };
    const keeping = { store: this.file, directory: "/state", reloads: new ReloadQueue(host) };
    const carryOut = createExecutor(config, this.proxy, keeping, host);
    this.#run = (work) =>
      new Promise((resolve) => {
        startCoroutine(
          work,
          (task, done) => {
            if (task.do !== "keep") return carryOut(task, done);
            this.copies.push(...task.args);
            done({ value: "/copy" });
          },
          resolve,
        );
      });
  }

  get wanted(): DesiredState {
    return this.#parts.desired;
  }

  set wanted(wanted: DesiredState) {
    this.#parts.desired = wanted;
  }

  get sync() {
    const { applied, file, updater } = this.#sync;
    return {
      applied,
      holds: file.effectiveDesired().holds,
      rescue: () => this.#run(updater.evictDeadServers()),
      look: () => this.#run(this.#sync.detectDrift()),
    };
  }

  /** Starts a reconciliation, which proceeds as virtual time advances. */
  begin(wanted: DesiredState): Promise<ReconcileResult> {
    this.wanted = wanted;
    return this.#run(this.#sync.reconcile(new ReconcileRun("test")));
  }

  /** Runs one reconciliation to completion, advancing virtual time as needed. */
  async pass(wanted = this.wanted): Promise<ReconcileResult> {
    let result: ReconcileResult | undefined;
    void this.begin(wanted).then((ended) => {
      result = ended;
    });
    await this.host.until("the end of the round", () => result !== undefined, 200_000);
    return result as unknown as ReconcileResult;
  }
}

/** Creates a harness that has completed one reconciliation, so that a last good file exists. */
async function settledBench(changes: Partial<BalancerConfig> = {}, runtime = true): Promise<Bench> {
  const bench = new Bench(changes, runtime);
  expect(await bench.pass()).toMatchObject({ kind: "confirmed" });
  return bench;
}

const grown = desired({ web1: "ready", web2: "ready" });

describe("Reconciler", () => {
  test("writes the file, then updates the proxy, then verifies the result", async () => {
    const bench = await settledBench();
    bench.proxy.calls.length = 0;
    bench.proxy.onChange = () => expect(bench.file.text).toContain("web2");
    expect(await bench.pass(grown)).toMatchObject({ kind: "confirmed", waits: [] });
    expect(bench.proxy.ready).toEqual(["web1", "web2"]);
    expect(bench.proxy.calls.slice(-5)).toEqual([
      "render",
      "check",
      "observe",
      "perform",
      "observe",
    ]);
    expect(bench.sync.applied).toBe(grown.version);
  });

  test("changes nothing when already in sync", async () => {
    const bench = await settledBench();
    await bench.pass();
    expect(bench.proxy.performed).toEqual([]);
    expect(bench.file.history).toEqual([]);
    expect(bench.counters).toMatchObject({ passes: 2, changes: 0, reloads: 0, drift: 0 });
  });

  test("validates each config shape only once", async () => {
    const bench = await settledBench();
    await bench.pass(grown);
    await bench.pass(desired({ web1: "ready", web3: "ready" }));
    expect(bench.proxy.calls.filter((call) => call === "check")).toHaveLength(1);
  });

  test("writes nothing while the desired state is frozen", async () => {
    const bench = new Bench();
    expect(await bench.pass(desired({}, { frozen: true }))).toEqual({ kind: "frozen" });
    expect(bench.file.history).toEqual([]);
    expect(bench.proxy.ready).toEqual(["web1"]);
  });

  test("lists the changes without applying them in a dry run", async () => {
    const bench = new Bench({ dryRun: true });
    const result = await bench.pass(grown);
    expect(result).toEqual({
      kind: "dry run",
      action: ["write the file", "web web2 10.0.0.2 80: add 100"],
    });
    expect(bench.file.history).toEqual([]);
    expect(bench.proxy.ready).toEqual(["web1"]);
  });

  test("reloads when required, at most once per reload gap", async () => {
    const bench = await settledBench({}, false);
    expect(await bench.pass(grown)).toMatchObject({ kind: "confirmed" });
    expect(await bench.pass(desired({ web1: "ready" }))).toMatchObject({
      kind: "waiting",
      action: "reload: the file is another",
      reason: "gap between reloads",
    });
    await bench.host.advance(2_500);
    expect(await bench.pass()).toMatchObject({ kind: "confirmed" });
    expect(bench.proxy.ready).toEqual(["web1"]);
    expect(bench.counters.reloads).toBe(2);
  });

  test("waits for in-flight requests, then sets the server to maintenance", async () => {
    const bench = await settledBench();
    bench.proxy.server("web1").inUse = 3;
    const waits = ["web web1 10.0.0.1 80: 3 requests under way"];
    const draining = desired({ web1: "drain" });
    expect(await bench.pass(draining)).toMatchObject({
      kind: "confirmed",
      waits,
      recheckAfter: 20,
    });
    expect(bench.proxy.served).toEqual(["web1 drain"]);
    bench.proxy.server("web1").inUse = 0;
    expect(await bench.pass()).toMatchObject({ kind: "confirmed", waits: [] });
    expect(bench.proxy.served).toEqual(["web1 maint"]);
  });

  test("never enables a server that was removed during the reconciliation", async () => {
    const bench = await settledBench();
    bench.proxy.taking.set("render", 100);
    const wasReady: string[] = [];
    bench.proxy.onChange = () => wasReady.push(...bench.proxy.ready);
    const round = bench.pass(grown);
    await bench.host.advance(50);
    bench.wanted = desired({ web1: "ready", web2: "out" });
    await round;
    expect(wasReady).not.toContain("web2");
    expect(bench.sync.applied).not.toBe(bench.wanted.version);
  });
});

describe("Reconciler: takeover", () => {
  const awaited = (servers: Parameters<typeof desired>[0]): DesiredState => {
    const wanted = desired(servers);
    return { ...wanted, pools: wanted.pools.map((pool) => ({ ...pool, awaited: true })) };
  };

  test("keeps static servers and reports a hold until a member is ready", async () => {
    const bench = new Bench();
    for (const wanted of [awaited({}), awaited({ web2: "drain" })]) {
      expect(await bench.pass(wanted)).toMatchObject({ kind: "confirmed" });
      expect(bench.file.history).toEqual([]);
      expect(bench.proxy.ready).toEqual(["web1"]);
      expect(bench.sync.holds).toMatchObject([{ pool: "web", kind: "takeover" }]);
    }
    expect(await bench.pass(desired({ web2: "ready" }))).toMatchObject({ kind: "confirmed" });
    expect(bench.proxy.ready).toEqual(["web2"]);
    expect(bench.sync.holds).toEqual([]);
  });

  test("writes the pool immediately if its block has no servers", async () => {
    const bench = new Bench();
    bench.file.text = "global one\n";
    await bench.pass(awaited({ web2: "ready" }));
    expect(bench.proxy.ready).toContain("web2");
    expect(bench.sync.holds).toEqual([]);
    await bench.pass(awaited({}));
    expect(bench.file.text).toBe("global one\n");
  });
});

describe("Reconciler: failure recovery", () => {
  test.for([
    { step: "render", reason: "template: unknown filter" },
    { step: "check", reason: "checker: line 7 is wrong" },
  ] as const)(
    "keeps the last good state when $step fails, and recovers",
    async ({ step, reason }) => {
      const bench = await settledBench();
      bench.proxy.failing.set(step, reason);
      bench.file.text = `${bench.file.text}foreign two\n`;
      expect(await bench.pass(grown)).toEqual({ kind: "failed", reason });
      expect(bench.file.history).toEqual([]);
      expect(bench.proxy.ready).toEqual(["web1"]);
      bench.proxy.failing.clear();
      await bench.host.advance(3_000);
      expect(await bench.pass()).toMatchObject({ kind: "confirmed" });
      expect(bench.proxy.ready).toEqual(["web1", "web2"]);
    },
  );

  test.for(["stage", "commit", "read"] as const)(
    "keeps the last good state when the disk fails to %s, and recovers",
    async (step) => {
      const bench = await settledBench();
      bench.file.failing.add(step);
      const reason = `cannot ${step}: no space left on device`;
      expect(await bench.pass(grown)).toEqual({ kind: "failed", reason });
      expect(bench.file.text).toBe(before);
      expect(bench.proxy.ready).toEqual(["web1"]);
      bench.file.failing.clear();
      expect(await bench.pass()).toMatchObject({ kind: "confirmed" });
      expect(bench.proxy.ready).toEqual(["web1", "web2"]);
    },
  );

  test("succeeds with a warning when the last good file cannot be saved", async () => {
    const bench = await settledBench();
    bench.file.failing.add("confirm");
    expect(await bench.pass(grown)).toMatchObject({ kind: "confirmed" });
    expect(bench.host.log.at("warn")).toContain("last good file not kept");
  });

  test("reports a rejected runtime command and recovers", async () => {
    const bench = await settledBench();
    bench.proxy.failing.set("perform", "No such server.");
    expect(await bench.pass(grown)).toEqual({ kind: "failed", reason: "No such server." });
    bench.proxy.failing.clear();
    expect(await bench.pass()).toMatchObject({ kind: "confirmed" });
    expect(bench.proxy.ready).toEqual(["web1", "web2"]);
  });

  test("fails when the proxy accepts commands without applying them", async () => {
    const bench = await settledBench();
    bench.proxy.perform = async () => {};
    const reason = "the proxy does not take it: web web2 10.0.0.2 80: add 100";
    expect(await bench.pass(grown)).toEqual({ kind: "failed", reason });
  });

  test.for(["observe", "perform"] as const)(
    "fails when the socket hangs during %s, and recovers",
    async (step) => {
      const bench = await settledBench();
      bench.proxy.taking.set(step, Number.POSITIVE_INFINITY);
      expect(await bench.pass(grown)).toMatchObject({ kind: "failed" });
      bench.proxy.taking.clear();
      expect(await bench.pass()).toMatchObject({ kind: "confirmed" });
      expect(bench.proxy.ready).toEqual(["web1", "web2"]);
    },
  );

  test("times out a hanging validation and recovers", async () => {
    const bench = await settledBench();
    bench.file.text = `${bench.file.text}foreign two\n`;
    bench.proxy.taking.set("check", Number.POSITIVE_INFINITY);
    const reason = "the check took longer than 25000 ms";
    expect(await bench.pass(grown)).toEqual({ kind: "failed", reason });
    bench.proxy.taking.clear();
    await bench.host.advance(60_000);
    expect(await bench.pass()).toMatchObject({ kind: "confirmed" });
    expect(bench.proxy.ready).toEqual(["web1", "web2"]);
  });

  test("writes the file while the proxy is down, so that a restart loads it", async () => {
    const bench = await settledBench();
    bench.proxy.isAway = true;
    const reason = "the socket refuses";
    expect(await bench.pass(grown)).toEqual({ kind: "failed", reason });
    expect(bench.file.text).toContain("web2");
    bench.proxy.restart(bench.file.text ?? "");
    expect(await bench.pass()).toMatchObject({ kind: "confirmed" });
    expect(bench.proxy.ready).toEqual(["web1", "web2"]);
    expect(bench.counters.drift).toBe(1);
  });
});

describe("Reconciler: failed reloads", () => {
  const trap = desired({ trap2: "ready", web1: "ready" });
  const reason = "the new process failed: server web trap2 10.0.0.2 80 100 ready";
  const reloadsOf = ({ proxy }: Bench): number =>
    proxy.calls.filter((call) => call === "reload").length;

  async function trapped(): Promise<Bench> {
    const bench = await settledBench({}, false);
    expect(await bench.pass(trap)).toEqual({ kind: "failed", reason });
    return bench;
  }

  test("restores and reloads the last good file", async () => {
    const bench = await trapped();
    expect(bench.file.text).toBe(before);
    expect(bench.proxy.ready).toEqual(["web1"]);
    expect(reloadsOf(bench)).toBe(2);
    expect(bench.counters).toMatchObject({ reloadFailures: 1, rollbacks: 1, reloads: 0 });
  });

  test("does not retry a rejected file within a minute, but loads a different one", async () => {
    const bench = await trapped();
    await bench.host.advance(30_000);
    expect(await bench.pass()).toEqual({ kind: "failed", reason });
    expect(reloadsOf(bench)).toBe(2);
    await bench.host.advance(1_000);
    expect(await bench.pass(grown)).toMatchObject({ kind: "confirmed" });
    expect(bench.proxy.ready).toEqual(["web1", "web2"]);
  });

  test("finishes a failed rollback in a later reconciliation", async () => {
    const bench = await settledBench({}, false);
    bench.file.failing.add("restore");
    expect(await bench.pass(trap)).toEqual({ kind: "failed", reason });
    expect(bench.host.log.at("error")).toContain("roll-back failed");
    bench.file.failing.clear();
    bench.proxy.failing.set("reload", "still broken");
    expect(await bench.pass()).toEqual({ kind: "failed", reason: "still broken" });
    expect(bench.file.text).toBe(before);
    bench.proxy.failing.clear();
    await bench.host.advance(30_000);
    expect(await bench.pass(grown)).toMatchObject({ kind: "waiting" });
    await bench.host.advance(30_000);
    expect(await bench.pass()).toMatchObject({ kind: "confirmed" });
    expect(bench.proxy.ready).toEqual(["web1", "web2"]);
  });

  test("keeps unmanaged edits in a rollback and retries once they are fixed", async () => {
    const bench = await settledBench({}, false);
    const edited = `${before}trap\n`;
    bench.file.text = edited;
    const because = "the new process failed: trap";
    expect(await bench.pass(grown)).toEqual({ kind: "failed", reason: because });
    expect(bench.file.text).toBe("global one\ntrap\nserver web web1 10.0.0.1 80 100 ready\n");
    expect(await bench.pass()).toEqual({ kind: "failed", reason: because });
    expect(reloadsOf(bench)).toBe(1);
    bench.file.text = edited.replace("trap", "right");
    await bench.host.advance(10_000);
    expect(await bench.pass()).toMatchObject({ kind: "confirmed" });
    expect(bench.file.text).toContain("right");
    expect(bench.proxy.ready).toEqual(["web1", "web2"]);
  });

  test("does not roll back when the proxy was unreachable, and reloads later", async () => {
    const bench = await settledBench({}, false);
    bench.proxy.failing.set("reload", "no such socket");
    expect(await bench.pass(grown)).toEqual({ kind: "failed", reason: "no such socket" });
    expect(bench.file.text).toContain("web2");
    expect(bench.counters.rollbacks).toBe(0);
    bench.proxy.failing.clear();
    await bench.host.advance(10_000);
    expect(await bench.pass()).toMatchObject({ kind: "confirmed" });
    expect(bench.proxy.ready).toEqual(["web1", "web2"]);
  });

  test("waits without counting a failure while another reload is in progress", async () => {
    const bench = await settledBench({}, false);
    bench.proxy.isLoading = true;
    expect(await bench.pass(grown)).toMatchObject({
      kind: "waiting",
      reason: "it loads its file already",
    });
    expect(bench.counters).toMatchObject({ reloadFailures: 0, rollbacks: 0 });
    bench.proxy.isLoading = false;
    await bench.host.advance(2_500);
    expect(await bench.pass()).toMatchObject({ kind: "confirmed" });
    expect(bench.proxy.ready).toEqual(["web1", "web2"]);
  });
});

describe("Reconciler: dead server eviction", () => {
  const dead = desired({ web1: "ready", web2: "out" });

  test.for(["check", "render"] as const)(
    "evicts a dead server immediately while a reconciliation hangs in %s",
    async (step) => {
      const bench = await settledBench();
      await bench.pass(grown);
      bench.file.text = `${bench.file.text}foreign two\n`;
      bench.proxy.taking.set(step, Number.POSITIVE_INFINITY);
      void bench.begin(desired({ web1: "ready", web2: "ready", web3: "ready" }));
      await bench.host.advance(100);
      bench.wanted = dead;
      const began = bench.host.now();
      await bench.sync.rescue();
      expect(bench.proxy.ready).toEqual(["web1"]);
      expect(bench.host.now() - began).toBe(0);
    },
  );

  test("evicts a dead server immediately during a reload", async () => {
    const bench = await settledBench();
    await bench.pass(grown);
    bench.file.text = `${bench.file.text}foreign two\n`;
    bench.proxy.taking.set("reload", 5_000);
    const round = bench.pass();
    await bench.host.advance(100);
    expect(bench.proxy.calls.at(-1)).toBe("reload");
    bench.wanted = dead;
    await bench.sync.rescue();
    expect(bench.proxy.ready).toEqual(["web1"]);
    await round;
    expect(bench.proxy.ready).toEqual(["web1"]);
  });

  test("does not repeat an eviction in the following reconciliation", async () => {
    const bench = await settledBench();
    await bench.pass(grown);
    bench.proxy.taking.set("perform", 20);
    bench.proxy.calls.length = 0;
    bench.wanted = dead;
    void bench.sync.rescue();
    expect(await bench.pass()).toMatchObject({ kind: "confirmed" });
    expect(bench.proxy.ready).toEqual(["web1"]);
    const { calls } = bench.proxy;
    expect(calls.slice(0, calls.indexOf("render"))).toEqual(["observe", "observe", "perform"]);
  });

  test("evicts a dead server even if the file cannot be rendered", async () => {
    const bench = await settledBench();
    await bench.pass(grown);
    bench.proxy.failing.set("render", "template: broken");
    expect(await bench.pass(dead)).toMatchObject({ kind: "failed" });
    expect(bench.proxy.ready).toEqual(["web1"]);
  });
});

describe("Reconciler: drift", () => {
  test("detects a changed server state, counts it once and repairs it", async () => {
    const bench = await settledBench();
    bench.proxy.server("web1").state = "drain";
    const drift = "the proxy was changed: web web1 10.0.0.1 80: ready is to be done";
    expect(await bench.sync.look()).toBe(drift);
    expect(await bench.sync.look()).toBe(drift);
    await bench.pass();
    expect(bench.proxy.ready).toEqual(["web1"]);
    expect(bench.counters.drift).toBe(1);
    expect(await bench.sync.look()).toBeUndefined();
  });

  test("detects and repairs an external proxy restart", async () => {
    const bench = await settledBench();
    bench.proxy.restart("global one\n");
    expect(await bench.sync.look()).toBe("another process of the proxy serves");
    await bench.pass();
    expect(bench.proxy.ready).toEqual(["web1"]);
    expect(bench.counters.drift).toBe(1);
  });

  test("does not report its own reload as drift", async () => {
    const bench = await settledBench({}, false);
    await bench.pass(grown);
    expect(await bench.sync.look()).toBeUndefined();
    expect(bench.counters.drift).toBe(0);
  });

  test("does not record a file as good if it changed after the process started", async () => {
    const bench = await settledBench();
    bench.proxy.restart(before);
    bench.proxy.isOutdated = true;
    bench.file.text = `${before}bad line\n`;
    expect(await bench.pass()).toMatchObject({ kind: "failed" });
    expect(bench.file.lastGood()).toBe(before);
  });

  test("detects and repairs an edit to the managed block", async () => {
    const bench = await settledBench();
    bench.file.text = "global one\n";
    expect(await bench.sync.look()).toBe("the file was edited by hand");
    await bench.pass();
    expect(bench.file.text).toBe(before);
    expect(bench.counters.drift).toBe(1);
  });

  test("detects a deleted file", async () => {
    const bench = await settledBench();
    bench.file.text = undefined;
    expect(await bench.sync.look()).toBe("the file is gone");
  });

  test("keeps and loads unmanaged edits without counting drift", async () => {
    const bench = await settledBench();
    const edited = `# a note\n${before}`;
    bench.file.text = edited;
    expect(await bench.sync.look()).toContain("lines beside servers are others");
    expect(await bench.pass()).toMatchObject({ kind: "confirmed" });
    expect(bench.file.text).toBe(edited);
    expect(bench.counters).toMatchObject({ drift: 0, reloads: 1 });
  });

  test("does not record unmanaged edits made after its own reload as good", async () => {
    const bench = await settledBench({}, false);
    expect(await bench.pass(grown)).toMatchObject({ kind: "confirmed" });
    const loaded = bench.file.text;
    bench.file.text = `${loaded}bad\n`;
    expect(await bench.pass()).toMatchObject({ kind: "failed" });
    expect(bench.file.lastGood()).toBe(loaded);
  });

  test("keeps invalid unmanaged edits on disk and never loads them", async () => {
    const bench = await settledBench();
    const edited = `bad line\n${before}`;
    bench.file.text = edited;
    const reason = "checker: unknown keyword 'bad line'";
    expect(await bench.pass()).toEqual({ kind: "failed", reason });
    expect(bench.file.text).toBe(edited);
    expect(bench.proxy.calls).not.toContain("reload");
    expect(await bench.pass(desired({ web1: "out" }))).toEqual({ kind: "failed", reason });
    expect(bench.proxy.served).toEqual(["web1 maint"]);
  });

  test("backs up manual edits before overwriting a templated file", async () => {
    const bench = await settledBench({ template: "/etc/proxy.liquid" });
    const edited = before.replace("100", "7");
    bench.file.text = edited;
    expect(await bench.sync.look()).toBe("the file was edited by hand");
    await bench.pass();
    expect(bench.copies).toEqual([edited]);
    expect(bench.file.text).toBe(before);
  });

  test("reports an unreachable proxy from the drift check", async () => {
    const bench = await settledBench();
    bench.proxy.isAway = true;
    expect(await bench.sync.look()).toBe("the socket refuses");
  });
});
