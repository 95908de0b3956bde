import { sameAddress } from "../../base/address.js";
import { formatDuration } from "../../base/duration.js";
import type { Member } from "../../base/member.js";
import type { Instant, Millis } from "../../base/units.js";
import { sameTags } from "../../serf/tags.js";
import type { StateHandlerSpec } from "./handler-spec.js";
import { type LaneContext, type Resting, restAfter } from "./lane-context.js";
import type { HandlerHost } from "./script-runner.js";

type StateContext = LaneContext & Pick<HandlerHost, "members">;

/** A state handler and the member list that was last delivered to it. */
interface StateLane {
  readonly spec: StateHandlerSpec;
  /** Callbacks of pending rerun requests, which force a run even if the list is unchanged. */
  readonly askers: ((run: number | undefined) => void)[];
  /**
   * The list of the last run, whether it succeeded or is in backoff. The script is not run again
   * for the same list.
   */
  known?: readonly Member[] | undefined;
  /**
   * Failures since the last success: their total count, the list of the last failure, and the
   * number of attempts with that list.
   */
  failed?: { times: number; list: readonly Member[]; tries: number } | undefined;
  rest?: (Resting & { readonly cancel: () => void }) | undefined;
  isWorking?: boolean;
  isStopped?: boolean;
}

/**
 * Debounce period. Changes come in bursts, so a run starts only after this long without a change.
 */
const quiet: Millis = 50;
/** Upper bound on how long debouncing can delay a change. */
const longestWait: Millis = 500;

/**
 * Runs state handlers, which are level-triggered: they receive the full member list instead of
 * events. Lost, coalesced or duplicate events therefore do no harm, and a failed script catches up
 * on its next run.
 */
export class StateHandlers {
  readonly #context: StateContext;
  /** Workers keyed by filter and script. */
  #lanes = new Map<string, StateLane>();
  /**
   * The latest run of each script. Runs are chained on it, so that a script never runs concurrently
   * with itself under different filters.
   */
  readonly #turns = new Map<string, Promise<unknown>>();
  #dirtySince: Instant | undefined;
  #cancel: () => void = () => {};
  #stopped = false;

  constructor(context: StateContext) {
    this.#context = context;
  }

  /**
   * Replaces the handlers. Unchanged handlers keep their state, and new ones run for the current
   * list.
   */
  replace(specs: readonly StateHandlerSpec[]): void {
    const before = this.#lanes;
    this.#lanes = new Map();
    for (const spec of specs) {
      const key = `${spec.filter}=${spec.script}`;
      this.#lanes.set(key, before.get(key) ?? { spec, askers: [] });
    }
    for (const [key, lane] of before) if (!this.#lanes.has(key)) stopLane(lane);
    this.noteChange();
  }

  /** Schedules a debounced run after a possible membership change. */
  noteChange(): void {
    if (this.#lanes.size === 0 || this.#stopped) return;
    const now = this.#context.now();
    this.#dirtySince ??= now;
    this.#cancel();
    const wait = Math.min(quiet, this.#dirtySince + longestWait - now);
    this.#cancel = this.#context.schedule(Math.max(0, wait), () => {
      this.#dirtySince = undefined;
      for (const lane of this.#lanes.values()) void this.#work(lane);
    });
  }

  /**
   * Returns the backoff state of a script, or undefined if none of its handlers is waiting to
   * retry.
   */
  restingOf(script: string): Resting | undefined {
    return this.#lanesOf(script).find(({ rest }) => rest !== undefined)?.rest;
  }

  /**
   * Runs all handlers of a script for the current list, even if it is unchanged. Resolves with the
   * ID of the first handler's run when all have finished, or with undefined if it did not run.
   */
  async repeat(script: string): Promise<number | undefined> {
    if (this.#context.members() === undefined) return undefined;
    const [first] = await Promise.all(this.#lanesOf(script).map((lane) => this.#askFor(lane)));
    return first;
  }

  /** Prevents further runs. Running scripts are not interrupted. */
  stop(): void {
    this.#stopped = true;
    this.#cancel();
    for (const lane of this.#lanes.values()) stopLane(lane);
  }

  #lanesOf(script: string): StateLane[] {
    return [...this.#lanes.values()].filter((one) => one.spec.script === script && !one.isStopped);
  }

  #askFor(lane: StateLane): Promise<number | undefined> {
    return new Promise((resolve) => {
      lane.askers.push(resolve);
      void this.#work(lane);
    });
  }

  /** Runs the script until it has processed the current list or is in backoff. */
  async #work(lane: StateLane): Promise<void> {
    if (lane.isWorking) return;
    lane.isWorking = true;
    const { script } = lane.spec;
    let hasRun = true;
    // A rerun request may have arrived after the last check.
    while (hasRun || lane.askers.length > 0) {
      const turn = Promise.resolve(this.#turns.get(script)).then(() => this.#step(lane));
      this.#turns.set(script, turn);
      hasRun = await turn;
      if (this.#turns.get(script) === turn) this.#turns.delete(script);
    }
    lane.isWorking = false;
  }

  /**
   * Runs the script once if needed. Returns true if it ran, in which case the list may have changed
   * again.
   */
  async #step(lane: StateLane): Promise<boolean> {
    const { members, runner, slots } = this.#context;
    const { failed, spec } = lane;
    const askers = lane.askers.splice(0);
    const list = lane.isStopped ? undefined : members()?.filter((one) => matches(spec, one));
    if (list === undefined) {
      for (const done of askers) done(undefined);
      return false;
    }
    if (sameState(list, lane.known) && askers.length === 0) return false;
    endRest(lane);
    const attempt = failed !== undefined && sameState(list, failed.list) ? failed.tries + 1 : 1;
    const ownCause = attempt > 1 ? "retry" : "event";
    const origin = { attempt, cause: askers.length > 0 ? "rerun" : ownCause, again: true } as const;
    const news = { kind: "state", members: list, json: spec.json } as const;
    const ended = await slots.hold(() => runner.run(spec.script, news, origin));
    for (const done of askers) done(ended?.id);
    const times = (failed?.times ?? 0) + 1;
    lane.known = list;
    lane.failed = ended?.isOk ? undefined : { times, list, tries: attempt };
    this.#restIfFailed(lane, ended?.id ?? 0);
    return true;
  }

  #restIfFailed(lane: StateLane, run: number): void {
    if (lane.failed === undefined || lane.isStopped) return;
    const { log, now, schedule } = this.#context;
    const { filter, script } = lane.spec;
    const rest = restAfter(lane.failed.times);
    log.warn({ filter, script, rest: formatDuration(rest) }, "state handler failed, runs again");
    const cancel = schedule(rest, () => {
      lane.known = undefined;
      lane.rest = undefined;
      void this.#work(lane);
    });
    lane.rest = { script, run, attempt: lane.failed.tries + 1, until: now() + rest, cancel };
  }
}

/** Stops a worker without interrupting its running script. */
function stopLane(lane: StateLane): void {
  lane.isStopped = true;
  endRest(lane);
  for (const done of lane.askers.splice(0)) done(undefined);
}

function endRest(lane: StateLane): void {
  lane.rest?.cancel();
  lane.rest = undefined;
}

function matches(spec: StateHandlerSpec, { status, tags }: Member): boolean {
  return status === "alive" && [...spec.tags].every(([tag, value]) => tags.get(tag) === value);
}

/**
 * Whether two lists would produce the same script input. Unchanged members are identical objects,
 * which is the fast path.
 */
function sameState(one: readonly Member[], other: readonly Member[] | undefined): boolean {
  if (one.length !== other?.length) return false;
  return one.every((member, index) => {
    const before = other[index];
    if (member === before) return true;
    if (before === undefined || member.name !== before.name) return false;
    return sameAddress(member.address, before.address) && sameTags(member.tags, before.tags);
  });
}
