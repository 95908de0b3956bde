import type { Millis } from "../base/units.ts";

/** A series of stalls in which an agent's process did not run. */
export interface Starvation {
  /** Time since the last of the stalls. */
  readonly ageMillis: Millis;
  readonly longestStallMillis: Millis;
}

/** The warning of both the agent's log and `gossipd doctor`. */
export const starvationSummary = "agent is stalling repeatedly, probably for lack of CPU or memory";

/**
 * Returns the remedy for a starved agent. `hasApplication` is true under `gossipd run`.
 *
 * A container at its memory limit stalls in the same way, because the kernel keeps evicting the
 * program's pages and reading them back.
 */
export function suggestMoreResources(hasApplication: boolean): string {
  const cpuRemedy = hasApplication
    ? "raise the CPU limit, or lower the application's priority: gossipd run ... -- nice -n 19 APP"
    : "raise the CPU limit, or reduce the load of the processes that share the agent's CPU";
  return `if memory use is at its limit, raise the memory limit; otherwise, ${cpuRemedy}`;
}
