import type { HandlerRun, HandlerStatus } from "./handler-run.ts";

/**
 * Returns the run because of which a handler counts as failing, if it does. A success for one event
 * does not hide the failure of another that is still being retried.
 */
export function findFailedRun({ lastRun, retriedRun }: HandlerStatus): HandlerRun | undefined {
  return lastRun !== null && lastRun.result !== "ok" ? lastRun : retriedRun;
}
