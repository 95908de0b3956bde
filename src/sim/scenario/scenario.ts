import { type Random, shuffle } from "../../base/random.js";
import type { Millis } from "../../base/units.js";
import type { Timing } from "../../swim/config.js";
import type { Conditions } from "../network.js";

/** A group, what befalls it, and for how long it is watched. The same scenario gives the same report. */
export interface Scenario {
  readonly nodes: number;
  /** How many members have which fate; at least two have none, and stay. */
  readonly killed: number;
  readonly hostsLost: number;
  readonly leaving: number;
  readonly stalled: number;
  readonly seed: number;
  /** How the group begins: `cold`, all at once and all join the first; or `settled` long ago. */
  readonly start: "cold" | "settled";
  readonly timing: Timing;
  readonly conditions: Conditions;
  readonly compression: boolean;
  /** Whether refused connections count as evidence of a crash. */
  readonly refusals: boolean;
  /** How long nothing happens, for the steady traffic. */
  readonly steady: Millis;
  /** Kills happen by chance within so long; 0: all at the same moment. */
  readonly killSpread: Millis;
  /** How long stalled members stand still. */
  readonly stallTime: Millis;
  /**
   * How long the group is watched after the faults began; undefined: until all members know of all, and
   * at most as long as the longest suspicion lasts.
   */
  readonly watch: Millis | undefined;
}

/** The members of each fate, and a flag for each that stays: these are to hear all news. */
export function drawRoles(scenario: Scenario, random: Random) {
  const staying = Array.from({ length: scenario.nodes }, (_, index) => index);
  shuffle(random, staying);
  const killed = staying.splice(0, scenario.killed);
  const hostsLost = staying.splice(0, scenario.hostsLost);
  const leaving = staying.splice(0, scenario.leaving);
  const stalled = staying.splice(0, scenario.stalled);
  const audience = new Uint8Array(scenario.nodes);
  for (const node of staying) audience[node] = 1;
  return { killed, hostsLost, leaving, stalled, staying, audience };
}
