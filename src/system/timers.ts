import { longestTimer, type Millis } from "../base/units.js";

/** Calls `run` after `delay`, unless the function that is returned is called before. */
export function schedule(delay: Millis, run: () => void): () => void {
  const timer = setTimeout(run, Math.min(Math.max(0, Math.ceil(delay)), longestTimer));
  return () => clearTimeout(timer);
}

/** {@link schedule}, or a clock of a test. */
export type Schedule = typeof schedule;

/** What `work` comes to; undefined if that takes longer than `time`. */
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

/** True if `work` ended within the time. */
export async function within(time: Millis, work: Promise<unknown>): Promise<boolean> {
  const ended = work.then(() => true);
  return (await inTime(time, ended)) ?? false;
}

/** `2006/01/02 15:04:05` by this machine's clock, with `separator` between the parts of the day. */
export function localTime(date: Date, separator: string): string {
  const two = (value: number): string => String(value).padStart(2, "0");
  const day = [date.getFullYear(), date.getMonth() + 1, date.getDate()].map(two);
  const clock = [date.getHours(), date.getMinutes(), date.getSeconds()].map(two);
  return `${day.join(separator)} ${clock.join(":")}`;
}
