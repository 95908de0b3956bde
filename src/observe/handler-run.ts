import type { Millis } from "../base/units.js";

/** Number of trailing output bytes retained per handler run. Earlier output is dropped silently. */
export const maxRunOutputBytes = 2_048;

/**
 * Outcome of a handler run: `ok` (exit status 0), `failed` (any other exit), `timed out` (exceeded
 * `handler_timeout`), `stopped` (the agent shut down) or `interrupted` (the agent crashed during
 * the run, and found it unfinished in the journal after restarting).
 */
export type HandlerRunResult =
  | "running"
  | "ok"
  | "failed"
  | "timed out"
  | "stopped"
  | "interrupted";

/**
 * Trigger of a handler run: an event or state change, a retry after a failure, a manual rerun, or
 * recovery after an agent restart.
 */
export type HandlerRunTrigger = "event" | "retry" | "rerun" | "recovery";

/**
 * The record of one handler run. It contains no payloads and none of the agent's keys or tokens.
 */
export interface HandlerRun {
  /** Run ID, starting at 1. With a journal file, IDs continue across agent restarts. */
  readonly id: number;
  /** The configured command line. */
  readonly script: string;
  /**
   * All event filters configured for the script, such as `member-join`, `user:deploy`, `*` or
   * `state:role=web`.
   */
  readonly filters: readonly string[];
  /** The triggering event, such as `member-join`, `user:deploy`, `query:load` or `state`. */
  readonly event: string;
  /** Names of the members passed to the handler, truncated to the first `maxMemberNamesPerEvent`. */
  readonly nodes: readonly string[];
  /** Total number of members passed to the handler. */
  readonly count: number;
  /** Start time, as ISO 8601 in UTC. */
  readonly startedAt: string;
  /** Duration of the run, or null if it is still running or was interrupted. */
  readonly tookMillis: Millis | null;
  /** Attempt number for this event, starting at 1. */
  readonly attempt: number;
  readonly cause: HandlerRunTrigger;
  readonly result: HandlerRunResult;
  /**
   * One-line error such as `exit status 3` or `signal: killed`, or null if the run did not fail.
   */
  readonly failure: string | null;
  /** Exit status, or null if the process did not exit normally. */
  readonly exitStatus: number | null;
  /** Combined stdout and stderr, truncated to the last {@link maxRunOutputBytes}. */
  readonly output: string;
}

/** The status of one configured handler script. A script with several filters appears once. */
export interface HandlerStatus {
  readonly script: string;
  readonly filters: readonly string[];
  /** `state` handlers receive the member list; `event` handlers receive individual events. */
  readonly kind: "event" | "state";
  /**
   * Whether failed runs are retried. Always true for state handlers; event handlers opt in with
   * `retry:`.
   */
  readonly retries: boolean;
  /** The run in progress, if any. */
  readonly running: HandlerRun | null;
  /**
   * Number of member changes, user events and queries in this handler's queue, which may be shared
   * with other handlers. At most 1 for state handlers.
   */
  readonly waiting: number;
  /** Set while the handler is backing off after a failure. */
  readonly resting: {
    /** Attempt number of the next run. */
    readonly attempt: number;
    /** End of the backoff, as ISO 8601 in UTC. */
    readonly until: string;
  } | null;
  readonly counts: HandlerCounters;
  /** Durations of the runs that finished since the agent started. */
  readonly times: RunDurationHistogram;
  readonly lastRun: HandlerRun | null;
  /** Time of the last successful run, as ISO 8601 in UTC, or null if none is recorded. */
  readonly lastSuccessAt: string | null;
  /** The handler's view of the membership, or null unless it receives both joins and departures. */
  readonly seen: HandlerMembershipDiff | null;
}

/** Handler counters since the agent started. */
export interface HandlerCounters {
  readonly runs: number;
  /** Number of runs whose result was not `ok`. */
  readonly failures: number;
  readonly timeouts: number;
  /** Number of runs that retried a failed run. */
  readonly retries: number;
  /** Number of events dropped after exhausting their retries. */
  readonly givenUp: number;
}

/** A histogram of handler run durations. */
export interface RunDurationHistogram {
  readonly sumMillis: Millis;
  /**
   * Non-cumulative counts, one per entry of {@link runDurationBucketBounds}, plus a final overflow
   * bucket.
   */
  readonly buckets: readonly number[];
}

/** Upper bounds of the {@link RunDurationHistogram} buckets, in milliseconds. */
export const runDurationBucketBounds: readonly Millis[] = [
  10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 30_000, 60_000,
];

/**
 * The difference between the actual membership and the membership implied by the events that a
 * handler has received.
 */
export interface HandlerMembershipDiff {
  /** Number of members for which the handler received a join and no later departure. */
  readonly present: number;
  /**
   * Members that the handler considers present, but that are not alive and have no departure event
   * queued. At most `maxMemberNamesPerEvent`.
   */
  readonly gone: readonly string[];
  /**
   * Alive members for which the handler has received no join and has none queued. At most
   * `maxMemberNamesPerEvent`.
   */
  readonly unknown: readonly string[];
}

/** The result of rerunning a handler. */
export interface HandlerRerunResult {
  readonly script: string;
  readonly event: string;
  /** Members passed to the script. At most `maxMemberNamesPerEvent`. */
  readonly nodes: readonly string[];
  readonly count: number;
  /**
   * Members of the original run that were omitted because the event no longer applies to them. At
   * most `maxMemberNamesPerEvent`.
   */
  readonly leftOut: readonly string[];
  /** The finished run, or null if it did not finish within the requested wait time. */
  readonly run: HandlerRun | null;
}
