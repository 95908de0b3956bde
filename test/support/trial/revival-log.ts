import { type Instant, type Millis, seconds } from "../../../src/base/units.ts";
import type { ClusterSimulator } from "../../../src/sim/engine/cluster-simulator.ts";
import type { SimProcess } from "../../../src/sim/engine/sim-process.ts";
import { isDeadOrLeft, type SwimMember } from "../../../src/swim/members/member.ts";

/** A member that had failed or left in one view, and became alive there although it was down. */
export interface Revival {
  readonly at: Instant;
  readonly viewer: string;
  readonly member: string;
  /** Whether the member had failed, and was revived without a newer incarnation. */
  readonly isStale: boolean;
}

type Departure = Pick<SwimMember, "incarnation" | "state">;

/** How long a member's last messages may still be gossiped after it has stopped. */
const disseminationTime: Millis = seconds(3);

/** Records the revivals of one simulation run. */
export class RevivalLog {
  readonly revivals: Revival[] = [];
  readonly #world: ClusterSimulator;
  /** For each process, the members that have failed or left in its view. */
  readonly #departed = new Map<SimProcess, Map<string, Departure>>();
  /** When a process with each name was last running. */
  readonly #lastStepAt = new Map<string, Instant>();

  constructor(world: ClusterSimulator) {
    this.#world = world;
  }

  onStep(viewer: SimProcess): void {
    const { now } = this.#world;
    this.#lastStepAt.set(viewer.name, now);
    const departed = this.#departed.get(viewer) ?? new Map<string, Departure>();
    this.#departed.set(viewer, departed);
    for (const member of viewer.serf.swimMembers()) {
      const { incarnation, name, state } = member;
      const departure = departed.get(name);
      if (isDeadOrLeft(member)) departed.set(name, { incarnation, state });
      else if (departure !== undefined) {
        departed.delete(name);
        const isStale = departure.state === "dead" && incarnation <= departure.incarnation;
        if (this.#isDown(name))
          this.revivals.push({ at: now, viewer: viewer.name, member: name, isStale });
      }
    }
  }

  #isDown(name: string): boolean {
    if (this.#world.processes().some((process) => process.name === name)) return false;
    return this.#world.now - (this.#lastStepAt.get(name) ?? 0) > disseminationTime;
  }
}
