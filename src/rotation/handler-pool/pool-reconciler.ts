import type { PoolRunResult } from "../../base/cluster/pool-handlers.ts";
import type { Instant, Millis } from "../../base/units.ts";
import type { DesiredState } from "../model/desired-state.ts";
import type { ProxyObservation, ProxyPlan } from "../model/live-state.ts";
import { planReload } from "../model/loaded-servers.ts";
import { ConnectionCloser } from "../reconciler/connection-closer.ts";
import { type Coroutine, Mutex } from "../reconciler/coroutine.ts";
import { ProxyObserver } from "../reconciler/proxy-observer.ts";
import type {
  BalancerContext,
  ReconcileRecorder,
  ReconcileResult,
} from "../reconciler/reconcile-run.ts";
import type { Reconciler, ReconcileTrigger } from "../reconciler/reconciler.ts";
import type { HandlerPoolProxy } from "./handler-pool-proxy.ts";

/** Maximum number of runs that are kept until a reconciliation reports them. */
const maxUnreportedRuns = 20;

interface EndedRun extends Pick<PoolRunResult, "summary" | "nodes" | "duration" | "isOk"> {
  readonly endedAt: Instant;
}

/** How soon after a failed run the proxy is observed again, to see whether it has reloaded. */
const reloadCheckDelay: Millis = 500;

/**
 * Reconciles the handler pool. It sets the handlers' target, reads what they have applied and ends
 * the drains. It never waits for a script: the handlers run and retry by themselves, and request
 * another reconciliation when they have made progress.
 */
export class PoolReconciler implements Reconciler {
  readonly observer: ProxyObserver;
  omittedServers = 0;
  readonly #ctx: BalancerContext;
  readonly #proxy: HandlerPoolProxy;
  readonly #closer: ConnectionCloser;
  readonly #mutex = new Mutex();
  #target: DesiredState | undefined;
  #unreportedRuns: readonly EndedRun[] = [];
  /** The latest failure. A change that replaces the failed one is no recovery until it is applied. */
  #failure: string | undefined;

  constructor(ctx: BalancerContext, proxy: HandlerPoolProxy) {
    this.#ctx = ctx;
    this.#proxy = proxy;
    this.observer = new ProxyObserver(ctx);
    this.#closer = new ConnectionCloser(ctx, this.observer.drainTracker);
  }

  get effectiveDesired(): DesiredState {
    return this.#ctx.desired;
  }

  get failedJoins(): readonly string[] | undefined {
    return this.#proxy.progress?.failedJoins;
  }

  get writtenVersion(): string | undefined {
    return this.#ctx.state.getApplied(this.#ctx.desired);
  }

  /** Connects the handlers, which may start to run at once. */
  attach(loop: ReconcileTrigger): void {
    this.#proxy.attach({
      isPaused: () => loop.isPaused,
      isDraining: (node) => this.#ctx.deadlines.isAwaited(this.#ctx.host.now(), node),
      onProgress: (run) => {
        this.#recordProgress(run);
        loop.requestReconcile();
      },
    });
  }

  clearFailures(): void {
    this.#proxy.retryNow();
  }

  /** The handlers' loops have stopped for the pause, and an unchanged target does not wake them. */
  onResume(): void {
    this.#proxy.retryNow();
  }

  onDrainRequest(): void {
    this.#proxy.onDrainRequest();
  }

  *reconcile(run: ReconcileRecorder): Coroutine<ReconcileResult> {
    const { counters, desired, state } = this.#ctx;
    counters.passes += 1;
    state.dispatch("start");
    this.#setTarget();
    // The observation that follows is at least as new as this.
    const { progress } = this.#proxy;
    const { recheckAfter, waits } = yield* this.#mutex.runExclusive(this.#advanceDrains());
    state.dispatch("finish");
    if (progress === undefined || desired.frozen) return { kind: "frozen" };
    const { error: reason, isApplied, retryAt } = progress;
    if (reason === undefined && !(isApplied && this.#proxy.progress?.isApplied)) {
      const waiting = { action: "run the handlers", reason: "the handlers to finish" };
      return {
        kind: "waiting",
        ...waiting,
        at: Number.POSITIVE_INFINITY,
        error: this.#failure,
        recheckAfter,
      };
    }
    const recheckFailureAfter =
      recheckAfter ?? (this.#unreportedRuns.length > 0 ? reloadCheckDelay : undefined);
    this.#failure = reason;
    // A failed run whose change has become unnecessary is not what has brought the pool in sync.
    const reported = this.#unreportedRuns.filter(({ isOk }) => isOk || reason !== undefined);
    run.recordHandlerRuns(reported);
    run.handlerDuration = computeBusyTime(this.#unreportedRuns);
    this.#unreportedRuns = [];
    if (reason !== undefined)
      return { kind: "failed", reason, retryAt, recheckAfter: recheckFailureAfter };
    if (run.hasChanges) counters.changes += 1;
    this.observer.drainTracker.confirm();
    state.confirm(run.version);
    return { kind: "confirmed", waits, recheckAfter };
  }

  /** Sets the target immediately. Returns the delay after which to recheck the drains, if any. */
  *evictDeadServers(): Coroutine<Millis | undefined> {
    this.#setTarget();
    return (yield* this.#mutex.runExclusive(this.#advanceDrains())).recheckAfter;
  }

  /** Only counts the old workers. What the scripts manage cannot be read back. */
  *detectDrift(): Coroutine<undefined> {
    yield* this.#observe();
    return undefined;
  }

  #recordProgress(run: PoolRunResult | undefined): void {
    const { counters, state } = this.#ctx;
    if (this.#proxy.progress?.isApplied === false) state.dispatch("diverge");
    if (run === undefined) return;
    // Released metrics and JSON fields count the runs as reloads.
    counters[run.isOk ? "reloads" : "reloadFailures"] += 1;
    if (!run.isOk) counters.failures += 1;
    const { duration, isOk, nodes, summary } = run;
    const ended = { summary, nodes, duration, isOk, endedAt: this.#ctx.host.now() };
    this.#unreportedRuns = [...this.#unreportedRuns, ended].slice(-maxUnreportedRuns);
  }

  #setTarget(): void {
    const { desired } = this.#ctx;
    if (desired.frozen || desired === this.#target) return;
    this.#target = desired;
    this.observer.drainTracker.recordWrite(desired);
    this.#proxy.setTarget(desired);
    const omitted = this.#proxy.countOmittedServers();
    if (omitted > 0 && this.omittedServers === 0) {
      this.#ctx.host.log.warn(
        { omitted },
        "SERF_POOL_SERVERS is truncated; use a state handler, which gets all servers on stdin",
      );
    }
    this.omittedServers = omitted;
  }

  *#observe(): Coroutine<ProxyObservation> {
    const observed = yield* this.observer.observe();
    // An observation without old workers has just cleared all warnings.
    for (const [node, warning] of this.#proxy.listWarnings())
      this.#ctx.deadlines.recordWarning(node, warning);
    return observed;
  }

  *#advanceDrains(): Coroutine<ProxyPlan> {
    const observed = yield* this.#observe();
    // The drains are not known to have ended, so they are checked again.
    if (observed.error !== undefined) return planReload(undefined, [], [observed.error]);
    this.#closer.track(this.#ctx.desired, observed);
    const draining = observed.servers.filter((it) => it.inUse > 0 || it.hasUncountedConnections);
    return yield* this.#closer.closeOverdue(planReload(undefined, draining));
  }
}

/** Returns for how long at least one script was running. `runs` must be in the order of their ends. */
function computeBusyTime(runs: readonly EndedRun[]): Millis {
  let total = 0;
  let countedFrom = Number.POSITIVE_INFINITY;
  for (const { duration, endedAt } of runs.toReversed()) {
    const startedAt = endedAt - duration;
    total += Math.max(0, Math.min(endedAt, countedFrom) - startedAt);
    countedFrom = Math.min(countedFrom, startedAt);
  }
  return total;
}
