// Runs the real signal handler, agent and supervisor through generated stops in virtual time. Only the
// drain, the reloads, the broadcast and the application's process are replaced.
import * as fc from "fast-check";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { Agent } from "../../../src/agent/agent.ts";
import { DrainCoordinator } from "../../../src/agent/components/drain.ts";
import { createSupervisedApp } from "../../../src/agent/components/supervised-app.ts";
import { createConfigFromSettings } from "../../../src/agent/config/config.ts";
import { SignalHandler } from "../../../src/agent/signal-handler.ts";
import { ApplicationProcess } from "../../../src/supervise/application.ts";
import { sampleSize } from "../../support/seeds.ts";

vi.mock("../../../src/agent/api/rpc-api.ts", () => ({ createRpcApi: (_, leave) => ({ leave }) }));
vi.mock("../../../src/agent/component-list.ts", () => ({ createAgentComponents: () => [] }));
vi.mock("../../../src/agent/create-context.ts", () => ({ createAgentContext: (host) => host }));
vi.mock("../../../src/agent/components/drain.ts", () => ({ DrainCoordinator: vi.fn() }));
vi.mock("../../../src/agent/net/seeds/seed-discovery.ts", () => ({ startSeedDiscovery: () => {} }));
vi.mock("../../../src/agent/net/sockets/driver.ts", () => ({ monotonicNow: () => Date.now() }));
vi.mock("../../../src/supervise/application.ts", () => ({ ApplicationProcess: vi.fn() }));
vi.mock("../../../src/supervise/watchdog.ts");
vi.mock("../../../src/system/output/process-exit.ts");
vi.mock("node:timers/promises", () => ({ setTimeout: (delay) => sleep(delay) }));

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const sleep = (delay) => new Promise((resolve) => setTimeout(resolve, delay));
const pending = new Promise(() => {});

/** Most durations are multiples of a second, so that steps often coincide with the stop's time limits. */
const duration = fc.constantFrom(0, 100, 1_000, 2_000, 3_000, 6_000, 7_000, 40_000);

const scenarios = fc.record({
  settings: fc.record({
    leaveOnTerminate: fc.constantFrom(true, true, false),
    restart: fc.constantFrom("no", "always"),
    stopDelay: fc.constantFrom(0, 0, 5_000),
    stopSignal: fc.constantFrom("", "QUIT"),
    stopTimeout: fc.constantFrom(undefined, undefined, 1_000, 20_000),
  }),
  drainTime: duration,
  reloadTime: duration,
  /** The time that the application needs after its stop signal, or null if it hangs. */
  exitTime: fc.option(duration, { freq: 3 }),
  inputs: fc.array(
    fc.record({ input: fc.constantFrom("SIGTERM", "SIGINT", "client", "crash"), pause: duration }),
    { minLength: 1, maxLength: 4 },
  ),
});

/** The steps of a stop, in the order in which they happened. */
class Trace {
  readonly steps: { name: string; at: number }[] = [];
  readonly #startedAt = Date.now();

  record(name: string): void {
    this.steps.push({ name, at: Date.now() - this.#startedAt });
  }

  count(name: string): number {
    return this.steps.filter((step) => step.name === name).length;
  }

  has(name: string): boolean {
    return this.count(name) > 0;
  }

  timeOf(name: string): number {
    return this.steps.find((step) => step.name === name)?.at ?? Number.POSITIVE_INFINITY;
  }

  /** Whether `first` has happened, and `second` has not happened before it. */
  precedes(first: string, second: string): boolean {
    return this.steps.find(({ name }) => name === first || name === second)?.name === first;
  }
}

/** Replaces the application's process. Returns a function that crashes the current one. */
function fakeApplication(trace: Trace, exitTime: number | null): () => void {
  let exit: (status: number) => void;
  vi.mocked(ApplicationProcess).mockImplementation(
    class {
      readonly #ended = Promise.withResolvers();
      readonly started = Promise.resolve();
      readonly orphaned = pending;
      readonly bypassed = pending;
      readonly ended = this.#ended.promise;

      constructor() {
        exit = (status) => this.#ended.resolve({ kind: "exited", status });
        void this.ended.then(() => trace.record("exit"));
      }

      stop(): void {
        trace.record("stop signal");
        if (exitTime !== null) setTimeout(exit, exitTime, 0);
      }

      kill(): void {
        trace.record("kill");
        setTimeout(exit, 1, 137);
      }
    },
  );
  return () => exit(1);
}

function fakeDrain(trace: Trace, drainTime: number): void {
  vi.mocked(DrainCoordinator).mockImplementation(
    class {
      #timer: NodeJS.Timeout | undefined;

      async start(): Promise<void> {
        trace.record("drain");
        await new Promise((resolve) => {
          this.#timer = setTimeout(resolve, drainTime);
        });
        trace.record("drained");
      }

      stop(): void {
        clearTimeout(this.#timer);
      }
    },
  );
}

function createAgent(trace: Trace, settings, app, reloadTime: number): Agent {
  const ignore = (): void => {};
  const record = (_fields, message: string): void => trace.record(message);
  const log = { info: record, warn: record };
  const serf = {
    local: { name: "a" },
    stats: () => ({ eventQueue: 1 }),
    leave: (_now, done) => {
      trace.record("leave");
      setTimeout(done, 2_000);
    },
  };
  const context = {
    app,
    log,
    serf,
    driver: { dispatch: (run) => run(0), stop: ignore },
    environment: () => ({}),
    history: { record: ignore },
    hub: { waitForReloads: () => sleep(reloadTime), abortReloads: () => trace.record("abort") },
    lbComponent: { stop: ignore },
    liveSettings: { settings },
    logs: { open: ignore, forComponent: () => log },
    plan: { config: { settings } },
    tags: { markStopping: ignore, setDefaults: async () => {} },
  };
  // `Agent.start` would open sockets.
  return Reflect.construct(Agent, [context]);
}

async function runStop({ drainTime, exitTime, inputs, reloadTime, ...scenario }): Promise<Trace> {
  const trace = new Trace();
  const crash = fakeApplication(trace, exitTime);
  fakeDrain(trace, drainTime);
  const { settings } = createConfigFromSettings(scenario.settings);
  const app = createSupervisedApp(settings, "server", []);
  const agent = createAgent(trace, settings, app, reloadTime);
  const shutDown = (): void => {
    runner.isExiting = true;
    void agent.stop();
  };
  const runner = {
    agent,
    app,
    isExiting: false,
    output: { status: () => {} },
    leave: (_agent, _message, kind) => void agent.leave(3_000, kind).then(shutDown),
    finish: (outcome) => {
      trace.record(outcome === "failed" ? "forced with a kill" : "forced");
      shutDown();
    },
  };
  const signals = new SignalHandler(runner);
  await agent.startAndJoin(() => runner.leave(agent, "", "restart"));
  for (const { input, pause } of inputs) {
    if (trace.has("shutdown complete")) break;
    trace.record(input);
    if (input === "crash") crash();
    else if (input === "client") void agent.api.leave().then(shutDown);
    else signals.handleSignal(input);
    await vi.advanceTimersByTimeAsync(pause);
  }
  await vi.advanceTimersByTimeAsync(120_000);
  const { steps } = trace;
  const stepCount = steps.length;
  app.kill();
  await vi.runAllTimersAsync();
  steps.length = stepCount;
  return trace;
}

/** Checks `assert` for the generated stops that `applies` to, and that there are enough of them. */
async function checkStops(applies, assert): Promise<void> {
  const numRuns = sampleSize(1_000);
  let checked = 0;
  const property = fc.asyncProperty(scenarios, async (scenario) => {
    const trace = await runStop(scenario);
    if (!applies(trace, scenario.settings)) return;
    checked += 1;
    assert(trace);
  });
  await fc.assert(property, { numRuns });
  expect(checked).toBeGreaterThan(numRuns / 50);
}

const isForced = (trace: Trace): boolean => trace.has("forced") || trace.has("forced with a kill");

test("drains, signals, reports and leaves at most once", async () => {
  await checkStops(
    (trace) => trace.has("drain") || isForced(trace),
    (trace) => {
      for (const step of ["drain", "stop signal", "application stopped", "leave"])
        expect(trace.count(step), step).toBeLessThanOrEqual(1);
    },
  );
});

test("sends no stop signal before the drain has ended, unless the stop is forced", async () => {
  await checkStops(
    (trace) => trace.has("stop signal") && !isForced(trace),
    (trace) => expect(trace.precedes("drained", "stop signal")).toBe(true),
  );
});

test("does not kill the application after a signal without -stop-timeout, unless a SIGINT follows", async () => {
  await checkStops(
    (trace, { stopTimeout }) =>
      stopTimeout === undefined &&
      (trace.precedes("SIGTERM", "kill") || trace.precedes("SIGINT", "kill")) &&
      !trace.has("forced with a kill"),
    (trace) => expect(trace.has("kill")).toBe(false),
  );
});

test("with -stop-timeout, leaves only after the application has exited, unless a client asks", async () => {
  await checkStops(
    (trace, { stopTimeout }) =>
      stopTimeout !== undefined && trace.has("leave") && !trace.has("client"),
    (trace) => expect(trace.precedes("exit", "leave")).toBe(true),
  );
});

test("without -stop-timeout, leaves within 7 s of the drain's start or 3 s of the stop signal, and by 9 s", async () => {
  await checkStops(
    (trace, { stopTimeout }) =>
      stopTimeout === undefined && trace.has("stop signal") && !isForced(trace),
    (trace) => {
      const [drain, signal] = [trace.timeOf("drain"), trace.timeOf("stop signal")];
      expect(trace.timeOf("leave")).toBeLessThanOrEqual(Math.max(drain + 7_000, signal + 3_000));
      // A timer takes at least a millisecond.
      expect(trace.timeOf("leave")).toBeLessThanOrEqual(Math.max(drain + 9_000, signal + 1));
    },
  );
});

test("does not leave once the shutdown has begun", async () => {
  await checkStops(
    (trace) => isForced(trace) && trace.precedes("requesting serf shutdown", "leave"),
    (trace) => expect(trace.has("leave")).toBe(false),
  );
});
