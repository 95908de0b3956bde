import { constants as system } from "node:os";
import { formatExitStatus } from "../base/application-exit.js";
import type { Log } from "../base/log.js";
import { type Instant, type Millis, seconds } from "../base/units.js";
import type { Application, Ending } from "./application.js";
import { type RestartPolicy, Restarts } from "./restart-policy.js";

/** The supervisor's dependencies and callbacks. */
export interface SupervisorHost {
  readonly log: Log;
  now(): Instant;
  /** Calls `run` after `delay`. Returns a function that cancels the timer. */
  after(delay: Millis, run: () => void): () => void;
  start(): Application;
  /**
   * Runs the readiness checks. Resolves with the failure reason, or undefined if all pass. Never
   * rejects.
   */
  check(): Promise<string | undefined>;
  /** Called when the application's readiness changes. It is initially not ready. */
  ready(isReady: boolean): void;
  /** Called when the application has exited or was stopped, and will not be restarted. */
  over(status: number): void;
}

export interface SupervisorRule {
  readonly restart: RestartPolicy;
  /**
   * Whether readiness checks are configured. Without checks, the application is ready as soon as it
   * runs.
   */
  readonly isChecked: boolean;
  /** Delay between the end of one check and the start of the next. */
  readonly interval: Millis;
  /** Number of consecutive passing checks after which the application is ready. */
  readonly rise: number;
  /** Number of consecutive failing checks after which the application is no longer ready. */
  readonly fall: number;
}

/** The state reported for an application whose supervisor has not started yet. */
export const notBegun: Supervisor["condition"] = {
  phase: "waiting",
  pid: null,
  restarts: 0,
  lastEnd: null,
  nextStart: null,
  isReady: false,
  complaint: null,
};

/**
 * Maximum check interval while the application is not ready, so that readiness is detected quickly.
 */
const startInterval: Millis = 200;

/**
 * Minimum uptime before a restarted application without checks is ready. This keeps a crash loop
 * from flapping readiness.
 */
const settledAfter: Millis = seconds(1);

/**
 * Starts the application, restarts it according to the restart policy, and tracks its readiness.
 */
export class Supervisor {
  readonly #host: SupervisorHost;
  readonly #rule: SupervisorRule;
  readonly #restarts: Restarts;
  #application: Application | undefined;
  /** Whether the main process has exited and the rest of its group is still being terminated. */
  #isOutlived = false;
  /** The readiness last reported to the host. */
  #isReady = false;
  #startedAt: Instant = 0;
  #cancel: () => void = () => {};
  /** The latest check failure. It is kept so that the same failure is logged only once. */
  #complaint: string | undefined;
  #lives = 0;
  #isStopping = false;
  #lastEnding: Ending | undefined;
  /** Time of the next restart. Only set during backoff. */
  #nextStart: Instant | undefined;
  #status: number | undefined;

  constructor(rule: SupervisorRule, host: SupervisorHost) {
    this.#host = host;
    this.#rule = rule;
    this.#restarts = new Restarts(rule.restart);
  }

  /** The final exit status, or undefined while the application is running or may be restarted. */
  get status(): number | undefined {
    return this.#status;
  }

  /** The application's current state. See `ApplicationState` for the meaning of the fields. */
  get condition() {
    const isRunning = this.#application !== undefined;
    const next = this.#nextStart;
    const idle = next === undefined ? "ended" : "waiting";
    return {
      phase: isRunning ? "running" : idle,
      pid: this.#application?.pid ?? null,
      restarts: Math.max(0, this.#lives - 1),
      lastEnd: this.#lastEnding === undefined ? null : endingText(this.#lastEnding),
      nextStart: next === undefined ? null : Math.max(0, Math.round(next - this.#host.now())),
      isReady: isRunning && this.#isReady,
      complaint: this.#complaint ?? null,
    } as const;
  }

  begin(): void {
    if (this.#isStopping) return;
    this.#nextStart = undefined;
    const application = this.#host.start();
    this.#lives += 1;
    this.#application = application;
    this.#isOutlived = false;
    this.#startedAt = this.#host.now();
    void application.started.then(() => this.#begun(application));
    void application.outlived.then(() => this.#outlived(application));
    void application.ended.then((ending) => this.#ended(ending));
  }

  /**
   * Forwards a signal to the application. The signal is dropped if the application is not running.
   */
  signal(signal: NodeJS.Signals): void {
    this.#application?.signal(signal);
  }

  /**
   * Stops the application without restarting it. The host's `onExit` is called when it has exited.
   */
  stop(signal: NodeJS.Signals, grace: Millis): void {
    if (this.#isStopping) return;
    this.#isStopping = true;
    this.#nextStart = undefined;
    this.#cancel();
    if (this.#application !== undefined) this.#application.stop(signal, grace);
    else this.#conclude();
  }

  /** Like {@link stop}, but sends SIGKILL immediately. */
  kill(): void {
    this.stop("SIGKILL", 0);
    this.#application?.kill();
  }

  #begun(application: Application): void {
    if (this.#application !== application || this.#isStopping) return;
    this.#host.log.info({}, "application started");
    if (this.#rule.isChecked) void this.#check(application);
    else if (this.#lives === 1) this.#becomeReady();
    else this.#cancel = this.#host.after(settledAfter, () => this.#becomeReady());
  }

  /**
   * Runs the checks and schedules the next run. `streak` is the number of consecutive earlier
   * results that disagree with the reported readiness.
   */
  async #check(application: Application, contrary = 0): Promise<void> {
    const fault = await this.#host.check();
    if (this.#application !== application || this.#isOutlived || this.#isStopping) return;
    const { fall, interval, rise } = this.#rule;
    const isWell = fault === undefined;
    const inRow = isWell === this.#isReady ? 0 : contrary + 1;
    const turns = inRow > 0 && inRow >= (isWell ? rise : fall);
    if (isWell) {
      if (turns) this.#becomeReady();
    } else if (turns) this.#becomeUnready(fault);
    else if (!this.#isReady) this.#complain(fault);
    const pause = this.#isReady ? interval : Math.min(interval, startInterval);
    this.#cancel = this.#host.after(pause, () => void this.#check(application, turns ? 0 : inRow));
  }

  #becomeReady(): void {
    this.#complaint = undefined;
    const took = Math.round(this.#host.now() - this.#startedAt);
    this.#host.log.info({ took }, "application is ready");
    this.#isReady = true;
    this.#host.ready(true);
  }

  #becomeUnready(fault: string): void {
    this.#complaint = fault;
    this.#host.log.warn({ fault }, "application is not ready any more");
    this.#takeReadyBack();
  }

  #takeReadyBack(): void {
    if (this.#isReady) this.#host.ready(false);
    this.#isReady = false;
  }

  #complain(fault: string): void {
    if (fault === this.#complaint) return;
    this.#complaint = fault;
    this.#host.log.info({ fault }, "application is not ready yet");
  }

  /**
   * Called when the main process exits and leaves workers behind. The application is not ready
   * while they are terminated.
   */
  #outlived(application: Application): void {
    if (this.#application !== application || this.#isStopping) return;
    this.#cancel();
    this.#isOutlived = true;
    this.#host.log.warn({}, "application ended, and what it left running is ended");
    this.#takeReadyBack();
  }

  #ended(ending: Ending): void {
    this.#cancel();
    this.#application = undefined;
    const status = shellStatus(ending);
    this.#lastEnding = ending;
    const { log } = this.#host;
    const life = Math.round(this.#host.now() - this.#startedAt);
    const end = endingText(ending);
    // The last check failure applied to the process that just exited.
    this.#complaint = undefined;
    if (this.#isStopping) {
      log.info({ end }, "application stopped");
      this.#conclude();
      return;
    }
    // Ctrl-C means that the user wants the application to stop, regardless of the restart policy.
    const rest = ending.kind === "interrupted" ? undefined : this.#restarts.restAfter(life, status);
    if (rest === undefined) {
      if (ending.kind === "not started") log.error({ end }, "application could not be started");
      else log[status === 0 ? "info" : "warn"]({ end, life }, "application ended");
      this.#conclude();
      return;
    }
    log.warn({ end, life, rest }, "application ended and is started again");
    this.#takeReadyBack();
    this.#nextStart = this.#host.now() + rest;
    this.#cancel = this.#host.after(rest, () => this.begin());
  }

  #conclude(): void {
    this.#status = this.#lastEnding === undefined ? 0 : shellStatus(this.#lastEnding);
    this.#host.over(this.#status);
  }
}

/**
 * Returns the exit status that a shell would report: 128 plus the signal number if the process was
 * killed by a signal.
 */
function shellStatus(ending: Ending): number {
  return ending.kind === "signalled" ? 128 + system.signals[ending.signal] : ending.status;
}

function endingText(ending: Ending): string {
  switch (ending.kind) {
    case "exited":
      return formatExitStatus(ending.status);
    case "signalled":
      return `ended by ${ending.signal}`;
    case "interrupted":
      return "interrupted at the terminal";
    case "not started":
      return ending.reason;
  }
}
