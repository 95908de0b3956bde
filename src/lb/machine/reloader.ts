import { getErrorMessage } from "../../base/errors.js";
import { type Millis, seconds } from "../../base/units.js";
import type { DesiredState, ProxyObservation } from "../model.js";
import { ConfigRejectedError, ProxyBusyError } from "../proxy.js";
import { formatErrorLine } from "../validation.js";
import { type Coroutine, runBalancerTask } from "./coroutine.js";
import type { ManagedConfigFile } from "./managed-file.js";
import type { ReconcileRecorder, ReconcilerContext } from "./reconcile-run.js";
import type { ReloadDelay } from "./reload-throttle.js";
import type { RuntimeUpdateResult, RuntimeUpdater } from "./runtime-updater.js";

/** Delay before retrying when another reload is in progress. */
const busyRetryDelay: Millis = seconds(1);

/** Reloads the proxy when the throttle allows it, and rolls back a file that the proxy rejects. */
export class Reloader {
  isReloading = false;
  readonly #ctx: ReconcilerContext;
  readonly #file: ManagedConfigFile;
  readonly #updater: RuntimeUpdater;
  /** The next step of an unfinished rollback. */
  #pendingRollbackStep: "restore" | "reload" | undefined;

  constructor(ctx: ReconcilerContext, file: ManagedConfigFile, updater: RuntimeUpdater) {
    this.#ctx = ctx;
    this.#file = file;
    this.#updater = updater;
  }

  /**
   * Reloads the proxy if the throttle allows it. Otherwise returns how long and why the reload must
   * wait.
   */
  *reload(
    run: ReconcileRecorder,
    update: RuntimeUpdateResult,
    reason: string,
    text: string,
  ): Coroutine<ReloadDelay | undefined> {
    const { goal, observed, plan } = update;
    const { config, counters, throttle, host } = this.#ctx;
    const isUrgent = isRoutingToDeadServer(goal, observed);
    const delay = throttle.reloadDelay(host.now(), observed.oldWorkers, isUrgent);
    if (delay !== undefined) {
      this.#updater.scheduleRecheck(plan);
      return delay;
    }
    yield* this.#file.ensureValidated(text);
    run.recordReload(reason);
    host.log.info({ balancer: config.name, reason }, "reloading proxy");
    try {
      yield* this.#load(goal, text);
      counters.reloads += 1;
      return undefined;
    } catch (error) {
      if (error instanceof ProxyBusyError)
        return { at: host.now() + busyRetryDelay, reason: error.message };
      counters.reloadFailures += 1;
      // Roll back only if the proxy explicitly rejected the file. If the proxy was unreachable or
      // the reload could not be verified, the file may still be valid.
      if (error instanceof ConfigRejectedError)
        yield* this.#rollBack(run, goal, text, getErrorMessage(error));
      throw error;
    }
  }

  *#load(desired: DesiredState, text: string): Coroutine<void> {
    const { throttle, host } = this.#ctx;
    this.isReloading = true;
    throttle.onReloadStart(host.now());
    try {
      yield* this.#updater.drainTracker.trackChange(
        desired,
        runBalancerTask("reload", desired, text),
      );
      throttle.onReloadEnd(true);
    } catch (error) {
      throttle.onReloadEnd(error instanceof ProxyBusyError);
      throw error;
    } finally {
      this.#updater.process = undefined;
      this.isReloading = false;
    }
  }

  /**
   * Restores the managed blocks immediately, because a proxy whose reload failed may exit at any
   * time. Errors in unmanaged lines are left for the operator to fix.
   */
  *#rollBack(
    run: ReconcileRecorder,
    goal: DesiredState,
    text: string,
    reason: string,
  ): Coroutine<void> {
    const { counters, host, config } = this.#ctx;
    this.#file.reject(text, reason);
    this.#pendingRollbackStep = "restore";
    try {
      yield* this.finishRollback(goal);
      if (this.#file.text === text) return;
      counters.rollbacks += 1;
      run.rollback = "restored and loaded";
      host.log.error(
        { balancer: config.name, reason },
        "reload failed; rolled back managed blocks",
      );
    } catch (error) {
      run.rollback = formatErrorLine(error);
      host.log.error({ balancer: config.name, error: run.rollback }, "rollback failed");
    }
  }

  /** Completes an unfinished rollback, if there is one. */
  *finishRollback(desired: DesiredState): Coroutine<void> {
    if (this.#pendingRollbackStep === "restore") {
      this.#pendingRollbackStep = (yield* this.#file.restore()) ? "reload" : undefined;
    }
    const text = this.#file.text;
    if (this.#pendingRollbackStep !== "reload" || text === undefined) return;
    yield* this.#load(desired, text);
    this.#pendingRollbackStep = undefined;
  }
}

/** Returns true if the proxy still sends requests to a server whose desired state is `out`. */
export function isRoutingToDeadServer(
  desired: DesiredState,
  { servers }: ProxyObservation,
): boolean {
  return desired.pools.some(({ name, servers: wanted }) =>
    wanted.some(
      ({ admission: adminState, ip, port }) =>
        adminState === "out" &&
        servers.some(
          (live) =>
            live.state === "ready" && live.pool === name && live.ip === ip && live.port === port,
        ),
    ),
  );
}
