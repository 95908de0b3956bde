import { OperatorError } from "../../../src/base/errors.ts";
import type { Millis } from "../../../src/base/units.ts";

/**
 * Default timeout for waits. With real agents, an update that gossip missed arrives with the next
 * push/pull, up to 30 s later, and a busy machine is slow to start processes.
 */
export const defaultWaitTimeout: Millis = Number(process.env.TEST_WAIT_TIMEOUT_MS ?? 60_000);

type Check<T> = () => T | Promise<T>;

export interface WaitOptions {
  readonly timeout?: Millis;
  readonly interval?: Millis;
  /**
   * Whether an `OperatorError`, such as an unreachable agent, fails immediately instead of being
   * retried.
   */
  readonly isStrict?: boolean;
  /** Returns the last observed state, for the timeout error. */
  readonly last?: () => unknown;
}

export function pause(delay: Millis): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, delay));
}

/** Polls `check` and returns true if it succeeds within `timeout`. */
export async function pollUntil(
  check: Check<boolean>,
  timeout: Millis,
  interval = 20,
): Promise<boolean> {
  const end = performance.now() + timeout;
  while (!(await check())) {
    if (performance.now() > end) return false;
    await pause(interval);
  }
  return true;
}

/**
 * Polls `check` until it returns a value other than undefined or false, and returns that value. An
 * `OperatorError`, such as from an agent that is not reachable yet, is retried. On timeout, throws
 * with the last observed state.
 */
export async function eventually<T>(
  description: string,
  check: Check<T | undefined | false>,
  { timeout = defaultWaitTimeout, interval = 50, isStrict = false, last }: WaitOptions = {},
): Promise<T> {
  let result: T | undefined | false;
  let lastError = "";
  const attempt = async (): Promise<boolean> => {
    try {
      result = await check();
      lastError = "";
    } catch (error) {
      if (isStrict || !(error instanceof OperatorError)) throw error;
      lastError = `; ${error.message}`;
    }
    return result !== undefined && result !== false;
  };
  if (await pollUntil(attempt, timeout, interval)) return result as T;
  const lastSeen = last === undefined ? "" : `; last seen: ${formatValue(last())}`;
  throw new Error(`waited ${timeout} ms in vain: ${description}${lastSeen}${lastError}`);
}

/**
 * Like {@link eventually}, but for timing measurements: it is strict, polls more often, and
 * resolves with the elapsed time.
 */
export async function timeUntil(
  description: string,
  check: Check<boolean>,
  options: WaitOptions = {},
): Promise<Millis> {
  const startedAt = performance.now();
  await eventually(description, check, { interval: 10, isStrict: true, ...options });
  return performance.now() - startedAt;
}

/**
 * Resolves with the result of `promise`, or rejects after `timeout`. The underlying work is not
 * cancelled.
 */
export function withDeadline<T>(
  description: string,
  timeout: Millis,
  promise: Promise<T>,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const onTimeout = (): void =>
      reject(new Error(`${description} took longer than ${timeout / 1_000} s`));
    const timer = setTimeout(onTimeout, timeout);
    promise.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

function formatValue(value: unknown): string {
  return typeof value === "string" ? value : JSON.stringify(value);
}
