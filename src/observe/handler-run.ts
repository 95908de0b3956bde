import * as json from "../base/json/json-schema.ts";
import type { Millis } from "../base/units.ts";

export type HandlerRun = json.Infer<typeof handlerRunSchema>;
export type HandlerRunResult = HandlerRun["result"];
export type HandlerStatus = json.Infer<typeof handlerStatusSchema>;
export type HandlerCounters = HandlerStatus["counts"];
export type RunDurationHistogram = HandlerStatus["times"];
export type HandlerMembershipDiff = json.Infer<typeof membershipDiff>;
export type HandlerRerunResult = json.Infer<typeof handlerRerunSchema>;

/** Number of trailing output bytes retained per handler run. Earlier output is dropped silently. */
export const maxRunOutputBytes = 2_048;

/** Upper bounds of the {@link RunDurationHistogram} buckets, in milliseconds. */
export const runDurationBucketBounds: readonly Millis[] = [
  10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 30_000, 60_000,
];

/**
 * Outcomes of a finished run: `ok` (exit status 0), `failed` (any other exit), `timed out` (exceeded
 * `handler_timeout`), `stopped` (the agent shut down) or `interrupted` (the agent crashed during
 * the run, and found it unfinished in the journal after restarting).
 */
export const finishedRunResults = ["ok", "failed", "timed out", "stopped", "interrupted"] as const;

export const runResultSchema = json.oneOf("running", ...finishedRunResults);

/**
 * Trigger of a handler run: an event or state change, a retry after a failure, a manual rerun, or
 * recovery after an agent restart.
 */
export const runCauseSchema = json.oneOf("event", "retry", "rerun", "recovery");

/** The configured command line. The description is for the HTTP API, which redacts it. */
const script = json.string.describe(
  "The executable, without its arguments. If several handlers use the same executable, their filters follow in parentheses.",
);

/** A run contains no payloads and none of the agent's keys or tokens. */
const handlerRunSchema = json.component("HandlerRun", "One run of a handler.", {
  /** Run ID, starting at 1. With a journal file, IDs continue across agent restarts. */
  id: json.integer,
  script,
  /** All event filters of the script, such as `member-join`, `*` or `state:role=web`. */
  filters: json.strings,
  /** The triggering event, such as `member-join`, `user:deploy`, `query:load` or `state`. */
  event: json.string,
  /** At most `maxMemberNamesPerEvent` names. */
  nodes: json.strings.describe("The members passed to the handler. Long lists are truncated."),
  count: json.integer.describe("Total number of members passed to the handler."),
  startedAt: json.dateTime,
  tookMillis: json.number.nullable.describe(
    "Duration of the run, or null if the run is in progress or was interrupted.",
  ),
  /** Attempt number for this event, starting at 1. */
  attempt: json.integer,
  cause: runCauseSchema,
  result: runResultSchema,
  /** One-line error such as `exit status 3` or `signal: killed`, or null if the run did not fail. */
  failure: json.string.nullable,
  /** Null if the process did not exit normally. */
  exitStatus: json.integer.nullable,
  /** Combined stdout and stderr, at most {@link maxRunOutputBytes}. */
  output: json.string.describe("The last part of the handler's output."),
});

/**
 * The difference between the actual membership and the membership implied by the events that a
 * handler has received. Each list has at most `maxMemberNamesPerEvent` names.
 */
const membershipDiff = json.object({
  /** Number of members for which the handler received a join and no later departure. */
  present: json.integer,
  /** Members that the handler considers present, but that are not alive and have no event queued. */
  gone: json.strings,
  /** Alive members for which the handler has received no join and has none queued. */
  unknown: json.strings,
});

/** A script with several filters appears once. */
const handlerStatusSchema = json.component("HandlerState", "The status of one handler.", {
  script,
  filters: json.strings,
  /** `state` handlers receive the member list; `event` handlers receive individual events. */
  kind: json.oneOf("event", "state"),
  /**
   * Whether failed runs are retried. Always true for state handlers; event handlers opt in with
   * `retry:`.
   */
  retries: json.boolean,
  running: handlerRunSchema.nullable,
  /**
   * Number of member changes, user events and queries in this handler's queue, which may be shared
   * with other handlers. At most 1 for state handlers.
   */
  waiting: json.integer,
  /** The next attempt and the end of the backoff, while the handler backs off after a failure. */
  resting: json.object({ attempt: json.integer, until: json.dateTime }).nullable,
  /** Counters since the agent started. */
  counts: json.object({
    runs: json.integer,
    /** Number of runs whose result was not `ok`. */
    failures: json.integer,
    timeouts: json.integer,
    /** Number of runs that retried a failed run. */
    retries: json.integer,
    /** Number of events dropped after exhausting their retries. */
    givenUp: json.integer,
  }),
  /**
   * Durations of the runs that finished since the agent started. The buckets are not cumulative.
   * There is one per entry of {@link runDurationBucketBounds}, plus a final overflow bucket.
   */
  times: json.object({ sumMillis: json.number, buckets: json.array(json.integer) }),
  lastRun: handlerRunSchema.nullable,
  retriedRun: handlerRunSchema.optional.describe(
    "The latest failed run whose retry has yet to succeed, if there is one. Runs for other events may have succeeded since.",
  ),
  lastSuccessAt: json.dateTime.nullable,
  /** Null unless the handler receives both joins and departures. */
  seen: membershipDiff.nullable,
});

export const handlerListSchema = json.component("Handlers", "The configured handlers.", {
  handlers: json.array(handlerStatusSchema),
  journal: json.string.nullable.describe(
    "Path of the handler journal. Null if runs are kept only in memory.",
  ),
});

export const handlerLogSchema = json.object({ runs: json.array(handlerRunSchema) });

/** Each list has at most `maxMemberNamesPerEvent` names. */
export const handlerRerunSchema = json.component("Rerun", "The result of a rerun.", {
  script,
  event: json.string,
  nodes: json.strings,
  count: json.integer,
  leftOut: json.strings.describe(
    "Members that were included in the original run but were omitted because the event no longer applies to them.",
  ),
  run: handlerRunSchema.nullable.describe(
    "The completed run, or null if it did not finish within `waitMillis`.",
  ),
});
