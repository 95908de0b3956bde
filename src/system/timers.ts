import { type Millis, maxTimerDelay } from "../base/units.ts";

/** Calls `callback` after `delay`. Returns a function that cancels the timer. */
export function scheduleTimeout(delay: Millis, callback: () => void): () => void {
  const timer = setTimeout(callback, Math.min(Math.max(0, Math.ceil(delay)), maxTimerDelay));
  return () => clearTimeout(timer);
}

/**
 * Like {@link scheduleTimeout}, but polls the sockets first. Node.js runs overdue timers back to back, so
 * a packet would otherwise wait for a whole chain of slow callbacks.
 */
export function scheduleAfterPoll(delay: Millis, callback: () => void): () => void {
  let immediate: NodeJS.Immediate | undefined;
  const cancelTimeout = scheduleTimeout(delay, () => {
    immediate = setImmediate(callback);
  });
  return () => {
    cancelTimeout();
    clearImmediate(immediate);
  };
}

/** The signature of {@link scheduleTimeout}, so that tests can inject a fake clock. */
export type TimeoutScheduler = typeof scheduleTimeout;

/**
 * Resolves with the result of `promise`, or with undefined if it does not settle within `timeout`.
 */
export function raceTimeout<T>(
  timeout: Millis,
  promise: Promise<T>,
  clock = scheduleTimeout,
): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const cancel = clock(timeout, () => resolve(undefined));
    promise.finally(cancel).then(resolve, reject);
  });
}

/** Returns true if `promise` resolves within `timeout`. */
export async function resolvesWithin(
  timeout: Millis,
  promise: Promise<unknown>,
  clock = scheduleTimeout,
): Promise<boolean> {
  const resolved = promise.then(() => true);
  return (await raceTimeout(timeout, resolved, clock)) ?? false;
}

/**
 * Formats a date in local time as `2006/01/02 15:04:05`, with `separator` between year, month and
 * day.
 */
export function formatLocalTime(date: Date, separator: string): string {
  const pad = (value: number): string => String(value).padStart(2, "0");
  const day = [date.getFullYear(), date.getMonth() + 1, date.getDate()].map(pad);
  const time = [date.getHours(), date.getMinutes(), date.getSeconds()].map(pad);
  return `${day.join(separator)} ${time.join(":")}`;
}
