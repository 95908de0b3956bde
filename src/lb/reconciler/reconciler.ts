import { OperatorError } from "../../base/errors.js";
import { ConfigRejectedError, RuntimeFallbackError } from "../drivers/proxy-driver.js";
import type { ReconcilePreview } from "../host.js";
import type { DesiredState, ProxyObservation, ProxyPlan } from "../model/state.js";
import { formatErrorLine } from "../model/validation.js";
import type { SelectedConfig } from "./change-isolator.js";
import { type Coroutine, runBalancerTask } from "./coroutine.js";
import { ManagedConfigFile } from "./managed-file.js";
import type { ReconcileRecorder, ReconcileResult, ReconcilerContext } from "./reconcile-run.js";
import { ReconcilerState } from "./reconciler-state.js";
import { Reloader } from "./reloader.js";
import { RuntimeUpdater } from "./runtime-updater.js";

/**
 * Maximum number of update cycles per reconciliation. Adding thousands of servers takes several.
 */
const maxIterations = 40;

/** Maximum number of times that the same plan is tried before the reconciliation fails. */
const maxIdenticalPlans = 2;

/** A valid config on its way to the proxy. */
interface Candidate extends SelectedConfig {
  /** {@link state} with the file's static servers, from which {@link text} was rendered. */
  readonly rendered: DesiredState;
  /** The state that runtime updates aim for. It can remove servers that the file has to keep. */
  readonly planned: DesiredState;
}

/** Thrown when a reload rejects the config that was rendered from `state`. */
class StateRejectedError extends OperatorError {
  readonly state: DesiredState;

  constructor(state: DesiredState, cause: ConfigRejectedError) {
    super(cause.message, { cause });
    this.state = state;
  }
}

/**
 * Reconciles one proxy with the desired state as a transaction: it writes the file, updates the
 * proxy, verifies the result and rolls back on failure.
 */
export class Reconciler {
  readonly file: ManagedConfigFile;
  readonly updater: RuntimeUpdater;
  readonly #ctx: ReconcilerContext;
  readonly #reloader: Reloader;
  readonly #state = new ReconcilerState();
  /** The desired state version that the proxy was last confirmed to serve in full. */
  #applied: string | undefined;
  #isWaiting = false;
  /** The desired, on-disk and live state at the last check that found nothing to do. */
  #lastNoOpInputs: readonly unknown[] = [];
  #hasDrifted = false;

  constructor(ctx: ReconcilerContext) {
    this.#ctx = ctx;
    this.file = new ManagedConfigFile(ctx, this.#state);
    this.updater = new RuntimeUpdater(ctx, this.file, this.#state);
    this.#reloader = new Reloader(ctx, this.file, this.updater);
  }

  /**
   * Whether the reconciliation is validating the config or reloading the proxy. These phases are
   * slow, and the reconciliation makes no runtime updates during them.
   */
  get isBusy(): boolean {
    return this.#state.isIn("validating", "reloading");
  }

  get isValidating(): boolean {
    return this.#state.isIn("validating");
  }

  /**
   * The version that the proxy was last confirmed to serve. Clients treat a match with the desired
   * version as success, so that version is returned only while it is verified.
   */
  get applied(): string | undefined {
    const isStale =
      this.#applied === this.#ctx.desired.version && this.#state.verification !== "verified";
    return isStale ? undefined : this.#applied;
  }

  /** Whether the proxy is confirmed to serve the current desired state. */
  get isApplied(): boolean {
    return this.applied === this.#ctx.desired.version;
  }

  onDesiredChange(): void {
    this.#state.dispatch("change");
  }

  /** Clears cached failures and their backoff, because their cause may have been fixed. */
  clearFailures(): void {
    this.#ctx.throttle.resetBackoff();
    this.#lastNoOpInputs = [];
    this.file.validator.forgetAll();
    this.file.isolator.retryAll();
  }

  /** Runs one reconciliation. Never throws. */
  *reconcile(run: ReconcileRecorder): Coroutine<ReconcileResult> {
    const { desired } = this.#ctx;
    return yield* this.updater.drainTracker.trackPlan(desired, this.#reconcile(run, desired));
  }

  *#reconcile(run: ReconcileRecorder, desired: DesiredState): Coroutine<ReconcileResult> {
    const { config, counters, host } = this.#ctx;
    counters.passes += 1;
    run.version = desired.version;
    // A cached rejection must not delay a removal, so validate the config again.
    if (this.#state.isIn("failed") && this.updater.findRemovalDeadline() !== undefined)
      this.file.validator.forgetAll();
    this.#state.dispatch("start");
    try {
      return yield* this.#transactWithFallback(run, desired);
    } catch (error) {
      counters.failures += 1;
      this.#state.dispatch("fail");
      if (!(error instanceof OperatorError)) {
        host.log.error({ balancer: config.name, error }, "unexpected error during sync");
      }
      // Apply the runtime changes that need no new file, so that an error in the new file does not
      // block server removals.
      const recheckAfter = yield* this.updater.evictDeadServers(run);
      if (error instanceof StateRejectedError)
        this.file.isolator.reject(
          desired,
          error.state,
          error,
          this.updater.observed?.servers ?? [],
        );
      return { kind: "failed", reason: formatErrorLine(error), recheckAfter };
    } finally {
      this.#state.dispatch("finish");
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
      if (!this.#state.isIn("idle", "failed")) return undefined;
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
    const hasWork =
      updater.closer.hasDrains ||
      updater.drainTracker.hasUnobservedChanges ||
      file.isolator.nextTrialAt <= this.#ctx.host.now();
    const isIdle = this.#isUnchanged(desired) && !hasWork;
    if (isIdle && this.#ctx.config.template === undefined) {
      this.#hasDrifted = false;
      this.#state.dispatch("confirm");
      updater.drainTracker.confirm();
      return { kind: "confirmed", waits: [], recheckAfter: undefined };
    }
    yield* updater.evictDeadServers(undefined, {
      version: desired.version,
      process: observed.process,
    });
    if (this.#ctx.config.dryRun) return yield* this.#planDryRun(desired, observed);
    const { state, text } = yield* file.select(requested, observed);
    const rendered = file.adopter.apply(state);
    const planned = file.effectiveDesired(requested);
    try {
      yield* file.write(run, rendered, text);
      updater.drainTracker.recordWrite(rendered);
      return yield* this.#apply(run, { state, text, rendered, planned });
    } catch (error) {
      // A rejection from the cache is no reason to start another search.
      const isEvidence = run.updateMethod === "reload" || file.isolator.isSearching;
      if (!(error instanceof ConfigRejectedError && isEvidence)) throw error;
      throw new StateRejectedError(state, error);
    }
  }

  *#planDryRun(desired: DesiredState, observed: ProxyObservation): Coroutine<ReconcileResult> {
    const text = yield* runBalancerTask("render", this.file.text, desired, observed);
    const plan = this.updater.plan(desired, text, observed);
    const changes = text === this.file.text ? [] : ["write the config file"];
    changes.push(...plan.steps.map(({ description }) => description));
    if (plan.reload !== undefined) changes.push(`reload: ${plan.reload}`);
    return { kind: "dry run", action: changes };
  }

  /** Updates the proxy repeatedly until an observation shows that it is in sync. */
  *#apply(run: ReconcileRecorder, candidate: Candidate): Coroutine<ReconcileResult> {
    const { planned, rendered, state, text } = candidate;
    const attemptsByPlan = new Map<string, number>();
    for (let iteration = 0; iteration < maxIterations; iteration += 1) {
      const update = yield* this.updater.step(run, planned);
      const { goal, observed, plan } = update;
      if (plan.steps.length === 0 && plan.reload === undefined) {
        this.updater.drainTracker.confirm();
        yield* this.file.confirm(observed.process, state);
        return this.#confirm(run, plan, goal === planned && !this.file.isolator.isSearching);
      }
      this.#state.dispatch("diverge");
      const planSummary = [...plan.steps.map((step) => step.description), plan.reload ?? []]
        .flat()
        .join("; ");
      const attempts = (attemptsByPlan.get(planSummary) ?? 0) + 1;
      if (attempts > maxIdenticalPlans)
        throw new OperatorError(`the proxy did not apply these changes: ${planSummary}`);
      attemptsByPlan.set(planSummary, attempts);
      if (plan.reload === undefined) continue;
      const delay = yield* this.#reloader.reload(run, update, plan.reload, rendered, text);
      if (delay === undefined) continue;
      this.#isWaiting = true;
      return { kind: "waiting", action: `reload: ${plan.reload}`, ...delay };
    }
    throw new OperatorError(
      `the proxy did not reach the desired state after ${maxIterations} attempts`,
    );
  }

  #confirm(run: ReconcileRecorder, plan: ProxyPlan, isComplete: boolean): ReconcileResult {
    const { counters, host, config } = this.#ctx;
    this.#reloader.cancel();
    if (run.hasChanges) counters.changes += 1;
    this.#hasDrifted = false;
    this.#isWaiting = plan.waits.length > 0;
    if (isComplete) this.#applied = run.version;
    this.#state.dispatch(isComplete ? "confirm" : "diverge");
    host.log.debug({ balancer: config.name, version: run.version }, "balancer in sync");
    return { kind: "confirmed", waits: plan.waits, recheckAfter: plan.recheckAfter };
  }

  /**
   * Returns a one-line description of any drift. Drift is counted and logged only once until the
   * proxy is back in sync.
   */
  *#findDrift(observed: ProxyObservation): Coroutine<string | undefined> {
    if (observed.error !== undefined) {
      this.#state.dispatch("diverge");
      return observed.error;
    }
    const { config, counters, host } = this.#ctx;
    const desired = this.file.effectiveDesired();
    const isSettled = this.#isSettled(desired);
    let drift = yield* this.file.detectDrift(desired, observed, isSettled);
    const expectedProcess = this.updater.process ?? observed.process;
    if (observed.process !== expectedProcess) {
      this.#state.dispatch("diverge");
      this.file.isolator.retryAll();
      drift ??= "the proxy was restarted or reloaded externally";
    }
    if (drift === undefined && isSettled) {
      drift = this.#findLiveDrift(desired, observed);
      if (drift !== undefined) this.#state.dispatch("diverge");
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
    return !this.#isWaiting && !this.file.hasPendingChanges;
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
