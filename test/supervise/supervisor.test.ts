import { expect, test } from "vitest";
import { TimerQueue } from "../../src/base/timers.js";
import type { Application, ApplicationExit } from "../../src/supervise/application.js";
import { parseRestartPolicy } from "../../src/supervise/restart-policy.js";
import { Supervisor, type SupervisorConfig } from "../../src/supervise/supervisor.js";
import { RecordedLog } from "../support/recorded-log.js";

/** An application whose exit the test controls. */
class FakeApplication implements Application {
  readonly pid = 7;
  readonly started: Promise<void>;
  readonly orphaned: Promise<void>;
  readonly ended: Promise<ApplicationExit>;
  readonly heard: string[] = [];
  end: (ending: ApplicationExit) => void = () => {};
  outlive: () => void = () => {};

  constructor(starts: boolean) {
    this.started = starts ? Promise.resolve() : new Promise(() => {});
    this.orphaned = new Promise((resolve) => {
      this.outlive = resolve;
    });
    this.ended = new Promise((resolve) => {
      this.end = resolve;
    });
  }

  signal(signal: NodeJS.Signals): void {
    this.heard.push(signal);
  }

  stop(signal: NodeJS.Signals, grace: number): void {
    this.heard.push(`${signal} to all, ${grace} ms`);
  }

  kill(): void {
    this.heard.push("killed");
  }
}

/** Runs a supervisor in virtual time and records the applications that it starts. */
class Scene {
  readonly log = new RecordedLog();
  readonly lives: FakeApplication[] = [];
  /** The supervisor's callbacks with their virtual times, such as `123 ready` or `456 over 1`. */
  readonly told: string[] = [];
  readonly supervisor: Supervisor;
  /** The result of the next checks. Undefined means that they pass. */
  fault: string | undefined;
  checks = 0;
  isStartable = true;
  #now = 0;
  readonly #timers = new TimerQueue();

  constructor(restart: string, rule: Partial<SupervisorConfig> = {}) {
    const tell = (what: string): void => void this.told.push(`${this.#now} ${what}`);
    this.supervisor = new Supervisor(
      {
        restart: parseRestartPolicy(restart),
        hasChecks: false,
        interval: 1_000,
        rise: 1,
        fall: 3,
        ...rule,
      },
      {
        log: this.log,
        now: () => this.#now,
        after: (delay, run) => {
          let isCancelled = false;
          this.#timers.at(this.#now + delay, () => {
            if (!isCancelled) run();
          });
          return () => {
            isCancelled = true;
          };
        },
        start: () => {
          const life = new FakeApplication(this.isStartable);
          this.lives.push(life);
          return life;
        },
        check: () => {
          this.checks += 1;
          return Promise.resolve(this.fault);
        },
        onReadyChange: (isReady) => tell(isReady ? "ready" : "starting"),
        onExit: (status) => tell(`over ${status}`),
      },
    );
  }

  async begin(): Promise<this> {
    this.supervisor.start();
    await settled();
    return this;
  }

  /** The most recently started application. */
  get life(): FakeApplication {
    return this.lives.at(-1) as FakeApplication;
  }

  async end(ending: ApplicationExit): Promise<void> {
    this.life.end(ending);
    await settled();
  }

  async pass(time: number): Promise<void> {
    const end = this.#now + time;
    for (;;) {
      const next = this.#timers.deadline();
      if (next === undefined || next > end) break;
      this.#now = next;
      this.#timers.runDue(next);
      await settled();
    }
    this.#now = end;
  }
}

/** Waits until pending promise callbacks have run. */
function settled(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

const failed: ApplicationExit = { kind: "exited", status: 1 };

test("reports the phase, last exit and next restart time in its state", async () => {
  const scene = new Scene("always", { hasChecks: true });
  scene.fault = "TCP 127.0.0.1:80: connection refused";
  await scene.begin();
  const running = { phase: "running", pid: 7, restarts: 0, lastEnd: null, nextStart: null };
  const { fault } = scene;
  expect(scene.supervisor.state).toEqual({ ...running, isReady: false, complaint: fault });
  await scene.end(failed);
  await scene.pass(40);
  const waiting = { phase: "waiting", pid: null, lastEnd: "exit status 1", nextStart: 60 };
  expect(scene.supervisor.state).toMatchObject({ ...waiting, complaint: null });
  scene.fault = undefined;
  await scene.pass(60);
  const again = { phase: "running", restarts: 1, isReady: true, complaint: null };
  expect(scene.supervisor.state).toMatchObject(again);
});

test("reports the phase as ended after an exit without restart", async () => {
  const scene = await new Scene("no").begin();
  await scene.end(failed);
  const ended = { phase: "ended", lastEnd: "exit status 1", isReady: false };
  expect(scene.supervisor.state).toMatchObject(ended);
});

test("clears the next restart time when stopped during backoff", async () => {
  const scene = await new Scene("always").begin();
  await scene.end(failed);
  scene.supervisor.stop("SIGTERM", 1_000);
  expect(scene.supervisor.state).toMatchObject({ phase: "ended", nextStart: null });
});

test("marks an application without checks ready on start and reports its exit status", async () => {
  const scene = await new Scene("no").begin();
  expect(scene.told).toEqual(["0 ready"]);
  await scene.pass(50);
  await scene.end({ kind: "signalled", signal: "SIGKILL" });
  expect(scene.told).toEqual(["0 ready", "50 over 137"]);
  expect(scene.supervisor.status).toBe(137);
});

test("checks every 200 ms until ready and then at the configured interval", async () => {
  const scene = new Scene("no", { hasChecks: true });
  scene.fault = "TCP 127.0.0.1:80: connection refused";
  await scene.begin();
  await scene.pass(1_000);
  expect(scene.told).toEqual([]);
  expect(scene.checks).toBe(6);
  scene.fault = undefined;
  await scene.pass(5_000);
  expect(scene.told).toEqual(["1200 ready"]);
  // Once ready, the application is checked every second.
  expect(scene.checks).toBe(6 + 5);
});

test("logs each distinct check failure once", async () => {
  const scene = new Scene("no", { hasChecks: true });
  scene.fault = "refused";
  await scene.begin();
  await scene.pass(2_000);
  scene.fault = "status 503";
  await scene.pass(2_000);
  const faults = scene.log.lines.filter(
    ({ message }) => message === "application is not ready yet",
  );
  expect(faults.map(({ fields }) => fields.fault)).toEqual(["refused", "status 503"]);
});

test("clears readiness after three consecutive failed checks but not after two", async () => {
  const scene = await new Scene("no", { hasChecks: true }).begin();
  scene.fault = "status 500";
  await scene.pass(2_000);
  scene.fault = undefined;
  await scene.pass(1_000);
  expect(scene.told).toEqual(["0 ready"]);
  scene.fault = "status 500";
  await scene.pass(3_000);
  scene.fault = undefined;
  await scene.pass(1_000);
  expect(scene.told).toEqual(["0 ready", "6000 starting", "6200 ready"]);
});

test("keeps a restarted application in the starting state until its checks pass", async () => {
  const scene = await new Scene("on-failure", { hasChecks: true }).begin();
  scene.fault = "refused";
  await scene.end(failed);
  expect(scene.told).toEqual(["0 ready", "0 starting"]);
  await scene.pass(99);
  expect(scene.lives.length).toBe(1);
  await scene.pass(1);
  expect(scene.lives.length).toBe(2);
  scene.fault = undefined;
  await scene.pass(200);
  expect(scene.told.at(-1)).toBe("300 ready");
});

test("does not mark a crash-looping application without checks as ready", async () => {
  const scene = await new Scene("always").begin();
  for (const rest of [100, 200, 400, 800]) {
    await scene.end(failed);
    await scene.pass(rest);
    await scene.pass(500);
  }
  expect(scene.lives.length).toBe(5);
  expect(scene.told).toEqual(["0 ready", "0 starting"]);
  await scene.pass(500);
  expect(scene.told.at(-1)).toMatch(/ ready$/);
});

test("ignores the result of a check that was in flight when the application exited", async () => {
  const scene = new Scene("always", { hasChecks: true });
  scene.supervisor.start();
  scene.life.end(failed);
  await settled();
  expect(scene.told).toEqual([]);
});

test.for([true, false])(
  "clears readiness when the main process exits and leaves workers behind (checks: %s)",
  async (isChecked) => {
    const scene = await new Scene("always", { hasChecks: isChecked, interval: 1_000 }).begin();
    scene.life.outlive();
    await settled();
    await scene.pass(2_000);
    expect(scene.told).toEqual(["0 ready", "0 starting"]);
    expect(scene.checks).toBe(isChecked ? 1 : 0);
    await scene.end(failed);
    // The second run also loses its main process shortly after it starts.
    await scene.pass(100);
    scene.life.outlive();
    await settled();
    await scene.pass(5_000);
    expect(scene.told.slice(2)).toEqual(isChecked ? ["2100 ready", "2100 starting"] : []);
  },
);

test("retries a failed spawn according to the policy and then exits with 127", async () => {
  const missing: ApplicationExit = { kind: "not started", status: 127, reason: "no such program" };
  const scene = new Scene("on-failure:1");
  scene.isStartable = false;
  await scene.begin();
  await scene.end(missing);
  await scene.pass(100);
  await scene.end(missing);
  expect(scene.lives.length).toBe(2);
  expect(scene.told).toEqual(["100 over 127"]);
  expect(scene.log.at("error")).toEqual(["application could not be started"]);
});

test("does not restart a stopped application and reports its exit status", async () => {
  const scene = await new Scene("always").begin();
  scene.supervisor.stop("SIGQUIT", 2_000);
  scene.supervisor.stop("SIGTERM", 5);
  expect(scene.life.heard).toEqual(["SIGQUIT to all, 2000 ms"]);
  await scene.end({ kind: "exited", status: 0 });
  await scene.pass(60_000);
  expect(scene.told).toEqual(["0 ready", "0 over 0"]);
  expect(scene.lives.length).toBe(1);
});

test("reports the last exit status when stopped during backoff", async () => {
  const scene = await new Scene("always").begin();
  await scene.end(failed);
  scene.supervisor.stop("SIGTERM", 2_000);
  await scene.pass(60_000);
  expect(scene.told).toEqual(["0 ready", "0 starting", "0 over 1"]);
  expect(scene.lives.length).toBe(1);
});

test("kills an application that is already stopping", async () => {
  const scene = await new Scene("no").begin();
  scene.supervisor.stop("SIGTERM", 2_000);
  scene.supervisor.kill();
  expect(scene.life.heard).toEqual(["SIGTERM to all, 2000 ms", "killed"]);
});

test("forwards other signals to the application", async () => {
  const scene = await new Scene("no").begin();
  scene.supervisor.signal("SIGHUP");
  expect(scene.life.heard).toEqual(["SIGHUP"]);
});

test.for<{ rise: number; fall: number; history: string; states: string }>([
  { rise: 1, fall: 3, history: "--+", states: "ssR" },
  { rise: 3, fall: 1, history: "++-+++-", states: "sssssRs" },
  { rise: 1, fall: 3, history: "+--+--+---", states: "RRRRRRRRRs" },
  { rise: 2, fall: 2, history: "++--+-++", states: "sRRssssR" },
])(
  "yields readiness $states for check results $history with rise $rise and fall $fall",
  async ({ fall, history, rise, states }) => {
    const scene = new Scene("no", { hasChecks: true, interval: 100, rise, fall });
    let course = "";
    for (const check of history) {
      scene.fault = check === "+" ? undefined : "refused";
      await (course === "" ? scene.begin() : scene.pass(100));
      course += scene.supervisor.state.isReady ? "R" : "s";
    }
    expect(course).toBe(states);
    const changes = [...states].filter((state, index) => state !== (states[index - 1] ?? "s"));
    expect(scene.told).toHaveLength(changes.length);
  },
);
