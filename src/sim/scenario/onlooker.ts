import type { Instant, Millis } from "../../base/units.js";
import type { SerfEvent } from "../../serf/events.js";
import type { Process } from "../process.js";
import type { Observer, World } from "../world.js";
import { Spread } from "./spread.js";

/** Members that were wrongly declared failed, and how often a member was told so. */
class Alarms {
  readonly members = new Set<number>();
  views = 0;

  raise(member: number): void {
    this.members.add(member);
    this.views += 1;
  }
}

/**
 * Makes measures out of what members are told, as they are told it: nothing here takes longer in a
 * larger group.
 */
export class Onlooker implements Observer {
  /** When each view was complete for the first time. */
  readonly join: Spread;
  /** By member: the news of its end, of its leave, of its tags. Set when that happens. */
  readonly ends = new Map<number, Spread>();
  readonly leaves = new Map<number, Spread>();
  readonly updates = new Map<number, Spread>();
  userEvent: Spread | undefined;
  readonly #world: World;
  readonly #indices: ReadonlyMap<string, number>;
  readonly #stalled: ReadonlySet<number>;
  /** By viewer: how many members it sees as alive. */
  readonly #known: Uint32Array;
  readonly #alarms = { well: new Alarms(), stalled: new Alarms(), leaving: new Alarms() };
  /** By viewer, then by member that is well: since when the viewer believes that it has failed. */
  readonly #believed = new Map<number, Map<number, Instant>>();
  /** How long the alarms that are over were believed. */
  readonly #refuted: Millis[] = [];

  constructor(world: World, stalled: readonly number[]) {
    this.#world = world;
    this.#indices = new Map(world.nodes.map(({ index, name }) => [name, index]));
    this.#stalled = new Set(stalled);
    this.#known = new Uint32Array(world.nodes.length);
    this.join = new Spread(world.now, new Uint8Array(world.nodes.length).fill(1));
  }

  told({ node: viewer }: Process, event: SerfEvent): void {
    const { now } = this.#world;
    if (event.kind === "user") this.userEvent?.hear(now, viewer);
    if (!("members" in event)) return;
    for (const { name } of event.members) {
      const member = this.#indices.get(name);
      if (member === undefined) continue;
      if (event.kind === "member-join") this.#meet(now, viewer, member);
      else if (event.kind === "member-failed") this.#fail(now, viewer, member);
      else if (event.kind === "member-update") this.updates.get(member)?.hear(now, viewer);
      else if (event.kind === "member-leave") {
        this.#lose(viewer);
        this.leaves.get(member)?.hear(now, viewer);
      }
    }
  }

  /** An alarm about a member that stood still or left is excused: that member was not quite well. */
  alarmReport() {
    const { leaving, stalled, well } = this.#alarms;
    // Undefined for an alarm that was believed to the end.
    const believedFor = Array.from({ length: well.views }, (_, index) => this.#refuted[index]);
    return {
      falseAlarms: { members: well.members.size, views: well.views, believedFor },
      excusedAlarms: {
        stalledMembers: stalled.members.size,
        stalledViews: stalled.views,
        leavingMembers: leaving.members.size,
        leavingViews: leaving.views,
      },
    };
  }

  #meet(now: Instant, viewer: number, member: number): void {
    const known = (this.#known[viewer] ?? 0) + 1;
    this.#known[viewer] = known;
    if (known >= this.#known.length) this.join.hear(now, viewer);
    const since = this.#believed.get(viewer)?.get(member);
    if (since === undefined) return;
    this.#believed.get(viewer)?.delete(member);
    this.#refuted.push(now - since);
  }

  #lose(viewer: number): void {
    this.#known[viewer] = Math.max(0, (this.#known[viewer] ?? 0) - 1);
  }

  #fail(now: Instant, viewer: number, member: number): void {
    this.#lose(viewer);
    const end = this.ends.get(member);
    if (end !== undefined) end.hear(now, viewer);
    else if (this.leaves.has(member)) this.#alarms.leaving.raise(member);
    else if (this.#stalled.has(member)) this.#alarms.stalled.raise(member);
    else {
      this.#alarms.well.raise(member);
      this.#believed.set(viewer, (this.#believed.get(viewer) ?? new Map()).set(member, now));
    }
  }
}
