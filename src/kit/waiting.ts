import { OperatorError } from "../base/errors.js";
import type { Millis } from "../base/units.js";

/**
 * Default timeout for waits. With real agents, an update that gossip missed arrives with the next
 * push/pull, up to 30 s later, and a busy machine is slow to start processes.
 */
export const patience: Millis = Number(process.env.TEST_PATIENCE_MS ?? 60_000);

type Probe<T> = () => T | Promise<T>;

export interface WaitOptions {
  readonly timeout?: Millis;
  readonly every?: Millis;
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
export async function holds(probe: Probe<boolean>, limit: Millis, every = 20): Promise<boolean> {
  const end = performance.now() + limit;
  while (!(await probe())) {
    if (performance.now() > end) return false;
    await pause(every);
  }
  return true;
}

/**
 * Polls `check` until it returns a value other than undefined or false, and returns that value. An
 * `OperatorError`, such as from an agent that is not reachable yet, is retried. On timeout, throws
 * with the last observed state.
 */
export async function until<T>(
  what: string,
  probe: Probe<T | undefined | false>,
  { timeout = patience, every = 50, isStrict = false, last }: WaitOptions = {},
): Promise<T> {
  let found: T | undefined | false;
  let silence = "";
  const look = async (): Promise<boolean> => {
    try {
      found = await probe();
      silence = "";
    } catch (thrown) {
      if (isStrict || !(thrown instanceof OperatorError)) throw thrown;
      silence = `; ${thrown.message}`;
    }
    return found !== undefined && found !== false;
  };
  if (await holds(look, timeout, every)) return found as T;
  const seen = last === undefined ? "" : `; last seen: ${shown(last())}`;
  throw new Error(`waited ${timeout} ms in vain: ${what}${seen}${silence}`);
}

/**
 * Like {@link eventually}, but for timing measurements: it is strict, polls more often, and
 * resolves with the elapsed time.
 */
export async function waitUntil(
  what: string,
  probe: Probe<boolean>,
  options: WaitOptions = {},
): Promise<Millis> {
  const began = performance.now();
  await until(what, probe, { every: 10, isStrict: true, ...options });
  return performance.now() - began;
}

/**
 * Resolves with the result of `promise`, or rejects after `timeout`. The underlying work is not
 * cancelled.
 */
export function within<T>(what: string, limit: Millis, work: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const late = (): void => reject(new Error(`${what} took longer than ${limit / 1_000} s`));
    const timer = setTimeout(late, limit);
    work.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

function shown(value: unknown): string {
  return typeof value === "string" ? value : JSON.stringify(value);
}
