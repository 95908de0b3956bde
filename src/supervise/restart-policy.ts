import { constants } from "node:os";
import { OperatorError } from "../base/errors.ts";
import { type BackoffRange, computeBackoff } from "../base/time/backoff.ts";
import { type Millis, seconds } from "../base/units.ts";

/** Determines whether an application that exits on its own is restarted. */
export type RestartPolicy =
  | { readonly kind: "no" }
  | { readonly kind: "on-failure"; readonly limit: number }
  | { readonly kind: "always" };

/**
 * Parses `no`, `on-failure`, `on-failure:N` or `always`. Throws {@link OperatorError} otherwise.
 */
export function parseRestartPolicy(text: string): RestartPolicy {
  if (text === "no" || text === "always") return { kind: text };
  const [, limit] = /^on-failure(?::([1-9]\d{0,8}))?$/.exec(text) ?? [undefined, ""];
  if (limit === "") {
    throw new OperatorError(
      `-restart (restart): invalid policy ${JSON.stringify(text)} (expected no, on-failure, on-failure:N or always)`,
    );
  }
  return { kind: "on-failure", limit: limit === undefined ? Number.POSITIVE_INFINITY : +limit };
}

const restartBackoff: BackoffRange = [100, seconds(30)];

/** Uptime after which the application is considered stable and the backoff is reset. */
const stableUptime: Millis = seconds(10);

/** Applies the restart policy and computes the exponential backoff between restarts. */
export class RestartBackoff {
  readonly #policy: RestartPolicy;
  /** Number of consecutive restarts since the application was last stable. */
  #attempts = 0;

  constructor(policy: RestartPolicy) {
    this.#policy = policy;
  }

  /**
   * Returns the delay before restarting an application that exited with `status` after `uptime`, or
   * undefined if it must not be restarted.
   */
  nextDelay(uptime: Millis, status: number): Millis | undefined {
    const policy = this.#policy;
    if (uptime >= stableUptime) this.#attempts = 0;
    if (policy.kind === "no") return undefined;
    if (policy.kind === "on-failure" && (status === 0 || this.#attempts >= policy.limit)) {
      return undefined;
    }
    const delay = computeBackoff(restartBackoff, this.#attempts);
    this.#attempts += 1;
    return delay;
  }
}

/**
 * Parses a signal name or number such as `TERM`, `SIGTERM` or `15`. Returns undefined if the setting is
 * empty, and throws {@link OperatorError} if the signal is unknown.
 */
export function parseStopSignal(text: string): NodeJS.Signals | undefined {
  if (text === "") return undefined;
  const upper = text.toUpperCase();
  const signalName = upper.startsWith("SIG") ? upper : `SIG${upper}`;
  for (const [name, number] of Object.entries(constants.signals)) {
    if (name === signalName || String(number) === text) return name as NodeJS.Signals;
  }
  throw new OperatorError(
    `-stop-signal (stop_signal): unknown signal ${JSON.stringify(text)} (expected a number or a name such as TERM, QUIT or INT)`,
  );
}
