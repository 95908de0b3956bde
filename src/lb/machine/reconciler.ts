import { OperatorError } from "../../base/errors.js";
import type { ReconcilePreview } from "../host.js";
import type { DesiredState, ProxyObservation } from "../model.js";
import { RuntimeFallbackError } from "../proxy.js";
import { formatErrorLine } from "../validation.js";
import { type Coroutine, runBalancerTask } from "./coroutine.js";
import { ManagedConfigFile } from "./managed-file.js";
import type { ReconcileRecorder, ReconcileResult, ReconcilerContext } from "./reconcile-run.js";
import { Reloader } from "./reloader.js";
import { type RuntimeUpdateResult, RuntimeUpdater } from "./runtime-updater.js";

/**
 * Maximum number of update cycles per reconciliation. Adding thousands of servers takes several.
 */
const maxIterations = 40;

/** Maximum number of times that the same plan is tried before the reconciliation fails. */
const maxIdenticalPlans = 2;

/**
 * Reconciles one proxy with the desired state as a transaction: it writes the file, updates the
 * proxy, verifies the result and rolls back on failure.
 */
export class Reconciler {
  readonly file: ManagedConfigFile;
  readonly updater: RuntimeUpdater;
  readonly #ctx: ReconcilerContext;
  readonly #reloader: Reloader;
  /** The desired state version that the proxy was last confirmed to serve in full. */
  #applied: string | undefined;
  /**
   * Whether the applied version still describes the proxy. It becomes false when the desired state
   * changes or the proxy is found to differ from it.
   */
  #isVerified = false;
  /** Whether the desired state has changed since the last reconciliation started. */
  #isSuperseded = false;
  #isReconciling = false;
  #isWaiting = false;
  /** The desired, on-disk and live state at the last check that found nothing to do. */
  #lastNoOpInputs: readonly unknown[] = [];
  #hasDrifted = false;

  constructor(ctx: ReconcilerContext) {
    this.#ctx = ctx;
    this.file = new ManagedConfigFile(ctx);
    this.updater = new RuntimeUpdater(ctx, this.file);
    this.#reloader = new Reloader(ctx, this.file, this.updater);
  }

  /**
   * Whether the reconciliation is validating the config or reloading the proxy. These phases are
   * slow, and the reconciliation makes no runtime updates during them.
   */
  get isBusy(): boolean {
    return this.#reloader.isReloading || this.file.isValidating;
  }

  /**
   * The version that the proxy was last confirmed to serve. Clients treat a match with the desired
   * version as success, so that version is returned only while it is verified.
   */
  get applied(): string | undefined {
    const isStale = this.#applied === this.#ctx.desired.version && !this.#isVerified;
    return isStale ? undefined : this.#applied;
  }

  /** Whether the proxy is confirmed to serve the current desired state. */
  get isApplied(): boolean {
    return this.applied === this.#ctx.desired.version;
  }

  /**
   * Records that the desired state has changed. Comparing versions is not enough, because a change
   * can be reverted after part of it has reached the proxy.
   */
  onDesiredChange(): void {
    this.#isVerified = false;
    this.#isSuperseded = true;
  }

  /** Clears cached failures and their backoff, because their cause may have been fixed. */
  clearFailures(): void {
    this.#ctx.throttle.resetBackoff();
    this.#lastNoOpInputs = [];
    this.file.clearFailures();
  }

  /** Runs one reconciliation. Never throws. */
  *reconcile(run: ReconcileRecorder): Coroutine<ReconcileResult> {
    const { config, counters, desired, host } = this.#ctx;
    counters.passes += 1;
    run.version = desired.version;
    this.#isReconciling = true;
    this.#isSuperseded = false;
    this.updater.drainTracker.planned = desired;
    // A cached rejection must not delay a removal, so validate the config again.
    if (this.updater.hasFailed && this.updater.findRemovalDeadline() !== undefined)
      this.file.clearFailures();
    this.updater.hasFailed = false;
    this.updater.recheckAfter = undefined;
    try {
      return yield* this.#transactWithFallback(run, desired);
    } catch (error) {
      counters.failures += 1;
      this.updater.hasFailed = true;
      if (!(error instanceof OperatorError)) {
        host.log.error({ balancer: config.name, error }, "unexpected error during sync");
      }
      // Apply the runtime changes that need no new file, so that an error in the new file does not
      // block server removals.
      yield* this.updater.evictDeadServers(run);
      return { kind: "failed", reason: formatErrorLine(error) };
    } finally {
      this.#isReconciling = false;
      this.updater.drainTracker.planned = undefined;
    }
  }

  /**
   * Returns a one-line description of any drift, or undefined if there is none. Also returns
   * undefined if a reconciliation starts during the check, since it will correct the drift. Never
   * throws: an error is returned as the description.
   */
  *detectDrift(): Coroutine<string | undefined> {
    try {
      const observed = yield* this.updater.poll();
      if (this.#isReconciling) return undefined;
      yield* this.file.read();
      return yield* this.#findDrift(observed);
    } catch (error) {
      return formatErrorLine(error);
    }
  }

  /**
   * Returns what a reconciliation would do now. Throws OperatorError if the file cannot be
   * rendered.
   */
  *preview(): Coroutine<ReconcilePreview> {
    const { name: balancer, file } = this.#ctx.config;
    yield* this.file.read();
    const observation = yield* this.updater.observe();
    const before = this.file.text;
    const desired = this.file.effectiveDesired();
    const after = yield* runBalancerTask("render", before, desired, observation);
    const plan = this.updater.plan(desired, after, observation);
    return { balancer, file, before, after, desired, plan, observation };
  }

  /**
   * Starts again whenever the driver switches a pool to reloads, because that changes the rendered
   * file. This can happen once per pool.
   */
  *#transactWithFallback(
    run: ReconcileRecorder,
    desired: DesiredState,
  ): Coroutine<ReconcileResult> {
    for (let fallbacks = 0; ; fallbacks += 1) {
      try {
        return yield* this.#transact(run, desired);
      } catch (error) {
        if (!(error instanceof RuntimeFallbackError) || fallbacks >= desired.pools.length)
          throw error;
        this.#lastNoOpInputs = [];
      }
    }
  }

  *#transact(run: ReconcileRecorder, requested: DesiredState): Coroutine<ReconcileResult> {
    const { file, updater } = this;
    if (requested.frozen) {
      yield* updater.observe();
      return { kind: "frozen" };
    }
    yield* this.#reloader.finishRollback(requested);
    const observed = yield* updater.observe();
    yield* file.read();
    const desired = file.effectiveDesired(requested);
    yield* this.#findDrift(observed);
    if (observed.error === undefined && observed.isOutdated !== true) {
      yield* file.acceptNewProcess(observed.process);
    }
    const hasWork = updater.closer.hasDrains || updater.drainTracker.hasUnobservedChanges;
    const isIdle = this.#isUnchanged(desired) && !hasWork;
    if (isIdle && this.#ctx.config.template === undefined) {
      this.#hasDrifted = false;
      this.#isVerified = !this.#isSuperseded;
      updater.drainTracker.confirm(desired, observed);
      return { kind: "confirmed", waits: [], recheckAfter: undefined };
    }
    yield* updater.evictDeadServers(undefined, {
      version: desired.version,
      process: observed.process,
    });
    const text = yield* runBalancerTask("render", file.text, desired, observed);
    if (this.#ctx.config.dryRun) return this.#planDryRun(desired, text, observed);
    yield* file.write(run, desired, text);
    updater.drainTracker.recordWrite(desired);
    return yield* this.#apply(run, desired, text);
  }

  #planDryRun(desired: DesiredState, text: string, observed: ProxyObservation): ReconcileResult {
    const plan = this.updater.plan(desired, text, observed);
    const changes = text === this.file.text ? [] : ["write the config file"];
    changes.push(...plan.steps.map(({ description }) => description));
    if (plan.reload !== undefined) changes.push(`reload: ${plan.reload}`);
    return { kind: "dry run", action: changes };
  }

  /** Updates the proxy repeatedly until an observation shows that it is in sync. */
  *#apply(run: ReconcileRecorder, desired: DesiredState, text: string): Coroutine<ReconcileResult> {
    const attemptsByPlan = new Map<string, number>();
    for (let iteration = 0; iteration < maxIterations; iteration += 1) {
      const update = yield* this.updater.step(run, desired);
      const { goal, observed, plan } = update;
      this.updater.process = observed.process;
      if (plan.steps.length === 0 && plan.reload === undefined) {
        this.updater.drainTracker.confirm(desired, observed);
        return yield* this.#confirm(run, update, goal === desired);
      }
      this.#isVerified = false;
      const planSummary = [...plan.steps.map((step) => step.description), plan.reload ?? []]
        .flat()
        .join("; ");
      const attempts = (attemptsByPlan.get(planSummary) ?? 0) + 1;
      if (attempts > maxIdenticalPlans)
        throw new OperatorError(`the proxy did not apply these changes: ${planSummary}`);
      attemptsByPlan.set(planSummary, attempts);
      if (plan.reload === undefined) continue;
      const delay = yield* this.#reloader.reload(run, update, plan.reload, desired, text);
      if (delay === undefined) continue;
      this.#isWaiting = true;
      const error = this.#reloader.lastError;
      return { kind: "waiting", action: `reload: ${plan.reload}`, error, ...delay };
    }
    throw new OperatorError(
      `the proxy did not reach the desired state after ${maxIterations} attempts`,
    );
  }

  *#confirm(
    run: ReconcileRecorder,
    { observed, plan }: RuntimeUpdateResult,
    isComplete: boolean,
  ): Coroutine<ReconcileResult> {
    const { throttle, counters, host, config } = this.#ctx;
    throttle.cancelReload();
    this.#reloader.lastError = undefined;
    yield* this.file.confirm(observed.process);
    if (run.hasChanges) counters.changes += 1;
    this.#hasDrifted = false;
    this.#isWaiting = plan.waits.length > 0;
    if (isComplete) this.#applied = run.version;
    this.#isVerified = isComplete && !this.#isSuperseded;
    host.log.debug({ balancer: config.name, version: run.version }, "balancer in sync");
    return { kind: "confirmed", waits: plan.waits, recheckAfter: plan.recheckAfter };
  }

  /**
   * Returns a one-line description of any drift. Drift is counted and logged only once until the
   * proxy is back in sync.
   */
  *#findDrift(observed: ProxyObservation): Coroutine<string | undefined> {
    if (observed.error !== undefined) {
      this.#isVerified = false;
      return observed.error;
    }
    const { config, counters, host } = this.#ctx;
    const desired = this.file.effectiveDesired();
    const isSettled = this.#isSettled(desired);
    let drift = yield* this.file.detectDrift(desired, observed, isSettled);
    const expectedProcess = this.updater.process ?? observed.process;
    if (observed.process !== expectedProcess) {
      this.#isVerified = false;
      drift ??= "the proxy was restarted or reloaded externally";
    }
    if (drift === undefined && isSettled) {
      drift = this.#findLiveDrift(desired, observed);
      if (drift !== undefined) this.#isVerified = false;
      // Edits outside the managed blocks that the proxy has not loaded yet need a reconciliation,
      // but are not counted as drift.
      if (!this.file.isConfirmed) return drift;
    }
    if (drift === undefined || this.#hasDrifted) return drift;
    this.#hasDrifted = true;
    counters.drift += 1;
    host.log.warn({ balancer: config.name, drift }, "drift detected; reconciling");
    return drift;
  }

  /** Returns true if the file was written for `desired` and the proxy has applied all of it. */
  #isSettled({ version }: DesiredState): boolean {
    // Reverting a change restores the applied version, but the file may already contain the change.
    if (this.#applied !== version || this.file.version !== version) return false;
    return !this.#isWaiting && !this.file.adopter.hasPendingChanges;
  }

  #findLiveDrift(desired: DesiredState, observed: ProxyObservation): string | undefined {
    const text = this.file.text;
    if (text === undefined || this.#isUnchanged(desired)) return undefined;
    const { steps, reload } = this.updater.plan(desired, text, observed);
    const first = steps[0]?.description ?? reload;
    if (first !== undefined) return `live state differs from desired state: ${first}`;
    // An eviction may have recorded a different observation since this one was made.
    if (this.updater.isLatest(observed))
      this.#lastNoOpInputs = [desired, text, this.updater.observed];
    return undefined;
  }

  /** Returns true if nothing has changed since the last check that found nothing to do. */
  #isUnchanged(desired: DesiredState): boolean {
    const inputs = [desired, this.file.text, this.updater.observed];
    return inputs.every((input, index) => input === this.#lastNoOpInputs[index]);
  }
}
