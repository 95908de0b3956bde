import { OperatorError } from "../base/errors.js";
import type { Millis } from "../base/units.js";

/**
 * Among real agents a claim that gossip happened to miss comes with the next push/pull, up to 30 s later; and a busy
 * machine takes its time to start a process.
 */
export const patience: Millis = Number(process.env.TEST_PATIENCE_MS ?? 60_000);

type Probe<T> = () => T | Promise<T>;

export interface WaitOptions {
  readonly timeout?: Millis;
  readonly every?: Millis;
  /** An agent that does not answer is a failure at once. */
  readonly isStrict?: boolean;
  /** What to show if the wait was in vain. */
  readonly last?: () => unknown;
}

export function pause(delay: Millis): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, delay));
}

/** Whether `probe` gives true within `limit`. */
export async function holds(probe: Probe<boolean>, limit: Millis, every = 20): Promise<boolean> {
  const end = performance.now() + limit;
  while (!(await probe())) {
    if (performance.now() > end) return false;
    await pause(every);
  }
  return true;
}

/**
 * Waits until `probe` gives something other than undefined or false; fails with what was last seen. An agent that
 * does not answer yet, as on a busy machine, is asked again.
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

/** As {@link until}, where time matters: it is strict, looks more often, and resolves with how long it took. */
export async function waitUntil(
  what: string,
  probe: Probe<boolean>,
  options: WaitOptions = {},
): Promise<Millis> {
  const began = performance.now();
  await until(what, probe, { every: 10, isStrict: true, ...options });
  return performance.now() - began;
}

/** What `work` gives; an error if that takes longer than `limit`, whatever becomes of it then. */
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
