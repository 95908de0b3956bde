import type { Degradation } from "../../base/cluster/degraded.js";
import { createDeferred } from "../../base/deferred.js";
import { type Millis, seconds } from "../../base/units.js";
import { ApplicationProcess } from "../../supervise/application.js";
import { parseReadinessChecks } from "../../supervise/checks.js";
import type { AppReadiness } from "../../supervise/readiness-monitor.js";
import { parseRestartPolicy, parseStopSignal } from "../../supervise/restart-policy.js";
import { runReadinessChecks } from "../../supervise/run-checks.js";
import { resolveSocketActivation } from "../../supervise/socket-activation.js";
import { initialSupervisorState, Supervisor } from "../../supervise/supervisor.js";
import { Watchdog } from "../../supervise/watchdog.js";
import { resolvesWithin, scheduleTimeout } from "../../system/timers.js";
import { getWorkingDirectory } from "../../system/working-directory.js";
import type { SupervisedApp } from "../component.js";
import type { Settings } from "../config/settings.js";
import { monotonicNow } from "../net/sockets/driver.js";

/** Creates the supervised application. Throws `OperatorError` if the settings are invalid. */
export type SupervisedAppFactory = (settings: Settings) => SupervisedApp;

/**
 * Total time for draining and stopping the application. It leaves time for the leave broadcast,
 * about 2 s, before Docker sends SIGKILL after 10 s.
 */
const shutdownBudget: Millis = seconds(7);

/**
 * Minimum time that the application gets to stop, regardless of how long the drain took. After a long
 * drain, Docker may then cut the leave short, which costs less than the application's unsaved data.
 */
const minStopTimeout: Millis = seconds(3);

/** A reload takes a fraction of this, and a slow script must not use up the container's grace period. */
const maxReloadWait: Millis = seconds(2);

/** Returns an application that runs `program` with `args` for the lifetime of the agent. */
export function createSupervisedApp(
  settings: Settings,
  program: string,
  args: readonly string[],
): SupervisedApp {
  const checks = parseReadinessChecks(settings);
  const restart = parseRestartPolicy(settings.restart);
  const stopSignal = parseStopSignal(settings.stopSignal);
  const {
    checkInterval: interval,
    checkTimeout: timeout,
    checkRise: rise,
    checkFall: fall,
    checkFailOpen: failsOpen,
  } = settings;
  const hasChecks = checks.length > 0;
  const config = { restart, hasChecks, interval, timeout, rise, fall, failsOpen };
  let supervisor: Supervisor | undefined;
  const exited = createDeferred();
  const kill = (): void => supervisor?.kill();

  /** Resolves with the time since the start of the drain. */
  async function delayStop(elapsed: Millis, waitForReloads: () => Promise<void>): Promise<Millis> {
    const drainStartedAt = monotonicNow() - elapsed;
    const delay = settings.stopDelay - elapsed;
    if (delay > 0) await resolvesWithin(delay, exited.promise);
    const reloadWait = computeReloadWait(settings, monotonicNow() - drainStartedAt);
    await resolvesWithin(reloadWait, Promise.race([waitForReloads(), exited.promise]));
    return monotonicNow() - drainStartedAt;
  }

  return {
    stopSignal,
    kill,
    signal: (signal) => supervisor?.signal(signal),

    get status() {
      return supervisor?.status;
    },

    get isAwaitingExit() {
      return supervisor?.isAwaitingExit ?? false;
    },

    get state() {
      return {
        command: [program, ...args],
        folder: getWorkingDirectory(),
        restart: restart.kind,
        checks: checks.map(({ kind, target }) => ({ kind, target })),
        ...(supervisor?.state ?? initialSupervisorState),
      };
    },

    start({ onExit, environment, isOutOfService, log, setState }) {
      const watchdog = new Watchdog();
      const activation = resolveSocketActivation(environment, process, log);
      const launch = { program, args, ...activation, stopsMainOnly: settings.stopMainOnly };
      // Kill the application however the agent exits, including on an uncaught exception.
      process.once("exit", kill);
      let hasBeenReady = false;
      supervisor = new Supervisor(config, {
        log,
        now: monotonicNow,
        after: scheduleTimeout,
        start: () => new ApplicationProcess(launch, watchdog),
        check: () => runReadinessChecks(checks, timeout, environment),
        isOutOfService,
        onReadinessChange: (readiness) => {
          hasBeenReady ||= readiness === "ready";
          const state = readiness === "ready" ? "ready" : "starting";
          setState(state, toDegradation(readiness, hasBeenReady));
        },
        onExit: () => {
          process.off("exit", kill);
          watchdog.close();
          exited.resolve();
          onExit();
        },
      });
      supervisor.start();
    },

    async stop(elapsed, waitForReloads) {
      if (supervisor === undefined) return undefined;
      const spent = elapsed === undefined ? 0 : await delayStop(elapsed, waitForReloads);
      supervisor.stop(stopSignal, computeShutdownGracePeriod(settings, spent));
      await exited.promise;
      return supervisor.stopResult;
    },
  };
}

/** `hasBeenReady` covers all of the application's processes, so that a restart does not make it cold. */
function toDegradation(readiness: AppReadiness, hasBeenReady: boolean): Degradation | undefined {
  if (readiness === "slow") return hasBeenReady ? "slow" : "cold";
  return readiness === "failing" ? "failing" : undefined;
}

/** Without a stop timeout, the wait for a reload must not take the shutdown beyond `shutdownBudget`. */
export function computeReloadWait(
  { stopTimeout }: Pick<Settings, "stopTimeout">,
  elapsed: Millis,
): Millis {
  if (stopTimeout > 0) return maxReloadWait;
  const spareTime = Math.max(0, shutdownBudget - minStopTimeout - elapsed);
  return Math.min(maxReloadWait, spareTime);
}

/**
 * Returns the application's grace period before SIGKILL. This is the configured stop timeout if
 * there is one, and otherwise the part of `shutdownBudget` that remains after `elapsed`, but at
 * least `minStopTimeout`.
 */
export function computeShutdownGracePeriod(
  { stopTimeout }: Pick<Settings, "stopTimeout">,
  elapsed: Millis,
): Millis {
  return stopTimeout > 0 ? stopTimeout : Math.max(minStopTimeout, shutdownBudget - elapsed);
}
