import { longestTimer, type Millis } from "../base/units.js";

/** Calls `run` after `delay`, unless the function that is returned is called before. */
export function schedule(delay: Millis, run: () => void): () => void {
  const timer = setTimeout(run, Math.min(Math.max(0, Math.ceil(delay)), longestTimer));
  return () => clearTimeout(timer);
}

/** {@link schedule}, or a clock of a test. */
export type Schedule = typeof schedule;

/** True if `work` ended within the time. */
export async function within(time: Millis, work: Promise<unknown>): Promise<boolean> {
  let cancel = (): void => {};
  const late = new Promise<boolean>((resolve) => {
    cancel = schedule(time, () => resolve(false));
  });
  return await Promise.race([work.then(() => true), late]).finally(cancel);
}
