import { attempt } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import type { Member } from "../../base/member.js";
import type { Meter } from "../../base/meter.js";
import { type Bytes, type Instant, type Millis, seconds } from "../../base/units.js";
import type { SerfEvent } from "../../serf/events.js";
import type { Environment } from "../../system/process-group.js";
import { inTime, type Schedule } from "../../system/timers.js";
import type { HandlerJournal } from "../journal/handler-journal.js";
import type { RunOrigin } from "../journal/run-record.js";
import { type HandlerNews, handlerEnvironment, handlerInput } from "../script/handler-input.js";
import { type ScriptResult, ScriptRun, slowAfter } from "../script/handler-runner.js";

/** What the handlers need of the agent. */
export interface HandlerHost {
  /** Of the component `agent`. */
  readonly log: Log;
  /** The clock of the driver, on which deadlines of queries are given. */
  readonly now: () => Instant;
  /** This agent's own member, as it is when asked. */
  readonly self: () => Member;
  /** All members that are remembered, sorted by name; undefined while they are not all there is. */
  readonly members: () => readonly Member[] | undefined;
  /** Answers a query. Throws OperatorError if that is not possible (any more). */
  readonly respond: (id: number, payload: Bytes) => void;
  /** How long a script may run before it is told to end; 0 means as long as it likes. */
  readonly handlerTimeout: Millis;
  /** What scripts inherit, asked for before each run. */
  readonly environment: () => Environment;
  /** Hears how long scripts ran. */
  readonly meter?: Meter;
  readonly schedule: Schedule;
  readonly journal: HandlerJournal;
}

export interface EndedRun {
  /** In the journal. */
  readonly id: number;
  readonly isOk: boolean;
}

/** The times of {@link ScriptRunner.stop}: for scripts to end by themselves, then after SIGTERM. */
const stopGrace: Millis = seconds(3);
const killGrace: Millis = seconds(1);

/** For what SIGKILL does not end at once: a process of another user, or one that waits for a disk. */
const lastWait: Millis = seconds(2);

/** Runs the scripts of all lanes, puts each run on record, and answers queries with their output. */
export class ScriptRunner {
  readonly #host: HandlerHost;
  /** At most one for each of the lanes' slots. */
  readonly #running = new Set<ScriptRun>();
  #isStopped = false;

  constructor(host: HandlerHost) {
    this.#host = host;
  }

  /** Runs a script to its end; undefined if the agent stops. Never rejects. */
  async run(script: string, news: HandlerNews, origin: RunOrigin): Promise<EndedRun | undefined> {
    if (this.#isStopped) return undefined;
    const { environment, journal, log, meter, now, schedule, self } = this.#host;
    const { handlerTimeout: timeout } = this.#host;
    const id = journal.begin(script, news, origin);
    const cancelWarning = schedule(slowAfter, () =>
      log.warn({}, `Script '${script}' slow, execution exceeding ${slowAfter / 1_000}s`),
    );
    const run = new ScriptRun({
      script,
      stdin: handlerInput(news),
      environment: handlerEnvironment(news, self(), environment()),
      timeout,
      schedule,
      onTimeout: () => log.error({ script, timeout }, "script exceeds its time limit, ending it"),
    });
    this.#running.add(run);
    const begun = now();
    const ended = await run.result;
    const took = now() - begun;
    cancelWarning();
    meter?.sample(`agent.invoke.${script}`, took);
    this.#running.delete(run);
    this.#conclude(script, news, ended);
    const isOk = ended.failure === undefined;
    const otherwise = this.#isStopped ? "stopped" : "failed";
    const fault = run.isTimedOut ? "timed out" : otherwise;
    journal.end(id, { ...ended, result: isOk ? "ok" : fault, took });
    return { id, isOk };
  }

  /** An event failed with a script as often as it may. */
  giveUp(script: string, event: SerfEvent): void {
    const { journal, log } = this.#host;
    journal.tallyOf({ script, kind: "event" }).counts.givenUp += 1;
    log.error({ script, event: event.kind }, "handler failed too often, event is given up");
  }

  /**
   * Begins no more runs and ends those that are under way: a script may be just about to reload a
   * proxy, so it has three seconds to come to its end, then SIGTERM and a second to clean up, then
   * SIGKILL. All of it fits into the ten seconds that containers are given to stop, and nothing is
   * left that could run beside the handlers of the next agent.
   */
  async stop(): Promise<void> {
    this.#isStopped = true;
    if (await this.#allEndWithin(stopGrace)) return;
    for (const run of this.#running) run.stop(killGrace);
    if (await this.#allEndWithin(killGrace + lastWait)) return;
    const scripts = this.#running.size;
    this.#host.log.error({ scripts }, "scripts that cannot be ended are left behind");
  }

  async #allEndWithin(time: Millis): Promise<boolean> {
    const results = Promise.all([...this.#running].map((run) => run.result));
    return (await inTime(time, results, this.#host.schedule)) !== undefined;
  }

  #conclude(script: string, news: HandlerNews, ended: ScriptResult): void {
    const { journal, log, respond } = this.#host;
    const { failure, output, writtenBytes } = ended;
    if (writtenBytes > output.length) {
      log.debug({ script, writtenBytes, kept: output.length }, "script output was cut to its end");
    }
    log.debug({}, `Event '${news.kind}' script output: ${journal.textOf(ended)}`);
    if (failure !== undefined) log.error({}, `Error invoking script '${script}': ${failure}`);
    if (failure !== undefined || news.kind !== "query" || output.length === 0) return;
    const fault = attempt(() => respond(news.id, Buffer.from(output)));
    if (!(fault instanceof Error)) return;
    log.warn({}, `Failed to respond to query '${news.name}': ${fault.message}`);
  }
}
