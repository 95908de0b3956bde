import type { Millis } from "../base/units.js";

/** A series of stalls in which an agent's process did not run. */
export interface Starvation {
  /** Time since the last of the stalls. */
  readonly ageMillis: Millis;
  readonly longestStallMillis: Millis;
}

/** The warning of both the agent's log and `gossipd doctor`. */
export const starvationSummary = "agent is stalling repeatedly, probably for lack of CPU";

/** Returns the remedy for a starved agent. `hasApplication` is true under `gossipd run`. */
export function suggestMoreCpu(hasApplication: boolean): string {
  return hasApplication
    ? "raise the CPU limit, or lower the application's priority: gossipd run ... -- nice -n 19 APP"
    : "raise the CPU limit, or reduce the load of the processes that share the agent's CPU";
}
