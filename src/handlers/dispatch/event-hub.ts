import { asFault, OperatorError } from "../../base/errors.js";
import type { Member } from "../../base/member.js";
import { type EventTold, maxNamed } from "../../observe/deed.js";
import type { MemberEvent, SerfEvent } from "../../serf/events.js";
import { type Schedule, schedule } from "../../system/timers.js";
import { HandlerJournal } from "../journal/handler-journal.js";
import { onceMore, type RunRecord } from "../journal/run-record.js";
import { arrangeLanes, HandlerLane, type Repetition } from "./handler-lane.js";
import type { QueueCounts } from "./handler-queue.js";
import {
  type AnyHandlerSpec,
  type ConfiguredScript,
  configuredScripts,
  isEventSpec,
  isStateSpec,
  parseStreamFilters,
  passes,
  scriptsByFilter,
} from "./handler-spec.js";
import { type LaneContext, type Resting, RunSlots } from "./lane-context.js";
import { type HandlerHost, ScriptRunner } from "./script-runner.js";
import { StateHandlers } from "./state-handlers.js";

export interface EventHubOptions extends Omit<HandlerHost, "journal" | "schedule"> {
  /** Records an event before handlers and clients hear of it. */
  readonly note?: (deed: EventTold) => void;
  /** Where runs are on record; by default in memory alone. */
  readonly journal?: HandlerJournal;
  readonly schedule?: Schedule;
}

type EventSink = (event: SerfEvent) => void;

/**
 * How many scripts run at once at most. Each lane runs one, and few agents have more than three, so
 * that this is not felt; it keeps an agent with a hundred handlers from starting a hundred processes
 * on one event.
 */
const parallelRuns = 16;

/**
 * Takes what happened in the cluster to the log, to the event streams and to the handlers. An event goes on
 * to each {@link HandlerLane}, waits in its queue, and ends at the {@link ScriptRunner}, which writes the journal.
 */
export class EventHub {
  readonly journal: HandlerJournal;
  readonly stateHandlers: StateHandlers;
  readonly #context: EventHubOptions & LaneContext & { readonly runner: ScriptRunner };
  readonly #sinks = new Set<EventSink>();
  #specs: readonly AnyHandlerSpec[] = [];
  #lanes: HandlerLane[] = [];
  /** Lanes of earlier configurations that have something left to do. */
  #retired: HandlerLane[] = [];
  /** Of the lanes that are gone. */
  #counted: QueueCounts = { dropped: 0, expired: 0, merged: 0 };
  #isRecovered = false;
  #isStopped = false;

  constructor(options: EventHubOptions) {
    const { log, now } = options;
    this.journal = options.journal ?? new HandlerJournal({ log, now, wallClock: () => Date.now() });
    const host = { schedule, ...options, journal: this.journal };
    this.#context = { ...host, slots: new RunSlots(parallelRuns), runner: new ScriptRunner(host) };
    this.stateHandlers = new StateHandlers(this.#context);
  }

  /** What {@link stop} and removed handlers left undone is not counted. */
  get counters(): QueueCounts {
    return [...this.#retired, ...this.#lanes].reduce(addCounts, this.#counted);
  }

  /** Returns at once, however many handlers are busy. */
  handle(event: SerfEvent): void {
    this.#context.log.info({}, `Received event: ${describeEvent(event)}`);
    if (event.kind !== "user" && event.kind !== "query") this.#context.note?.(toldOf(event));
    for (const sink of this.#sinks) sink(event);
    if (!this.#isStopped) for (const lane of this.#lanes) lane.offer(event);
  }

  /** What is known of the members has changed; events may tell of it later. Returns at once. */
  noteChange(): void {
    this.stateHandlers.noteChange();
    const members = this.#isRecovered ? undefined : this.#context.members();
    if (members === undefined) return;
    this.#isRecovered = true;
    for (const record of this.journal.takeUnfinished()) void this.#recover(record, members);
  }

  /**
   * Tells `sink` of every event that passes the filters of `filterText`,
   * before any handler runs for it. Returns what ends this. Throws OperatorError("Invalid event filter").
   */
  subscribe(filterText: string, sink: EventSink): () => void {
    const filters = parseStreamFilters(filterText);
    const filtered: EventSink = (event) => {
      if (filters.some((filter) => passes(filter, event))) sink(event);
    };
    this.#sinks.add(filtered);
    return () => this.#sinks.delete(filtered);
  }

  /**
   * Replaces the handlers from the next event on. Scripts that run are not touched, and what waits
   * for a script that stays is still told to it first; what waits for one that goes is dropped.
   */
  setHandlers(specs: readonly AnyHandlerSpec[]): void {
    this.#specs = specs;
    this.journal.setHandlers(this.scripts());
    const ofEvents = specs.filter(isEventSpec);
    const scripts = new Set(ofEvents.map(({ script }) => script));
    const before = [...this.#retired, ...this.#lanes];
    for (const lane of before) lane.retire(scripts);
    this.#counted = before.filter((lane) => !lane.busy).reduce(addCounts, this.#counted);
    this.#retired = before.filter((lane) => lane.busy);
    this.#lanes = arrangeLanes(ofEvents).map((own) => new HandlerLane(own, this.#context, before));
    this.stateHandlers.replace(specs.filter(isStateSpec));
  }

  /** For the statistics; see {@link scriptsByFilter}. */
  handlers(): ReadonlyMap<string, string> {
    return scriptsByFilter(this.#specs);
  }

  /** The scripts that are configured, each once, in their order. */
  scripts(): readonly ConfiguredScript[] {
    return configuredScripts(this.#specs);
  }

  /** How a script fares between its runs. What waits for another one of its lane counts as well. */
  conditionOf({ kind, script }: ConfiguredScript): { waiting: number; rest: Resting | undefined } {
    if (kind === "state") {
      const rest = this.stateHandlers.restingOf(script);
      return { waiting: rest === undefined ? 0 : 1, rest };
    }
    const all = [...this.#retired, ...this.#lanes];
    const lanes = all.filter((lane) => lane.handlersOf(script).length > 0);
    return {
      waiting: lanes.reduce((sum, lane) => sum + lane.waiting, 0),
      rest: lanes.map((lane) => lane.resting).find((rest) => rest?.script === script),
    };
  }

  /**
   * Has an event handler run again. Resolves with the id of the new run when it has ended; with undefined if there
   * is none. Rejects with OperatorError if no handler of that script hears such events, or if there is no room.
   */
  repeat(script: string, again: Repetition): Promise<number | undefined> {
    return new Promise((done) => {
      for (const lane of this.#lanes) {
        const handler = lane.handlersOf(script).find(({ filter }) => passes(filter, again.event));
        if (handler === undefined) continue;
        if (lane.send({ ...again, handler, done })) return;
        throw new OperatorError(`too much is waiting for '${script}' already`);
      }
      throw new OperatorError(`no handler runs '${script}' for this event any more`);
    });
  }

  /** Drops what waits, and ends what runs; see {@link ScriptRunner.stop}. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.stateHandlers.stop();
    const waiting = [...this.#retired, ...this.#lanes].reduce((sum, lane) => sum + lane.stop(), 0);
    if (waiting > 0) this.#context.log.warn({ waiting }, "stopping, waiting events were dropped");
    await this.#context.runner.stop();
    this.journal.close();
  }

  /**
   * Runs again what an earlier agent left undone, if its handler asks for retries and it still holds. Without
   * this the handler would never hear of members that were lost while its script ran or rested.
   */
  async #recover(record: RunRecord, members: readonly Member[]): Promise<void> {
    const { log } = this.#context;
    const { event: kind, id, script: name } = record;
    const specs = this.#specs.filter(isEventSpec);
    const spec = specs.find(({ retry, script }) => retry && this.journal.nameOf(script) === name);
    // A new agent tells of all living members as joins anyway, and each state handler the whole list.
    if (spec === undefined || kind === "state" || kind === "member-join") return;
    const event = onceMore(record, members);
    if ("refusal" in event) {
      log.info({ run: id, script: name, reason: event.refusal }, "run is not made up for");
      return;
    }
    if (!specs.some((one) => one.script === spec.script && passes(one.filter, event))) return;
    log.info({ run: id, script: name, event: kind }, "run was left undone, runs again");
    try {
      await this.repeat(spec.script, { event, cause: "recovery", of: id });
    } catch (error) {
      log.warn({ run: id, script: name, reason: asFault(error).message }, "run is not made up for");
    }
  }
}

function addCounts(sum: QueueCounts, { counts }: HandlerLane): QueueCounts {
  return {
    dropped: sum.dropped + counts.dropped,
    expired: sum.expired + counts.expired,
    merged: sum.merged + counts.merged,
  };
}

function toldOf({ kind: event, members }: MemberEvent): EventTold {
  const nodes = members.slice(0, maxNamed).map(({ name }) => name);
  return { kind: "told", event, nodes, count: members.length };
}

function describeEvent(event: SerfEvent): string {
  if (event.kind === "user") return `user-event: ${event.name}`;
  return event.kind === "query" ? `query: ${event.name}` : event.kind;
}
