import type { Instant, Millis } from "../../base/units.ts";
import type { ReconcilePreview } from "../host.ts";
import type { DesiredState } from "../model/desired-state.ts";
import type { FileRouting } from "../model/live-state.ts";
import type { Coroutine } from "./coroutine.ts";
import type { ProxyObserver } from "./proxy-observer.ts";
import type { ReconcileRecorder, ReconcileResult } from "./reconcile-run.ts";

/** The part of the reconcile loop that a reconciler may use. */
export interface ReconcileTrigger {
  readonly isPaused: boolean;
  requestReconcile(): void;
}

/**
 * Brings one proxy to the desired state. `FileReconciler` writes the proxy's file and updates the
 * proxy itself. `PoolReconciler` leaves both to event handlers.
 */
export interface Reconciler {
  readonly observer: ProxyObserver;
  /** The desired state combined with the file's static servers, without the rejected changes. */
  readonly effectiveDesired: DesiredState;
  /** The version of the desired state that the proxy's file contains, if it is known. */
  readonly writtenVersion: string | undefined;
  /** Absent if the balancer does not write the proxy's file. */
  readonly fileManager?: FileManager;
  /** Number of servers in rotation that do not fit in `SERF_POOL_SERVERS`. */
  readonly omittedServers?: number;
  /** The members that the scripts have failed to add, if those are the only failures. */
  readonly failedJoins?: readonly string[] | undefined;

  /** Called once, before the first reconciliation. */
  attach?(loop: ReconcileTrigger): void;
  /** Called when the operator has resumed the balancer. */
  onResume?(): void;
  /** Called when the deadline of a drain has been set. */
  onDrainRequest?(): void;
  /** Clears cached failures and their backoff, because their cause may have been fixed. */
  clearFailures(): void;

  /** Runs one reconciliation. Never throws. */
  reconcile(run: ReconcileRecorder): Coroutine<ReconcileResult>;
  /**
   * Takes dead servers out of rotation, even during a reconciliation. Returns the delay after which
   * to recheck the drains, if any.
   */
  evictDeadServers(): Coroutine<Millis | undefined>;
  /** Returns a one-line description of any drift, or undefined if there is none. Never throws. */
  detectDrift(): Coroutine<string | undefined>;
}

/** What only a reconciler that writes the proxy's file can do. */
export interface FileManager {
  /** The contents of the proxy's file, if they are known. */
  readonly fileText: string | undefined;
  /** Whether a failed reconciliation must be retried early to take a server out of rotation. */
  readonly isRemovalPending: boolean;
  /** Whether the search for a change that the proxy rejects is in progress. */
  readonly isIsolatingChange: boolean;
  /** When to try a change that was left out. Infinite if there is none. */
  readonly nextTrialAt: Instant;

  /** Removes the static servers of one pool or of all pools. Returns a message for each pool. */
  acceptStaticRemovals(pool: string | undefined): readonly string[];
  /** Whether the balancer's health checks can reach the servers of a pool. */
  canCheck(pool: string): boolean;
  /** Returns the servers of the file that may be those of members, and may be in rotation. */
  readServedRouting(): FileRouting;
  /** Returns what a reconciliation would do now. */
  preview(): Coroutine<ReconcilePreview>;
}
