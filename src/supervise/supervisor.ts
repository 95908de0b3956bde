import { constants as system } from "node:os";
import { formatExitStatus } from "../base/application-exit.js";
import type { Log } from "../base/log.js";
import { type Instant, type Millis, seconds } from "../base/units.js";
import type { Application, Ending } from "./application.js";
import { type RestartPolicy, Restarts } from "./restart-policy.js";

/** All that a supervisor can reach, and what it tells. */
export interface SupervisorHost {
  readonly log: Log;
  now(): Instant;
  /** Calls `run` after `delay`, unless the function that is returned is called before. */
  after(delay: Millis, run: () => void): () => void;
  start(): Application;
  /** Resolves with what is wrong with the application, undefined if nothing is. Never rejects. */
  check(): Promise<string | undefined>;
  /** Whether the application can take requests, each time that changes; at first it cannot. */
  ready(isReady: boolean): void;
  /** The application has ended and stays so, whether by itself or because it was told to. */
  over(status: number): void;
}

export interface SupervisorRule {
  readonly restart: RestartPolicy;
  /** False: the application is ready as soon as it runs. */
  readonly isChecked: boolean;
  /** From the end of one check to the beginning of the next. */
  readonly interval: Millis;
  /** So many good checks in a row make the application ready. */
  readonly rise: number;
  /** So many bad ones in a row take that back. */
  readonly fall: number;
}

/** How an application fares before its supervisor has begun. */
export const notBegun: Supervisor["condition"] = {
  phase: "waiting",
  pid: null,
  restarts: 0,
  lastEnd: null,
  nextStart: null,
  isReady: false,
  complaint: null,
};

/** Until it is ready an application is checked so often at least, so that a start takes no longer than it must. */
const startInterval: Millis = 200;

/** One that ended before and is not checked has to live so long, or it would be ready for a moment each time. */
const settledAfter: Millis = seconds(1);

/** Starts the application, again and again if it should, and finds out when it can take requests. */
export class Supervisor {
  readonly #host: SupervisorHost;
  readonly #rule: SupervisorRule;
  readonly #restarts: Restarts;
  #application: Application | undefined;
  /** It has ended itself, and others of its process group are still being ended. */
  #isOutlived = false;
  /** As the host was told. */
  #isReady = false;
  #startedAt: Instant = 0;
  #cancel: () => void = () => {};
  /** What the checks found last; the log says it once, not at each check. */
  #complaint: string | undefined;
  #lives = 0;
  #isStopping = false;
  #lastEnding: Ending | undefined;
  /** When the application is started again; undefined unless it rests. */
  #nextStart: Instant | undefined;
  #status: number | undefined;

  constructor(rule: SupervisorRule, host: SupervisorHost) {
    this.#host = host;
    this.#rule = rule;
    this.#restarts = new Restarts(rule.restart);
  }

  /** Of the application that has ended for good; undefined before. */
  get status(): number | undefined {
    return this.#status;
  }

  /** How the application fares; `ApplicationState` says what the fields mean. */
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

  /** Passed on to the application as it is; lost while there is none. */
  signal(signal: NodeJS.Signals): void {
    this.#application?.signal(signal);
  }

  /** Ends the application for good; the host is told when it has ended. */
  stop(signal: NodeJS.Signals, grace: Millis): void {
    if (this.#isStopping) return;
    this.#isStopping = true;
    this.#nextStart = undefined;
    this.#cancel();
    if (this.#application !== undefined) this.#application.stop(signal, grace);
    else this.#conclude();
  }

  /** As {@link stop}, without grace. */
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

  /** `contrary`: how many checks in a row before this one have contradicted what the host was told. */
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

  /** Workers without their master are told to end, and take no requests meanwhile. */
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
    // What its checks found belongs to a life that is over.
    this.#complaint = undefined;
    if (this.#isStopping) {
      log.info({ end }, "application stopped");
      this.#conclude();
      return;
    }
    // A person who interrupts it at the terminal wants it to end, whatever the policy.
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

/** The status that a shell would have of it: 128 and the signal's number for one that was ended by a signal. */
function shellStatus(ending: Ending): number {
  return ending.kind === "signalled" ? 128 + system.signals[ending.signal] : ending.status;
}

/** As it stands in the log. */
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
