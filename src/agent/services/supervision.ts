import { deferred } from "../../base/deferred.js";
import { type Millis, seconds } from "../../base/units.js";
import { ProcessApplication } from "../../supervise/application.js";
import { runChecks } from "../../supervise/ask.js";
import { parseChecks } from "../../supervise/checks.js";
import { Watchdog } from "../../supervise/guard.js";
import { parseRestartPolicy, parseStopSignal } from "../../supervise/restart-policy.js";
import { initialSupervisorState, Supervisor } from "../../supervise/supervisor.js";
import { resolvesWithin, schedule } from "../../system/timers.js";
import type { Settings } from "../config/settings.js";
import { now } from "../net/driver.js";
import type { Companion } from "../part.js";

/** Creates the supervised application. Throws `OperatorError` if the settings are invalid. */
export type CompanionMaker = (settings: Settings) => Companion;

/**
 * Time budget for draining and stopping the application. Docker sends SIGKILL after 10 s. The drain
 * takes at most 6 s by default, and the final leave usually takes 2 s.
 */
const timeToEnd: Millis = seconds(7);

/** Minimum time that the application gets to stop, regardless of how long the drain took. */
const leastStopTime: Millis = seconds(1);

/** Returns a factory that runs `program` with `args` for the lifetime of the agent. */
export function supervision(program: string, args: readonly string[]): CompanionMaker {
  return (settings) => supervised(settings, program, args);
}

function supervised(settings: Settings, program: string, args: readonly string[]): Companion {
  const checks = parseChecks(settings);
  const restart = parseRestartPolicy(settings.restart);
  const stopSignal = parseStopSignal(settings.stopSignal);
  const { checkInterval: interval, checkRise: rise, checkFall: fall } = settings;
  const rule = { restart, hasChecks: checks.length > 0, interval, rise, fall };
  let supervisor: Supervisor | undefined;
  const over = deferred();
  const kill = (): void => supervisor?.kill();
  return {
    stopSignal,
    kill,
    signal: (signal) => supervisor?.signal(signal),

    get status() {
      return supervisor?.status;
    },

    get state() {
      return {
        command: [program, ...args],
        folder: process.cwd(),
        restart: restart.kind,
        checks: checks.map(({ kind, target }) => ({ kind, target })),
        ...(supervisor?.state ?? initialSupervisorState),
      };
    },

    begin({ ended, environment, log, tell }) {
      const guard = new Watchdog();
      // Kill the application however the agent exits, including on an uncaught exception.
      process.once("exit", kill);
      supervisor = new Supervisor(rule, {
        log,
        now,
        after: schedule,
        start: () => new ProcessApplication({ program, args, environment }, guard),
        check: () => runChecks(checks, settings.checkTimeout, environment),
        onReadyChange: (isReady) => tell(isReady ? "ready" : "starting"),
        onExit: () => {
          process.off("exit", kill);
          guard.close();
          over.resolve();
          ended();
        },
      });
      supervisor.start();
    },

    async end(spent) {
      if (supervisor === undefined) return;
      const rest = spent === undefined ? 0 : Math.max(0, settings.stopDelay - spent);
      if (rest > 0) await resolvesWithin(rest, over.promise);
      supervisor.stop(stopSignal, stopTime(settings, (spent ?? 0) + rest));
      await over.promise;
    },
  };
}

/**
 * Returns the application's grace period before SIGKILL, given the time elapsed since shutdown
 * began.
 */
export function stopTime({ stopTimeout }: Pick<Settings, "stopTimeout">, spent: Millis): Millis {
  return stopTimeout > 0 ? stopTimeout : Math.max(leastStopTime, timeToEnd - spent);
}
