import { type Millis, maxTimerDelay } from "../base/units.js";

/** Calls `callback` after `delay`. Returns a function that cancels the timer. */
export function schedule(delay: Millis, run: () => void): () => void {
  const timer = setTimeout(run, Math.min(Math.max(0, Math.ceil(delay)), maxTimerDelay));
  return () => clearTimeout(timer);
}

/** The signature of {@link schedule}, so that tests can inject a fake clock. */
export type Schedule = typeof schedule;

/**
 * Resolves with the result of `promise`, or with undefined if it does not settle within `timeout`.
 */
export function inTime<T>(
  time: Millis,
  work: Promise<T>,
  clock = schedule,
): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const cancel = clock(time, () => resolve(undefined));
    work.finally(cancel).then(resolve, reject);
  });
}

/** Returns true if `promise` resolves within `timeout`. */
export async function within(time: Millis, work: Promise<unknown>): Promise<boolean> {
  const ended = work.then(() => true);
  return (await inTime(time, ended)) ?? false;
}

/**
 * Formats a date in local time as `2006/01/02 15:04:05`, with `separator` between year, month and
 * day.
 */
export function localTime(date: Date, separator: string): string {
  const two = (value: number): string => String(value).padStart(2, "0");
  const day = [date.getFullYear(), date.getMonth() + 1, date.getDate()].map(two);
  const clock = [date.getHours(), date.getMinutes(), date.getSeconds()].map(two);
  return `${day.join(separator)} ${clock.join(":")}`;
}
