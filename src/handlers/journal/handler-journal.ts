import { groupBy } from "../../base/collections.js";
import type { Log } from "../../base/log.js";
import type { Member } from "../../base/member.js";
import { getProgramName } from "../../base/shell-words.js";
import type { Instant, Millis } from "../../base/units.js";
import type { WallTime } from "../../observe/chronicle.js";
import { type HandlerFinished, maxListedNodes } from "../../observe/deed.js";
import {
  type HandlerCounts,
  type HandlerMemberView,
  maxRunOutputBytes,
  type RunDurationHistogram,
  runDurationBounds,
} from "../../observe/handler-run.js";
import type { HandlerNews } from "../script/handler-input.js";
import type { ScriptResult } from "../script/handler-runner.js";
import { JournalFile, readJournal } from "./journal-file.js";
import { begunLine, endedLine, type JournalLine, journalText } from "./journal-lines.js";
import {
  type HandlerName,
  handlerOf,
  interruptedEnd,
  isLoss,
  isPresence,
  type JournalledHandler,
  maxListed,
  maxLost,
  maxNames,
  maxPayloadBytes,
  type RunEnd,
  type RunOrigin,
  type RunRecord,
  withoutSecrets,
} from "./run-record.js";

export interface JournalParts {
  /** Logger for the `agent` component. */
  readonly log: Log;
  readonly now: () => Instant;
  readonly wallClock: () => WallTime;
  /** Path of the journal file. If undefined, the journal is kept in memory only. */
  readonly path?: string | undefined;
  /** Returns the agent's current keys and tokens, which are redacted from the journal. */
  readonly secrets?: () => readonly string[];
  /** Called for each finished run. */
  readonly note?: (deed: HandlerFinished) => void;
}

interface RunOutcome extends ScriptResult {
  readonly result: RunEnd["result"];
  readonly took: Millis;
}

const noRuns: HandlerCounts = { runs: 0, failures: 0, timeouts: 0, retries: 0, givenUp: 0 };

/** Statistics for one handler since the agent started. */
class RunTally {
  readonly counts = { ...noRuns };
  readonly times = {
    sumMillis: 0,
    buckets: [...runDurationBounds, 0].fill(0),
  } satisfies RunDurationHistogram;
  lastSuccess: WallTime | undefined;

  add({ cause }: RunOrigin, { result, took }: RunOutcome, at: WallTime): void {
    const { counts, times } = this;
    counts.runs += 1;
    if (result === "ok") this.lastSuccess = at;
    else counts.failures += 1;
    if (result === "timed out") counts.timeouts += 1;
    if (cause === "retry") counts.retries += 1;
    const bucket = runDurationBounds.filter((bound) => took > bound).length;
    times.sumMillis += took;
    times.buckets[bucket] = (times.buckets[bucket] ?? 0) + 1;
  }
}

/**
 * Maximum number of runs to retain. With the largest outputs they take about 1 MB, but most scripts
 * print nothing.
 */
const maxRuns = 512;

/** Maximum number of members tracked per script. Equals the handler queue's member limit. */
const maxPresent = 65_536;

/** Records handler runs and tracks which members each handler has successfully processed. */
export class HandlerJournal {
  /** Path of the journal file, or null if the journal is kept in memory only. */
  readonly path: string | null = null;
  readonly #parts: JournalParts;
  /** Runs by ID, in ascending order. Holds at most {@link maxRuns} entries. */
  readonly #runs = new Map<number, RunRecord>();
  /**
   * For each script, the members that it has seen join and not leave. Only tracked for scripts that
   * handle joins, leaves and failures.
   */
  readonly #present = new Map<string, Set<string>>();
  /** Statistics of the configured handlers, by {@link statsKey}. */
  readonly #tallies = new Map<string, RunTally>();
  /** Filters of the configured handlers, by {@link statsKey}. */
  #filters: ReadonlyMap<string, readonly string[]> = new Map();
  readonly #file: JournalFile | undefined;
  #nextId = 1;
  #unfinished: RunRecord[] = [];

  /**
   * Loads the journal file, if one is configured. Throws `OperatorError` if it cannot be read or
   * written.
   */
  constructor(parts: JournalParts) {
    const { log, now, path } = parts;
    this.#parts = parts;
    if (path === undefined) return;
    const lines = readJournal(path, log);
    if (lines === undefined) return;
    this.#replay(lines);
    const wholeText = (): string => journalText(this.#nextId, this.#present, this.runs());
    this.#file = new JournalFile({ path, log, now, wholeText });
    this.path = path;
  }

  /** Returns all retained runs, oldest first. */
  runs(): readonly RunRecord[] {
    return [...this.#runs.values()];
  }

  run(id: number): RunRecord | undefined {
    return this.#runs.get(id);
  }

  runsOf({ kind, script }: HandlerName): readonly RunRecord[] {
    const name = this.nameOf(script);
    return this.runs().filter((run) => run.script === name && handlerOf(run).kind === kind);
  }

  /**
   * Returns the script's command line as recorded in the journal, with the agent's secrets
   * redacted.
   */
  nameOf(script: string): string {
    return withoutSecrets(script, this.#parts.secrets?.() ?? []);
  }

  /** Returns a script's output as a string, with the agent's secrets redacted. */
  textOf({ output, writtenBytes }: ScriptResult): string {
    const text = Buffer.from(output).toString("utf8");
    return withoutSecrets(text, this.#parts.secrets?.() ?? [], writtenBytes > output.length);
  }

  /**
   * Returns and clears the runs that the previous agent process left unfinished or awaiting a
   * retry. There is at most one per script, oldest first.
   */
  takeUnfinished(): readonly RunRecord[] {
    return this.#unfinished.splice(0);
  }

  /**
   * Sets the configured handlers. Statistics and tracked members of removed handlers are discarded,
   * but their runs are kept.
   */
  setHandlers(handlers: readonly JournalledHandler[]): void {
    const named = handlers.map((one) => ({ ...one, script: this.nameOf(one.script) }));
    this.#filters = new Map(named.map((one) => [tallyKey(one), one.filters]));
    const watched = new Set(named.filter((one) => one.hearsAll).map(({ script }) => script));
    for (const script of this.#present.keys()) {
      if (!watched.has(script)) this.#present.delete(script);
    }
    for (const script of watched) this.#watch(script);
    for (const key of this.#tallies.keys()) {
      if (!this.#filters.has(key)) this.#tallies.delete(key);
    }
  }

  /** Records the start of a run and returns its ID. */
  begin(script: string, told: HandlerNews, { again, attempt, cause }: RunOrigin): number {
    const name = this.nameOf(script);
    const members = "members" in told ? told.members : [];
    // A state handler always gets the current list, so only a prefix needs to be stored.
    const named = told.kind === "state" ? members.slice(0, maxListed) : members;
    const event = "name" in told ? `${told.kind}:${told.name}` : told.kind;
    const record: RunRecord = {
      id: this.#nextId++,
      script: name,
      filters: this.#filters.get(tallyKey(handlerOf({ script: name, event }))) ?? [],
      event,
      names: named.map((member) => member.name),
      count: members.length,
      startedAt: this.#parts.wallClock(),
      attempt,
      cause,
      again,
      lost: isLoss(event) ? members.slice(0, maxLost) : [],
      message: told.kind === "user" && told.payload.length <= maxPayloadBytes ? told : undefined,
    };
    this.#put(record);
    this.#file?.append(begunLine(record));
    return record.id;
  }

  end(id: number, outcome: RunOutcome): void {
    const record = this.#runs.get(id);
    if (record === undefined) return;
    const { count, event, names, script } = record;
    const { exitStatus, failure, result } = outcome;
    const took = Math.round(outcome.took);
    const output = keptEnd(this.textOf(outcome));
    const end = { tookMillis: took, result, failure: failure ?? null, exitStatus, output };
    this.#putEnd(record, end);
    this.#file?.append(endedLine(id, end));
    this.tallyOf(handlerOf(record)).add(record, outcome, this.#parts.wallClock());
    const told = {
      script: getProgramName(script),
      event,
      nodes: names.slice(0, maxListedNodes),
      count,
    };
    this.#parts.note?.({ kind: "handler", run: id, ...told, took, failure });
  }

  /** Returns the live, mutable statistics of a handler, creating them if necessary. */
  tallyOf({ kind, script }: HandlerName): RunTally {
    const key = tallyKey({ kind, script: this.nameOf(script) });
    const tally = this.#tallies.get(key) ?? new RunTally();
    this.#tallies.set(key, tally);
    return tally;
  }

  /** Returns the time of a handler's last successful run, or undefined if none is recorded. */
  lastSuccess(handler: HandlerName): WallTime | undefined {
    const known = this.tallyOf(handler).lastSuccess;
    return known ?? this.runsOf(handler).findLast(({ end }) => end?.result === "ok")?.startedAt;
  }

  /**
   * Compares the members that a script has seen with the alive ones in `members`. Pass undefined to
   * skip the comparison while events are pending. Returns null if the script is not tracked.
   */
  seen(script: string, members: readonly Member[] | undefined): HandlerMemberView | null {
    const present = this.#present.get(this.nameOf(script));
    if (present === undefined) return null;
    if (members === undefined) return { present: present.size, gone: [], unknown: [] };
    const alive = new Set(members.filter((one) => one.status === "alive").map(({ name }) => name));
    return {
      present: present.size,
      gone: [...present].filter((name) => !alive.has(name)).slice(0, maxListedNodes),
      unknown: [...alive].filter((name) => !present.has(name)).slice(0, maxListedNodes),
    };
  }

  close(): void {
    this.#file?.close();
  }

  #watch(script: string): void {
    if (!this.#present.has(script)) this.#present.set(script, new Set());
  }

  /**
   * Inserts or updates a run. When the journal is full, evicts the oldest run of the script with
   * the most runs, so that a frequently run script does not displace the history of the others.
   */
  #put(record: RunRecord): void {
    this.#runs.set(record.id, record);
    if (this.#runs.size <= maxRuns) return;
    const ended = this.runs().filter(({ end }) => end !== undefined);
    const byScript = [...groupBy(ended, ({ script }) => script).values()];
    const [most] = byScript.sort((one, other) => other.length - one.length);
    if (most !== undefined) this.#runs.delete(most[0].id);
  }

  #putEnd(record: RunRecord, end: RunEnd): void {
    const { event, names, script } = record;
    this.#put({ ...record, names: names.slice(0, maxNames), end });
    const present = this.#present.get(script);
    if (present === undefined || end.result !== "ok") return;
    for (const name of names) {
      if (isLoss(event)) present.delete(name);
      else if (isPresence(event) && present.size < maxPresent) present.add(name);
    }
  }

  #replay(lines: readonly JournalLine[]): void {
    for (const line of lines) this.#replayLine(line);
    for (const record of this.runs()) {
      if (record.end === undefined) this.#put({ ...record, end: interruptedEnd });
    }
    const lastOf = new Map(this.runs().map((record) => [tallyKey(handlerOf(record)), record]));
    this.#unfinished = [...lastOf.values()]
      .filter(isUnfinished)
      .sort((one, other) => one.id - other.id);
  }

  #replayLine(line: JournalLine): void {
    if (line.kind === "head") {
      this.#nextId = Math.max(this.#nextId, line.nextId);
    } else if (line.kind === "begun") {
      this.#put(line.run);
      this.#nextId = Math.max(this.#nextId, line.run.id + 1);
    } else if (line.kind === "seen") {
      this.#present.set(line.script, new Set(line.present.slice(0, maxPresent)));
    } else {
      const record = this.#runs.get(line.id);
      if (record === undefined) return;
      if (line.end.result === "ok") this.#watch(record.script);
      this.#putEnd(record, line.end);
    }
  }
}

/**
 * Returns the map key for a handler. `script` must already be redacted with {@link
 * HandlerJournal.redactScript}.
 */
function tallyKey({ kind, script }: HandlerName): string {
  return `${kind} ${script}`;
}

function keptEnd(output: string): string {
  const text = Buffer.from(output);
  // Skip UTF-8 continuation bytes, so that the tail starts at a character boundary.
  let start = Math.max(0, text.length - maxRunOutputBytes);
  while (((text[start] ?? 0) & 0xc0) === 0x80) start += 1;
  return text.subarray(start).toString("utf8");
}

function isUnfinished({ again, cause, end }: RunRecord): boolean {
  if (cause === "rerun") return false;
  const result = end?.result;
  if (result === "interrupted" || result === "stopped") return true;
  return again && result !== "ok";
}
