import type { Instant, Millis } from "../../../base/units.js";
import type { SerfEvent } from "../../../serf/events.js";
import type { Process } from "../process.js";
import type { Observer, World } from "../world.js";
import { Spread } from "./spread.js";

/** Counts false positives: the members wrongly declared failed, and how many views recorded it. */
class Alarms {
  readonly members = new Set<number>();
  views = 0;

  raise(member: number): void {
    this.members.add(member);
    this.views += 1;
  }
}

/**
 * Collects a scenario's metrics from member events as they are emitted. The cost per event does not
 * depend on the cluster size.
 */
export class Onlooker implements Observer {
  /** Tracks when each node first saw the complete cluster. */
  readonly join: Spread;
  /**
   * The disseminations in progress, keyed by the member that they concern or come from. See {@link
   * track}.
   */
  readonly news = {
    event: new Map<number, Spread>(),
    tags: new Map<number, Spread>(),
    leave: new Map<number, Spread>(),
    end: new Map<number, Spread>(),
  };
  readonly #world: World;
  readonly #indices: ReadonlyMap<string, number>;
  /** 1 for each node that stays in the cluster and should receive every update. */
  readonly #audience: Uint8Array;
  readonly #stalled: ReadonlySet<number>;
  /** Number of members that each node considers alive. */
  readonly #known: Uint32Array;
  readonly #alarms = { well: new Alarms(), stalled: new Alarms(), leaving: new Alarms() };
  /** For each observer, the healthy members that it considers failed, and since when. */
  readonly #believed = new Map<number, Map<number, Instant>>();
  /** Durations of the false positives that have been refuted. */
  readonly #refuted: Millis[] = [];

  constructor(world: World, staying: readonly number[], stalled: readonly number[]) {
    this.#world = world;
    this.#indices = new Map(world.nodes.map(({ index, name }) => [name, index]));
    this.#audience = new Uint8Array(world.nodes.length);
    for (const node of staying) this.#audience[node] = 1;
    this.#stalled = new Set(stalled);
    this.#known = new Uint32Array(world.nodes.length);
    this.join = new Spread(world.now, new Uint8Array(world.nodes.length).fill(1));
  }

  /** Starts tracking the dissemination of an update about `member`. */
  expect(kind: keyof Onlooker["news"], member: number): Spread {
    const spread = new Spread(this.#world.now, this.#audience, member);
    this.news[kind].set(member, spread);
    return spread;
  }

  told({ node: viewer }: Process, event: SerfEvent): void {
    const { now } = this.#world;
    if (event.kind === "user")
      for (const spread of this.news.event.values()) spread.hear(now, viewer);
    if (!("members" in event)) return;
    for (const { name } of event.members) {
      const member = this.#indices.get(name);
      if (member === undefined) continue;
      if (event.kind === "member-join") this.#meet(now, viewer, member);
      else if (event.kind === "member-failed") this.#fail(now, viewer, member);
      else if (event.kind === "member-update") this.news.tags.get(member)?.hear(now, viewer);
      else if (event.kind === "member-leave") {
        this.#lose(viewer);
        this.news.leave.get(member)?.hear(now, viewer);
      }
    }
  }

  /**
   * Reports false positives. Those about a stalled or leaving member are counted separately,
   * because that member was not fully healthy.
   */
  alarmReport() {
    const { leaving, stalled, well } = this.#alarms;
    // Undefined for a false positive that was never refuted.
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
    const end = this.news.end.get(member);
    if (end !== undefined) end.hear(now, viewer);
    else if (this.news.leave.has(member)) this.#alarms.leaving.raise(member);
    else if (this.#stalled.has(member)) this.#alarms.stalled.raise(member);
    else {
      this.#alarms.well.raise(member);
      this.#believed.set(viewer, (this.#believed.get(viewer) ?? new Map()).set(member, now));
    }
  }
}
