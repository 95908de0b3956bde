import { sameAddress } from "../../base/address.js";
import { formatDuration } from "../../base/duration.js";
import type { Member } from "../../base/member.js";
import type { Instant, Millis } from "../../base/units.js";
import { sameTags } from "../../serf/tags.js";
import type { StateHandlerSpec } from "./handler-spec.js";
import { type LaneContext, type Resting, restAfter } from "./lane-context.js";
import type { HandlerHost } from "./script-runner.js";

type StateContext = LaneContext & Pick<HandlerHost, "members">;

/** One handler, and the list that its script knows. */
interface StateLane {
  readonly spec: StateHandlerSpec;
  /** Clients that want it to run though it knows the list. */
  readonly askers: ((run: number | undefined) => void)[];
  /** It need not run for this list: it has succeeded with it, or has failed with it and rests. */
  known?: readonly Member[] | undefined;
  /** Since its last success: how often it has failed, the list of the last failure, and the tries with that list. */
  failed?: { times: number; list: readonly Member[]; tries: number } | undefined;
  rest?: (Resting & { readonly cancel: () => void }) | undefined;
  isWorking?: boolean;
  isStopped?: boolean;
}

/** Changes come in bursts: nothing is begun before there was none for so long, */
const quiet: Millis = 50;
/** but no change waits for longer than this. */
const longestWait: Millis = 500;

/**
 * Runs scripts for lists of members instead of events: an event that is lost, merged or told twice does
 * no harm then, and a script that failed makes up for all that it missed.
 */
export class StateHandlers {
  readonly #context: StateContext;
  /** By filter and script. */
  #lanes = new Map<string, StateLane>();
  /** Ends of the runs that are under way, by script: none runs twice at a time, whatever its filters. */
  readonly #turns = new Map<string, Promise<unknown>>();
  #dirtySince: Instant | undefined;
  #cancel: () => void = () => {};
  #stopped = false;

  constructor(context: StateContext) {
    this.#context = context;
  }

  /** Handlers that stay go on where they are; a new one is run for the list as it is. */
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

  /** Something about the members has changed, or may have. Returns at once. */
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

  /** When a handler runs again that has failed; undefined if none of them has. */
  restingOf(script: string): Resting | undefined {
    return this.#lanesOf(script).find(({ rest }) => rest !== undefined)?.rest;
  }

  /**
   * Has the handlers of a script run for the list as it is, though they know it. Resolves with the id of the
   * first new run when it has ended; with undefined if there is none.
   */
  async repeat(script: string): Promise<number | undefined> {
    if (this.#context.members() === undefined) return undefined;
    const [first] = await Promise.all(this.#lanesOf(script).map((lane) => this.#askFor(lane)));
    return first;
  }

  /** Begins no more runs. */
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

  /** Runs the script until it knows the list as it is, or rests. */
  async #work(lane: StateLane): Promise<void> {
    if (lane.isWorking) return;
    lane.isWorking = true;
    const { script } = lane.spec;
    let hasRun = true;
    // A client may have asked for a run after the last look.
    while (hasRun || lane.askers.length > 0) {
      const turn = Promise.resolve(this.#turns.get(script)).then(() => this.#step(lane));
      this.#turns.set(script, turn);
      hasRun = await turn;
      if (this.#turns.get(script) === turn) this.#turns.delete(script);
    }
    lane.isWorking = false;
  }

  /** Runs the script once if it has to. True if it did: the list may have changed meanwhile. */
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

/** A run that is under way goes on. */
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

/** True if a script would be told the same. Members that did not change are the same objects. */
function sameState(one: readonly Member[], other: readonly Member[] | undefined): boolean {
  if (one.length !== other?.length) return false;
  return one.every((member, index) => {
    const before = other[index];
    if (member === before) return true;
    if (before === undefined || member.name !== before.name) return false;
    return sameAddress(member.address, before.address) && sameTags(member.tags, before.tags);
  });
}
