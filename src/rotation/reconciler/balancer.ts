import { getMemberServiceState } from "../../base/cluster/member.ts";
import { asOperatorErrorOrRethrow, InvariantError } from "../../base/errors.ts";
import { isObject } from "../../base/json/json-object.ts";
import type { Instant, Millis } from "../../base/units.ts";
import type { BalancerConfig } from "../config/config.ts";
import type { BalancerCommand, LbResponse, ReconcilePreview } from "../host.ts";
import { getBalancerTraits } from "../model/balancer-traits.ts";
import type { DesiredServer, DesiredState } from "../model/desired-state.ts";
import type { MembershipView } from "../model/membership-view.ts";
import { BalancerPolicy } from "../policy/policy.ts";
import type { WarmUpConfig } from "../policy/warm-up.ts";
import {
  type BalancerStatus,
  createBalancerCounters,
  type DrainResponse,
} from "../report/status.ts";
import { findRefusingServers } from "./connection-check.ts";
import { type Coroutine, startCoroutine } from "./coroutine.ts";
import { DrainDeadlines } from "./drain-deadlines.ts";
import { HealthChecker } from "./health-checker.ts";
import { ReconcileLoop, type SharedBalancerDeps } from "./reconcile-loop.ts";
import { type BalancerContext, operatorCause } from "./reconcile-run.ts";
import type { Reconciler } from "./reconciler.ts";
import { ReconcilerState } from "./reconciler-state.ts";
import { ReloadThrottle } from "./reload-throttle.ts";
import { BalancerReporter } from "./reporting/balancer-reporter.ts";
import { noDeadline, Scheduler } from "./scheduler.ts";

/**
 * Minimum interval between policy decisions. View updates that arrive within it are coalesced into
 * one decision.
 */
const minDecisionInterval: Millis = 5;

/**
 * The cooldown after a decision is this multiple of its duration, so that very large pools do not
 * starve the event loop.
 */
const decisionCooldownFactor = 4;

/**
 * Minimum interval between saves of the policy state. A change is saved at most this long after it
 * occurs.
 */
const saveInterval: Millis = 250;

/** Minimum interval between saves of an unchanged policy state, which make up for a failed write. */
const resaveInterval: Millis = 5_000;

/** Maximum time that a preview waits for health check results. */
const previewTimeout: Millis = 2_000;

/** The desired state before the first decision. */
const initialDesiredState: DesiredState = {
  pools: [],
  version: "",
  refused: [],
  holds: [],
  frozen: true,
};

/** The resources that belong to a single balancer. */
export interface BalancerResources extends Pick<BalancerContext, "stateStore" | "execute"> {
  readonly createReconciler: (ctx: BalancerContext) => Reconciler;
}

/**
 * The controller for one proxy. It computes the desired state and passes each decision to its
 * {@link ReconcileLoop}.
 *
 * The class does no I/O. Its inputs are cluster views, operator commands, time and task results.
 * Its outputs are tasks and its next wake-up time.
 */
export class Balancer {
  readonly config: BalancerConfig;
  readonly #shared: SharedBalancerDeps;
  readonly #ctx: BalancerContext;
  readonly #scheduler: Scheduler;
  readonly #healthChecker: HealthChecker;
  readonly #reconciler: Reconciler;
  readonly #loop: ReconcileLoop;
  readonly #reporter: BalancerReporter;
  #policy: BalancerPolicy;
  #view: MembershipView | undefined;
  #decideAt = noDeadline;
  /** Earliest time of the next decision. Operator commands bypass it. */
  #cooldownUntil: Instant = Number.NEGATIVE_INFINITY;
  /** The cause of a decision that is waiting for the cooldown to end, or undefined if none is. */
  #deferredCause: string | undefined;
  #saveAt = noDeadline;
  #savedAt: Instant = Number.NEGATIVE_INFINITY;
  #hasUnsavedDecision = false;

  constructor(config: BalancerConfig, shared: SharedBalancerDeps, resources: BalancerResources) {
    this.config = config;
    this.#shared = shared;
    const { createReconciler, execute, stateStore } = resources;
    const { host } = shared;
    this.#ctx = {
      execute,
      stateStore,
      config,
      host,
      state: new ReconcilerState(),
      throttle: new ReloadThrottle(config.governor, config.name),
      deadlines: new DrainDeadlines(),
      counters: createBalancerCounters(),
      desired: initialDesiredState,
    };
    this.#policy = this.#restorePolicy(shared.config);
    this.#scheduler = new Scheduler(host);
    this.#scheduler.add({ due: () => this.#decideAt, run: () => this.#onDecisionTimer() });
    this.#scheduler.add({ due: () => this.#saveAt, run: () => this.#savePolicyState() });
    this.#reconciler = createReconciler(this.#ctx);
    this.#loop = new ReconcileLoop(
      this.#ctx,
      this.#reconciler,
      { ...shared, onStatusChange: () => this.#onStatusChange() },
      this.#scheduler,
      (run, result, duration) => {
        this.#reporter.recordRun(run, result, duration);
        if (this.#hasUnsavedDecision || host.now() >= this.#savedAt + resaveInterval)
          this.#savePolicyState();
        this.#onStatusChange();
      },
    );
    this.#reporter = new BalancerReporter(this.#ctx, this.#loop, shared.audit);
    if (shared.mode === "manage") this.#scheduler.add(this.#reporter.serviceLog);
    this.#healthChecker = new HealthChecker({
      now: () => host.now(),
      timers: this.#scheduler,
      execute,
      getRoundTripTime: host.getRoundTripTime,
      canCheck: (pool) => this.#reconciler.fileManager?.canCheck(pool) ?? true,
      onChange: () => this.#decideSoon("health check changed"),
    });
    this.#reconciler.attach?.(this.#loop);
    this.#scheduler.reschedule();
  }

  /** Sets a new cluster view. `stagger` delays reloads so that other balancers go first. */
  update(view: MembershipView, stagger: Millis): void {
    this.#view = view;
    this.#ctx.throttle.stagger = stagger;
    this.#decideSoon("membership changed");
  }

  execute(command: BalancerCommand): LbResponse {
    const { name } = this.config;
    switch (command.kind) {
      case "pause":
      case "resume": {
        const isPaused = command.kind === "pause";
        this.#reporter.recordPause(isPaused);
        this.#loop.setPaused(isPaused);
        if (!isPaused) this.#reconciler.onResume?.();
        const state = isPaused
          ? "paused; no changes will be applied until it is resumed"
          : "resumed";
        return this.#saveDecision(`${name}: ${state}`, isPaused);
      }
      case "apply":
        this.#reconciler.clearFailures();
        this.#loop.requestReconcile(operatorCause);
        return `${name}: sync ${this.#loop.isPaused ? "will start when the balancer is resumed" : "started"}`;
      case "drain": {
        // A balancer that only reports open requests must still do so at the deadline.
        const { closesRequests } = getBalancerTraits(this.config.proxy.kind);
        const keepsRequests = command.keepsRequests && closesRequests;
        this.#loop.setDrainDeadline({ ...command, keepsRequests });
        this.#reconciler.onDrainRequest?.();
        return `${name}: drain deadline set`;
      }
      default: {
        const { fileManager } = this.#reconciler;
        const removals =
          fileManager && command.kind === "accept"
            ? fileManager.acceptStaticRemovals(command.pool)
            : [];
        const message = this.#policy.execute(this.#shared.host.now(), command, removals);
        if (removals.length > 0) this.#loop.requestReconcile(operatorCause);
        this.#decide(operatorCause);
        if (command.kind !== "override") return `${name}: ${message}`;
        const { admission, node } = command;
        const drainWarning = admission === "ready" ? this.#warnIfDraining(node) : "";
        this.#writePolicyState();
        return this.#saveDecision(`${name}: ${message}${drainWarning}`, admission !== "none");
      }
    }
  }

  get isWarmingUp(): boolean {
    return this.#ctx.desired.frozen;
  }

  drainStatus(node: string): DrainResponse {
    const response = this.#reporter.drainStatus(node, this.#view);
    return this.#loop.isPaused ? { ...response, paused: true } : response;
  }

  /** See {@link findRefusingServers}. */
  findRefusingServers(node: string): Promise<readonly DesiredServer[]> {
    return findRefusingServers({ ...this.#ctx, canCheck: this.#healthChecker.canCheck }, node);
  }

  /**
   * Resolves when the proxy is in sync with `view`, a reconciliation fails, or `deadline` passes.
   * A paused balancer only observes the proxy.
   *
   * If the caller `willRepeat` the sync at {@link nextDeadline}, a postponed close is left to that
   * sync. An event handler that waited for it would delay the removal of the next server.
   */
  async reconcileOnce(view: MembershipView, deadline: Instant, willRepeat = false): Promise<void> {
    const before = this.#loop.result;
    this.#applyViewNow(view);
    if (this.#loop.isPaused) {
      const { observer } = this.#reconciler;
      return await this.#scheduler.waitUntil(deadline, () => observer.observed !== undefined);
    }
    this.#loop.reconcile();
    await this.#scheduler.waitUntil(deadline, () => {
      const { result, running } = this.#loop;
      if (result === undefined || result === before || running.has("reconcile")) return false;
      const { isIsolatingChange, nextTrialAt = noDeadline } = this.#reconciler.fileManager ?? {};
      if (result.kind === "failed") return !isIsolatingChange;
      if (result.kind !== "confirmed") return result.kind === "dry run";
      if (nextTrialAt <= this.#shared.host.now()) return false;
      const canFinishLater = willRepeat && result.awaitsOnlyPostponedCloses === true;
      return (result.waits.length === 0 || canFinishLater) && this.#isDecided && this.#isApplied;
    });
  }

  /**
   * Returns the changes that would be made for `view`. Rejects with OperatorError if the file
   * cannot be rendered.
   */
  async preview(view: MembershipView): Promise<ReconcilePreview> {
    const { fileManager, observer } = this.#reconciler;
    // Only `gossipd lb` makes previews, and its configuration never includes the handler pool.
    if (fileManager === undefined) throw new InvariantError("the balancer has no file");
    // Health checks wait for the first observation, and a read-only balancer makes none by itself.
    await this.#run(observer.observe());
    this.#applyViewNow(view);
    await this.#scheduler.waitUntil(
      this.#shared.host.now() + previewTimeout,
      () => this.#isDecided,
    );
    return await this.#run(fileManager.preview());
  }

  /** Resolves when the running reconciliation, if any, has ended. */
  async waitUntilIdle(): Promise<void> {
    await this.#scheduler.waitUntil(noDeadline, () => !this.#loop.running.has("reconcile"));
  }

  async stop(): Promise<void> {
    this.#scheduler.stop();
    this.#healthChecker.stop();
    await this.#scheduler.waitUntil(noDeadline, () => this.#loop.running.size === 0);
    this.#savePolicyState();
  }

  status(): BalancerStatus {
    return this.#reporter.status(this.#view, this.#isDecided);
  }

  get hasDamped(): boolean {
    return this.#reporter.hasDamped;
  }

  get isProxyReachable(): boolean {
    return this.#reporter.isProxyReachable;
  }

  /** Whether the proxy serves all that the policy wants, or would in a dry run. */
  get isInSync(): boolean {
    const nextTrialAt = this.#reconciler.fileManager?.nextTrialAt ?? noDeadline;
    const isComplete = this.#isApplied && nextTrialAt === noDeadline;
    return this.status().ok && (this.config.dryRun || isComplete);
  }

  /**
   * When the balancer next has something to do if the cluster does not change, not counting its
   * periodic checks. Infinite if it has nothing to do.
   */
  get nextDeadline(): Instant {
    if (this.#loop.isPaused || this.config.dryRun) return noDeadline;
    const workAt = this.#loop.nextWorkAt(this.#shared.host.now());
    return Math.min(this.#decideAt, this.#healthChecker.nextCheckAt, workAt);
  }

  /**
   * Whether every health check has a result and the last policy decision took those results into
   * account.
   */
  get #isDecided(): boolean {
    return !this.#healthChecker.hasPendingChecks && this.#deferredCause === undefined;
  }

  get #isApplied(): boolean {
    return this.#ctx.state.isApplied(this.#ctx.desired);
  }

  #onStatusChange(): void {
    this.#reporter.recordServerChanges();
    this.#reporter.serviceLog.touch();
    this.#shared.onStatusChange();
  }

  /** A member that is shutting down has the same tag as one that an operator has drained. */
  #warnIfDraining(node: string): string {
    const member = this.#view?.members.find(({ name }) => name === node);
    if (member === undefined || getMemberServiceState(member.tags) !== "draining") return "";
    return " (warning: this cancels the member's drain; if it is shutting down, requests will be lost)";
  }

  /**
   * Saves an operator's decision. Resolves with `response`, and a warning if a restart will undo it.
   * Without a state directory, that applies only if the decision `differsFromDefault`.
   */
  async #saveDecision(response: string, differsFromDefault: boolean): Promise<string> {
    if (this.#ctx.stateStore.isVolatile && differsFromDefault)
      return `${response} (warning: a restart will undo this; to keep it, run the agent with -snapshot)`;
    const error = await this.#ctx.stateStore.flush?.().catch(asOperatorErrorOrRethrow);
    if (error === undefined) return response;
    return `${response} (warning: a restart will undo this: ${error.message})`;
  }

  #run<T>(coroutine: Coroutine<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      startCoroutine(coroutine, this.#ctx.execute, resolve, reject);
    });
  }

  /** Applies a view without the warm-up. The caller guarantees that the view is complete. */
  #applyViewNow(view: MembershipView): void {
    const settled = { settleTime: 0, settleLimit: 0 };
    if (this.#view === undefined) this.#policy = this.#restorePolicy(settled);
    else this.#policy = new BalancerPolicy(this.config, settled, this.#policy.serialize());
    this.#view = view;
    this.#decide(operatorCause);
  }

  #decideSoon(cause: string): void {
    if (this.#scheduler.isStopped || this.#deferredCause !== undefined) return;
    if (this.#shared.host.now() >= this.#cooldownUntil) this.#decide(cause);
    else {
      this.#deferredCause = cause;
      this.#decideAt = this.#cooldownUntil;
      this.#scheduler.reschedule();
    }
  }

  #onDecisionTimer(): void {
    const { frozen } = this.#ctx.desired;
    this.#decide(this.#deferredCause ?? (frozen ? "warm-up ended" : "timer expired"));
  }

  #decide(cause: string): void {
    this.#deferredCause = undefined;
    this.#decideAt = noDeadline;
    if (this.#view === undefined) return;
    const { host } = this.#shared;
    const now = host.now();
    const decision = this.#policy.decide(
      now,
      this.#view,
      this.#healthChecker,
      () => this.#reconciler.fileManager?.readServedRouting() ?? { routes: [], servers: [] },
    );
    this.#hasUnsavedDecision = true;
    this.#decideAt = decision.deadline ?? noDeadline;
    this.#healthChecker.setTargets(decision.checkTargets);
    this.#loop.setDesired(now, decision.desired, cause);
    this.#reporter.recordDecision(this.#view, decision);
    this.#onStatusChange();
    this.#cooldownUntil =
      now + Math.max(minDecisionInterval, (1 + decisionCooldownFactor) * (host.now() - now));
    this.#scheduler.reschedule();
  }

  /** Creates the policy from the state that an earlier process saved, if any. */
  #restorePolicy(settle: WarmUpConfig): BalancerPolicy {
    const saved = this.#ctx.stateStore.read("policy");
    if (!isObject(saved) || typeof saved.at !== "string")
      return new BalancerPolicy(this.config, settle);
    const age = Date.parse(this.#shared.host.wallClock()) - Date.parse(saved.at);
    // biome-ignore lint/complexity/useMathMinMax: The age is NaN if the saved time is invalid.
    return new BalancerPolicy(this.config, settle, saved.memory ?? undefined, age > 0 ? age : 0);
  }

  /**
   * Saves the policy state, at most once per {@link saveInterval}. A throttled save is deferred,
   * never dropped, because a restart with no reachable members would otherwise remove a server that
   * was just added.
   */
  #savePolicyState(): void {
    if (this.#ctx.stateStore.isVolatile) return;
    const { host } = this.#shared;
    this.#saveAt = this.#savedAt + saveInterval;
    if (host.now() < this.#saveAt && !this.#scheduler.isStopped) return;
    this.#writePolicyState();
  }

  #writePolicyState(): void {
    const { host } = this.#shared;
    this.#saveAt = noDeadline;
    this.#savedAt = host.now();
    this.#hasUnsavedDecision = false;
    const memory = this.#policy.serialize(host.now()) ?? null;
    this.#ctx.stateStore.write("policy", { at: host.wallClock(), memory });
  }
}
