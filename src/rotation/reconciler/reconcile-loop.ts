import { getServerKey } from "../../base/cluster/pool-handlers.ts";
import { diffByIdentity, indexBy } from "../../base/collections.ts";
import type { Instant, Millis } from "../../base/units.ts";
import type { LbConfig } from "../config/config.ts";
import type { DrainRequest, LoadBalancerDeps } from "../host.ts";
import {
  type DesiredState,
  hasStricterAdminState,
  listPoolServers,
} from "../model/desired-state.ts";
import type { AuditLog } from "../report/audit-log.ts";
import type { NextBalancerAction } from "../report/status.ts";
import { type Coroutine, diskWriteTasks, startCoroutine, type TaskExecutor } from "./coroutine.ts";
import {
  type BalancerContext,
  getResultError,
  periodicCause,
  ReconcileRecorder,
  type ReconcileResult,
  roundMillis,
} from "./reconcile-run.ts";
import type { Reconciler } from "./reconciler.ts";
import { noDeadline, type Scheduler } from "./scheduler.ts";

/** Lower bound on the recheck delay that a driver can request. */
const minRecheckDelay: Millis = 20;

/** Recheck delay for pending operations if the driver requests none. */
const defaultRecheckDelay: Millis = 500;

/** Time after which runtime updates no longer wait for a write to the disk. */
const diskStallThreshold: Millis = 500;

/** State store key that is true while the operator has paused the balancer. */
const pausedKey = "paused";

/** Dependencies that all balancers in a process share. */
export interface SharedBalancerDeps {
  readonly config: LbConfig;
  readonly host: Pick<
    LoadBalancerDeps,
    "getRoundTripTime" | "after" | "log" | "onReconciled" | "now" | "wallClock"
  >;
  /** In "read-only" mode, the loop changes nothing and starts no jobs by itself. */
  readonly mode: "manage" | "read-only";
  readonly audit: Pick<AuditLog, "add">;
  /** Called when the balancer's status changes. */
  readonly onStatusChange: () => void;
}

/**
 * The kinds of job: reconciliation ("reconcile"), dead server eviction ("evict") and drift check
 * ("drift-check"). Jobs of different kinds may overlap, but two of the same kind never do.
 */
type JobKind = "reconcile" | "evict" | "drift-check";

type NextAction = Omit<NextBalancerAction, "at"> & { readonly at?: Instant | undefined };

/** Called after each reconciliation. */
type RunListener = (run: ReconcileRecorder, result: ReconcileResult, duration: Millis) => void;

/**
 * Schedules a balancer's reconciliations, the evictions that run alongside them, and the drift
 * checks between them.
 */
export class ReconcileLoop {
  readonly reconciler: Reconciler;
  readonly running = new Set<JobKind>();
  /** The result of the last reconciliation. */
  result: ReconcileResult | undefined;
  readonly #ctx: BalancerContext;
  readonly #shared: SharedBalancerDeps;
  readonly #scheduler: Scheduler;
  readonly #onRunEnd: RunListener;
  /** The cause to record for the next reconciliation. */
  #cause = "start";
  #isEvictionPending = false;
  /** When to recheck pending operations, such as drains. */
  #recheckAt = noDeadline;
  /** When to check for drift. */
  #driftCheckAt: Instant;
  /** When to run the next periodic reconciliation. */
  #resyncAt: Instant;

  constructor(
    ctx: BalancerContext,
    reconciler: Reconciler,
    shared: SharedBalancerDeps,
    scheduler: Scheduler,
    onRunEnd: RunListener,
  ) {
    const { host, mode } = shared;
    this.#ctx = ctx;
    this.#shared = shared;
    this.#scheduler = scheduler;
    this.#onRunEnd = onRunEnd;
    this.reconciler = reconciler;
    this.#driftCheckAt = mode === "read-only" ? noDeadline : host.now();
    if (mode === "manage" && this.isPaused)
      host.log.warn(
        { balancer: ctx.config.name },
        'balancer is paused until "gossipd lb resume" is run',
      );
    this.#resyncAt = this.#driftCheckAt;
    scheduler.add({ due: (now) => this.#nextDueAt(now), run: (now) => this.#runDueJob(now) });
  }

  /** Whether the loop is paused. A pause that an operator requested persists across restarts. */
  get isPaused(): boolean {
    return this.#shared.mode === "read-only" || this.#ctx.stateStore.read(pausedKey) === true;
  }

  setPaused(isPaused: boolean): void {
    this.#ctx.stateStore.write(pausedKey, isPaused);
    if (isPaused) this.#scheduler.reschedule();
    else this.requestReconcile("resumed");
    this.#shared.onStatusChange();
  }

  /**
   * Applies a policy decision. Servers that lose traffic are evicted immediately, without waiting
   * for the reconciliation.
   */
  setDesired(now: Instant, desired: DesiredState, cause: string): void {
    const before = this.#ctx.desired;
    this.#ctx.desired = desired;
    this.#ctx.deadlines.forgetReadmitted(before, desired);
    if (getReconcileKey(before) === getReconcileKey(desired)) return;
    this.#ctx.state.dispatch("change");
    const { servers, hasRemovals } = diffServers(before, desired);
    this.#ctx.throttle.recordChange(now, servers);
    this.#cause = cause;
    if (hasRemovals && !desired.frozen) this.#evictDeadServers();
  }

  /** Requests a reconciliation, subject to the throttle's debounce. */
  requestReconcile(cause = this.#cause): void {
    this.#cause = cause;
    this.#ctx.throttle.recordChange(this.#shared.host.now(), 0);
    this.#scheduler.reschedule();
  }

  /** Sets the deadline of a node's drain, and reconsiders a reload that is being delayed. */
  setDrainDeadline(request: DrainRequest): void {
    const now = this.#shared.host.now();
    this.#ctx.deadlines.request(now, request);
    if (this.result?.kind === "waiting") this.#recheckAt = now;
    this.#scheduler.reschedule();
  }

  /** Starts a reconciliation unless one is already running. */
  reconcile(cause = this.#cause): void {
    if (this.running.has("reconcile")) return;
    const { config, host } = this.#shared;
    const run = new ReconcileRecorder(cause, this.#ctx.desired.version);
    const startedAt = host.now();
    this.#ctx.throttle.onRunStart();
    // Schedule a recheck now, so that drains keep progressing even if config validation is slow.
    this.#recheckAt = startedAt + defaultRecheckDelay;
    const execute: TaskExecutor = (task, done) => {
      const start = host.now();
      const endWatch = diskWriteTasks.has(task.do) ? this.#watchForStall() : undefined;
      this.#ctx.execute(task, (outcome) => {
        endWatch?.();
        run.recordDuration(task.do, host.now() - start);
        done(outcome);
      });
    };
    const finish = (result: ReconcileResult): void => {
      const now = host.now();
      const hasFailed = result.kind === "failed";
      const isRemovalPending = hasFailed && this.reconciler.fileManager?.isRemovalPending === true;
      this.#ctx.throttle.onRunEnd(now, !hasFailed, isRemovalPending);
      this.#resyncAt = now + config.interval;
      this.#driftCheckAt = now + config.watchInterval;
      this.#recheckAt = this.#nextRecheck(result);
      this.result = result;
      this.#onRunEnd(run, result, roundMillis(now - startedAt + run.handlerDuration));
    };
    this.#start("reconcile", this.reconciler.reconcile(run), finish, execute);
  }

  describeNextAction(now: Instant): NextAction {
    const { result } = this;
    const nextRunAt = this.#ctx.throttle.nextRunAt(now);
    if (this.isPaused) return { what: "none while paused", waitsFor: "gossipd lb resume" };
    if (this.running.has("reconcile")) {
      const waitsFor = this.#ctx.state.isIn("stalled") ? "the disk" : "the proxy";
      return { what: "finish the current sync", waitsFor };
    }
    if (result?.kind === "waiting")
      return { what: result.action, waitsFor: result.reason, at: result.at };
    if (result?.kind === "failed")
      return { what: "retry", waitsFor: "the retry backoff", at: result.retryAt ?? nextRunAt };
    if (nextRunAt !== undefined)
      return { what: "sync", waitsFor: "changes to settle", at: nextRunAt };
    if (result?.kind === "dry run" && result.action.length > 0) {
      const what = `would apply: ${result.action.slice(0, 5).join("; ")}`;
      return { what, waitsFor: "dry_run to be disabled" };
    }
    if (result?.kind === "confirmed" && result.waits.length > 0)
      return {
        what: "recheck",
        waitsFor: result.waits.slice(0, 3).join("; "),
        at: this.#recheckAt,
      };
    return { what: "periodic sync", waitsFor: "the sync interval", at: this.#resyncAt };
  }

  /** Returns when unfinished work continues, as opposed to the periodic checks. */
  nextWorkAt(now: Instant): Instant {
    if (this.running.has("reconcile")) return now;
    return Math.min(
      this.#ctx.throttle.nextRunAt(now) ?? noDeadline,
      this.#recheckAt,
      this.#trialAt,
    );
  }

  /** Lets evictions take over if a write stalls. Returns the function to call when it has ended. */
  #watchForStall(): () => void {
    const cancel = this.#shared.host.after(diskStallThreshold, () => {
      this.#ctx.state.dispatch("stall");
      this.#evictDeadServers();
      this.#shared.onStatusChange();
    });
    return () => {
      cancel();
      this.#ctx.state.dispatch("resume");
    };
  }

  #nextDueAt(now: Instant): Instant {
    if (this.running.has("reconcile")) return this.#recheckAt;
    if (this.isPaused) return this.#driftCheckAt;
    return Math.min(this.nextWorkAt(now), this.#resyncAt, this.#driftCheckAt);
  }

  /** When to try a change that was left out. Any other result than "confirmed" has its own timer. */
  get #trialAt(): Instant {
    if (this.result?.kind !== "confirmed") return noDeadline;
    return this.reconciler.fileManager?.nextTrialAt ?? noDeadline;
  }

  /** Starts the most urgent job that is due. */
  #runDueJob(now: Instant): void {
    const isDue = (at = noDeadline): boolean => !this.isPaused && at <= now;
    const last = this.result?.kind;
    if (this.running.has("reconcile")) {
      this.#recheckAt = now + defaultRecheckDelay;
      // These phases are slow, and the reconciliation makes no runtime updates during them.
      if (this.#ctx.state.isIn("validating", "reloading", "stalled")) this.#evictDeadServers();
    } else if (isDue(this.#ctx.throttle.nextRunAt(now))) this.reconcile();
    else if (isDue(this.#recheckAt) && last === "failed") {
      // Advance pending drains directly, so that they do not wait for the backoff of a failed
      // reconciliation.
      this.#recheckAt = noDeadline;
      this.#evictDeadServers();
    } else if (isDue(this.#recheckAt)) {
      this.reconcile(last === "waiting" ? this.#cause : "recheck of pending changes");
    } else if (isDue(this.#trialAt)) this.reconcile("retry of rejected changes");
    else if (isDue(this.#resyncAt)) {
      this.reconcile(this.#ctx.desired.version === "" ? "start" : periodicCause);
    } else this.#checkDrift(now);
  }

  /**
   * Starts taking dead servers out of rotation. Calls that arrive while this is running are
   * coalesced into a single rerun.
   */
  #evictDeadServers(): void {
    if (this.isPaused || this.#scheduler.isStopped) return;
    this.#isEvictionPending = this.running.has("evict");
    if (this.#isEvictionPending) return;
    this.#start("evict", this.reconciler.evictDeadServers(), (delay) => {
      // Evictions advance the drains while a reconciliation is running or has failed.
      const isRunning = this.running.has("reconcile");
      const setsRecheck = isRunning ? delay !== undefined : this.result?.kind === "failed";
      if (this.#isEvictionPending) this.#evictDeadServers();
      else if (setsRecheck) this.#recheckAt = this.#toRecheckTime(delay);
    });
  }

  /** Checks for drift and requests a reconciliation if there is any. */
  #checkDrift(now: Instant): void {
    this.#driftCheckAt = now + this.#shared.config.watchInterval;
    if (this.running.has("drift-check")) return;
    const { fileManager, observer } = this.reconciler;
    const textBefore = fileManager?.fileText;
    const before = observer.observed;
    this.#start("drift-check", this.reconciler.detectDrift(), (drift) => {
      const { observed } = observer;
      const hasRecovered = before?.error !== undefined && observed?.error === undefined;
      const isReloaded = observed?.error === undefined && observed?.process !== before?.process;
      const isEdited = fileManager?.fileText !== textBefore;
      if (hasRecovered) this.requestReconcile("proxy reachable again");
      else if (getResultError(this.result) === null) {
        if (drift !== undefined) this.requestReconcile(`drift: ${drift}`);
      } else if ((isReloaded || isEdited) && !this.running.has("reconcile")) {
        // The file was changed or the proxy was reloaded externally, which may have fixed the
        // failure.
        this.reconciler.clearFailures();
        this.requestReconcile("external change after a failure");
      }
      if (drift !== undefined || observed !== before) this.#shared.onStatusChange();
    });
  }

  #start<T>(
    job: JobKind,
    coroutine: Coroutine<T>,
    onDone: (result: T) => void,
    execute = this.#ctx.execute,
  ): void {
    this.running.add(job);
    startCoroutine(coroutine, execute, (result) => {
      this.running.delete(job);
      onDone(result);
      this.#scheduler.reschedule();
    });
  }

  #toRecheckTime(delay: Millis = Number.POSITIVE_INFINITY): Instant {
    return this.#shared.host.now() + Math.max(minRecheckDelay, delay);
  }

  #nextRecheck(result: ReconcileResult): Instant {
    if (result.kind === "frozen" || result.kind === "dry run") return noDeadline;
    if (result.kind === "confirmed" && result.waits.length > 0)
      return this.#toRecheckTime(result.recheckAfter ?? defaultRecheckDelay);
    const recheckAt = this.#toRecheckTime(result.recheckAfter);
    return result.kind === "waiting" ? Math.min(result.at, recheckAt) : recheckAt;
  }
}

/**
 * Returns a key that is equal for two desired states if switching between them requires no work.
 */
function getReconcileKey({ frozen, pools, version }: DesiredState): string {
  return [version, frozen, ...pools.map(({ isUnverified }) => isUnverified)].join();
}

/**
 * Counts the servers that differ between two desired states, and reports whether any was removed or
 * moved to a more restrictive admin state.
 */
function diffServers(before: DesiredState, after: DesiredState) {
  let servers = 0;
  let hasRemovals = false;
  for (const pool of after.pools) {
    const replaced = diffByIdentity(listPoolServers(before, pool.name), pool.servers);
    const old = indexBy(replaced.removed, getServerKey);
    let removed = old.size;
    for (const server of replaced.added) {
      const previous = old.get(getServerKey(server));
      if (previous !== undefined) removed -= 1;
      if (previous?.weight !== server.weight || previous.admission !== server.admission)
        servers += 1;
      if (previous !== undefined && hasStricterAdminState(server, previous)) hasRemovals = true;
    }
    servers += removed;
    if (removed > 0) hasRemovals = true;
  }
  return { servers, hasRemovals };
}
