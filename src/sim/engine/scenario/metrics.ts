import type { Instant, Millis } from "../../../base/units.ts";
import type { SerfEvent } from "../../../serf/events.ts";
import type { ClusterSimulator, SimulationObserver } from "../cluster-simulator.ts";
import type { SimProcess } from "../sim-process.ts";
import { DisseminationTracker } from "./dissemination.ts";

/**
 * Counts false positives: the members wrongly declared failed, and the number of times that a node
 * marked one as failed.
 */
class FalsePositives {
  readonly members = new Set<number>();
  views = 0;

  record(member: number): void {
    this.members.add(member);
    this.views += 1;
  }
}

/**
 * Collects a scenario's metrics from member events as they are emitted. The cost per event does not
 * depend on the cluster size.
 */
export class ScenarioMetrics implements SimulationObserver {
  /** Tracks when each node first saw the complete cluster. */
  readonly join: DisseminationTracker;
  /**
   * The disseminations in progress, keyed by the member that they concern or come from. See {@link
   * track}.
   */
  readonly trackers = {
    event: new Map<number, DisseminationTracker>(),
    tags: new Map<number, DisseminationTracker>(),
    leave: new Map<number, DisseminationTracker>(),
    end: new Map<number, DisseminationTracker>(),
  };
  readonly #world: ClusterSimulator;
  readonly #indices: ReadonlyMap<string, number>;
  /**
   * Indexed by node. The value is 1 for each node that stays in the cluster and should receive
   * every update.
   */
  readonly #audience: Uint8Array;
  readonly #stalled: ReadonlySet<number>;
  /** Number of members that each node considers alive. */
  readonly #aliveCounts: Uint32Array;
  readonly #falsePositives = {
    well: new FalsePositives(),
    stalled: new FalsePositives(),
    leaving: new FalsePositives(),
  };
  /** For each observer, the healthy members that it considers failed, and since when. */
  readonly #failedSince = new Map<number, Map<number, Instant>>();
  /** Durations of the false positives that have been refuted. */
  readonly #refutationTimes: Millis[] = [];

  constructor(world: ClusterSimulator, staying: readonly number[], stalled: readonly number[]) {
    this.#world = world;
    this.#indices = new Map(world.nodes.map(({ index, name }) => [name, index]));
    this.#audience = new Uint8Array(world.nodes.length);
    for (const node of staying) this.#audience[node] = 1;
    this.#stalled = new Set(stalled);
    this.#aliveCounts = new Uint32Array(world.nodes.length);
    this.join = new DisseminationTracker(world.now, new Uint8Array(world.nodes.length).fill(1));
  }

  /** Starts tracking the dissemination of an update about `member`. */
  track(kind: keyof ScenarioMetrics["trackers"], member: number): DisseminationTracker {
    const tracker = new DisseminationTracker(this.#world.now, this.#audience, member);
    this.trackers[kind].set(member, tracker);
    return tracker;
  }

  onEvent({ node: observer }: SimProcess, event: SerfEvent): void {
    const { now } = this.#world;
    if (event.kind === "user")
      for (const tracker of this.trackers.event.values()) tracker.recordReceipt(now, observer);
    if (!("members" in event)) return;
    for (const { name } of event.members) {
      const member = this.#indices.get(name);
      if (member === undefined) continue;
      if (event.kind === "member-join") this.#onJoin(now, observer, member);
      else if (event.kind === "member-failed") this.#onFailed(now, observer, member);
      else if (event.kind === "member-update")
        this.trackers.tags.get(member)?.recordReceipt(now, observer);
      else if (event.kind === "member-leave") {
        this.#decrementAlive(observer);
        this.trackers.leave.get(member)?.recordReceipt(now, observer);
      }
    }
  }

  /**
   * Reports false positives. Those about a stalled or leaving member are counted separately,
   * because that member was not fully healthy.
   */
  reportFalsePositives() {
    const { leaving, stalled, well } = this.#falsePositives;
    // Collect the duration of each false positive, or undefined if it was never refuted.
    const believedFor = Array.from(
      { length: well.views },
      (_, index) => this.#refutationTimes[index],
    );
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

  #onJoin(now: Instant, observer: number, member: number): void {
    const aliveCount = (this.#aliveCounts[observer] ?? 0) + 1;
    this.#aliveCounts[observer] = aliveCount;
    if (aliveCount >= this.#aliveCounts.length) this.join.recordReceipt(now, observer);
    const since = this.#failedSince.get(observer)?.get(member);
    if (since === undefined) return;
    this.#failedSince.get(observer)?.delete(member);
    this.#refutationTimes.push(now - since);
  }

  #decrementAlive(observer: number): void {
    this.#aliveCounts[observer] = Math.max(0, (this.#aliveCounts[observer] ?? 0) - 1);
  }

  #onFailed(now: Instant, observer: number, member: number): void {
    this.#decrementAlive(observer);
    const end = this.trackers.end.get(member);
    if (end !== undefined) end.recordReceipt(now, observer);
    else if (this.trackers.leave.has(member)) this.#falsePositives.leaving.record(member);
    else if (this.#stalled.has(member)) this.#falsePositives.stalled.record(member);
    else {
      this.#falsePositives.well.record(member);
      this.#failedSince.set(
        observer,
        (this.#failedSince.get(observer) ?? new Map()).set(member, now),
      );
    }
  }
}
