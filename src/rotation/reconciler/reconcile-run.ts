import type { PoolRunResult } from "../../base/cluster/pool-handlers.ts";
import type { Instant, Millis } from "../../base/units.ts";
import type { BalancerConfig } from "../config/config.ts";
import type { LoadBalancerDeps } from "../host.ts";
import type { DesiredState } from "../model/desired-state.ts";
import type { ProxyPlan, RuntimeStep } from "../model/live-state.ts";
import type { StateStore } from "../model/state-store.ts";
import type { BalancerCounters, ReconcileSummary } from "../report/status.ts";
import type { BalancerTask, TaskExecutor } from "./coroutine.ts";
import type { DrainDeadlines } from "./drain-deadlines.ts";
import type { ReconcilerState } from "./reconciler-state.ts";
import type { ReloadDelay, ReloadThrottle } from "./reload-throttle.ts";

/** The cause of a reconciliation that starts because the sync interval has passed. */
export const periodicCause = "periodic sync";

/** The cause of a decision or a reconciliation that a command has requested. */
export const operatorCause = "operator command";

/** State and dependencies that the reconciliation components of one balancer share. */
export interface BalancerContext {
  readonly config: BalancerConfig;
  readonly state: ReconcilerState;
  readonly deadlines: DrainDeadlines;
  readonly throttle: ReloadThrottle;
  readonly counters: BalancerCounters;
  readonly host: Pick<LoadBalancerDeps, "log" | "onReconciled" | "now" | "wallClock">;
  readonly stateStore: StateStore;
  /** Runs a task. A component that runs in a coroutine yields its tasks instead. */
  readonly execute: TaskExecutor;
  /** The latest desired state. Every decision replaces it, even during a reconciliation. */
  desired: DesiredState;
}

interface PostponedReload extends ReloadDelay {
  /** The error of the previous attempt, if it failed. */
  readonly error: string | undefined;
  /** Delay after which to recheck the drains, which continue while the file cannot be loaded. */
  readonly recheckAfter?: Millis | undefined;
}

/** The outcome of one reconciliation. */
export type ReconcileResult =
  /** The warm-up has not finished, so nothing was changed. */
  | { readonly kind: "frozen" }
  /**
   * The proxy is in sync. {@link waits} lists the operations, such as drains, that are still in
   * progress.
   */
  | ({ readonly kind: "confirmed" } & Pick<
      ProxyPlan,
      "waits" | "awaitsOnlyPostponedCloses" | "recheckAfter"
    >)
  /** A reload is required but throttled, or a reload or a handler is in progress. */
  | ({ readonly kind: "waiting"; readonly action: string } & PostponedReload)
  /** The balancer is in dry-run mode. `action` lists the changes that would be made. */
  | { readonly kind: "dry run"; readonly action: readonly string[] }
  | {
      readonly kind: "failed";
      readonly reason: string;
      readonly recheckAfter: Millis | undefined;
      /** Set if the retry does not depend on the next reconciliation. */
      readonly retryAt?: Instant | undefined;
    };

/** Returns the error that keeps the proxy from serving the desired state, or null if none does. */
export function getResultError(result: ReconcileResult | undefined): string | null {
  if (result?.kind === "failed") return result.reason;
  return result?.kind === "waiting" ? (result.error ?? null) : null;
}

type HandlerRunSummary = Pick<PoolRunResult, "isOk" | "nodes" | "summary">;

const maxSummaryLines = 20;

/** Records the actions of one reconciliation for the status, the log and the audit log. */
export class ReconcileRecorder {
  readonly cause: string;
  /** The version of the desired state that the run applies. */
  readonly version: string;
  /** Descriptions of the actions taken, at most {@link maxSummaryLines}. */
  readonly summary: string[] = [];
  /** Time spent per task type, in milliseconds. */
  readonly durations: Partial<Record<BalancerTask["do"], Millis>> = {};
  wrote = false;
  /** The most disruptive method that was used to update the proxy. */
  updateMethod: ReconcileSummary["way"] = "none";
  rollback: string | undefined;
  /** Time spent in the handler pool's scripts, which run before the reconciliation that reports them. */
  handlerDuration: Millis = 0;
  handlerRuns: readonly HandlerRunSummary[] = [];

  constructor(cause: string, version: string) {
    this.cause = cause;
    this.version = version;
  }

  /** Whether the run changed the file or the proxy. */
  get hasChanges(): boolean {
    return this.wrote || this.updateMethod !== "none" || this.rollback !== undefined;
  }

  recordWrite(file: string): void {
    this.wrote = true;
    this.#addSummary(`wrote ${file}`);
  }

  recordSteps(steps: readonly RuntimeStep[]): void {
    if (steps.length > 0 && this.updateMethod === "none") this.updateMethod = "runtime";
    for (const { description } of steps) this.#addSummary(description);
  }

  recordReload(reason: string): void {
    this.updateMethod = "reload";
    this.#addSummary(`reload: ${reason}`);
  }

  recordHandlerRuns(runs: readonly HandlerRunSummary[]): void {
    this.handlerRuns = runs;
    if (runs.length > 0) this.updateMethod = "reload";
    for (const { summary } of runs) this.#addSummary(summary);
  }

  recordDuration(task: BalancerTask["do"], duration: Millis): void {
    this.durations[task] = roundMillis((this.durations[task] ?? 0) + duration);
  }

  #addSummary(line: string): void {
    if (this.summary.length < maxSummaryLines) this.summary.push(line);
  }
}

/** Rounds a duration to a tenth of a millisecond. */
export function roundMillis(duration: Millis): Millis {
  return Math.round(duration * 10) / 10;
}
