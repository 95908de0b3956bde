import { sameAddress } from "#base/address.js";
import type { Bytes, Instant, Millis } from "#base/units.js";
import type { SerfEvent } from "#serf/events.js";
import type { SimProcess } from "#sim/process.js";
import type { World, WorldObserver } from "#sim/world.js";
import type { Timing } from "#swim/config.js";
import {
  type Bounds,
  checkBounds,
  checkPacket,
  checkSelf,
  clockCheck,
  DeliveryCheck,
  incarnationCheck,
  sequenceCheck,
  Violation,
} from "./checkers.js";

/**
 * Larger clusters are checked only on a sample of steps, because each check is linear in the
 * cluster size.
 */
const smallGroup = 40;

/**
 * A node may give up its name only if a conflicting process was active within this time, which
 * covers the vote and shutdown.
 */
const rivalTime: Millis = 30_000;

/** A node counts as healthy once it has had no fault for this long. */
const sparedTime: Millis = 10_000;

/** Creates the invariant checks and monitoring state for one process. */
function lifeOf(process: SimProcess, timing: Timing) {
  return {
    checkIncarnations: incarnationCheck(process, timing.gossipToTheDeadTime),
    checkClocks: clockCheck(process, process.recovered),
    checkSequence: sequenceCheck(process.name),
    delivery: new DeliveryCheck(process.name, process.recovered),
    /** Virtual time of the process's last input. */
    lastAt: process.startedAt,
    /**
     * Time since which the process has seen each member as failed or leaving, updated by
     * `checkFailedViews`.
     */
    goneSince: new Map<string, Instant>(),
  };
}

/**
 * Checks the safety invariants after every step of every process. Throws {@link Violation} if one
 * fails.
 */
export class Watch implements WorldObserver {
  readonly #world: World;
  readonly #timing: Timing;
  readonly #bounds: Bounds;
  readonly disturbances = new Disturbances();
  /** The checks of every process that has ever run. */
  readonly lives = new Map<SimProcess, ReturnType<typeof lifeOf>>();
  #touches = 0;
  /**
   * Number of times that a healthy member declared another healthy member failed. This can happen
   * while other members have faults, but should be rare.
   */
  falseAlarms = 0;

  constructor(world: World, timing: Timing, bounds: Bounds) {
    this.#world = world;
    this.#timing = timing;
    this.#bounds = bounds;
  }

  onStart(process: SimProcess): void {
    this.lives.set(process, lifeOf(process, this.#timing));
  }

  onStep(process: SimProcess): void {
    this.#touches += 1;
    const { nodes, now } = this.#world;
    const life = this.lives.get(process);
    if (life === undefined) return;
    life.lastAt = now;
    if (nodes.length > smallGroup && this.#touches % nodes.length !== 0) return;
    life.checkIncarnations(process.now);
    life.checkClocks();
    checkBounds(process, this.#bounds);
    checkSelf(process);
  }

  onSend(process: SimProcess, payload: Bytes): void {
    checkPacket(process.name, payload);
  }

  onEvent(process: SimProcess, event: SerfEvent): void {
    const life = this.lives.get(process);
    life?.delivery.told(event);
    life?.checkSequence(event);
    if (event.kind !== "member-failed") return;
    const { now } = this.#world;
    const calm = calmTime(this.#timing);
    for (const { name } of event.members) {
      const failed = this.#only(name);
      if (failed === undefined) continue;
      if (this.#isSpared(process) && this.#isSpared(failed)) this.falseAlarms += 1;
      if (!this.disturbances.sparesAll(now, calm) || now - failed.startedAt < calm) continue;
      throw new Violation("nobody fails in a calm", `${process.name} takes ${name} for failed`);
    }
  }

  onStop(process: SimProcess, reason: string): void {
    const { now } = this.#world;
    this.disturbances.strike(now);
    for (const [other, { lastAt }] of this.lives) {
      if (other === process || other.name !== process.name) continue;
      if (other.up || now - lastAt <= rivalTime) return;
    }
    throw new Violation("nobody loses a name without a rival", `${process.name}: ${reason}`);
  }

  /**
   * Checks that a healthy member does not stay failed in a healthy member's view, provided that at
   * least half of the cluster has been healthy for long enough. Call this periodically, also while
   * faults are active.
   */
  lookAtPairs(): void {
    const { now } = this.#world;
    const patience = 2 * calmTime(this.#timing);
    const here = this.#world.processes();
    const spared = here.filter((process) => this.#isSpared(process, patience));
    const isCertain = 2 * spared.length >= here.length;
    for (const viewer of here) {
      const since = this.lives.get(viewer)?.goneSince;
      if (since === undefined) continue;
      const before = new Map(since);
      since.clear();
      for (const { address, name, status } of viewer.serf.members()) {
        if (status !== "failed" && status !== "leaving") continue;
        const from = before.get(name) ?? now;
        since.set(name, from);
        const member = this.#only(name);
        if (!isCertain || now - from < patience || member === undefined) continue;
        if (!spared.includes(viewer) || !spared.includes(member)) continue;
        if (!sameAddress(member.address, address) || member.serf.state !== "alive") continue;
        throw new Violation(
          "nobody stays failed who is here",
          `${viewer.name} holds ${name} for ${status} since ${from / 1_000} s`,
        );
      }
    }
  }

  #isSpared({ node, startedAt, up }: SimProcess, time = sparedTime): boolean {
    const { now } = this.#world;
    return up && now - startedAt >= time && this.disturbances.spares(node, now, time);
  }

  /** Returns the running process with this name, or undefined unless there is exactly one. */
  #only(name: string): SimProcess | undefined {
    const [one, another] = this.#world.processes().filter((process) => process.name === name);
    return another === undefined ? one : undefined;
  }
}

/**
 * Returns the fault-free time after which no member should consider another failed: the longest
 * suspicion timeout of a small cluster plus two push/pull intervals.
 */
function calmTime(timing: Timing): Millis {
  const { probeInterval, pushPullInterval, suspicionMaxTimeoutMult, suspicionMult } = timing;
  const suspicion = 1.5 * suspicionMult * probeInterval * suspicionMaxTimeoutMult;
  return Math.max(120_000, suspicion + 2 * pushPullInterval);
}

/** Tracks which nodes have active faults and when their last fault ended. */
class Disturbances {
  /** For each node, the number of active faults and the time at which the last one ended. */
  readonly #active = new Map<number, number>();
  readonly #endedAt = new Map<number, Instant>();
  #allEndedAt: Instant = Number.NEGATIVE_INFINITY;
  #anyActive = 0;

  begin(nodes: readonly number[]): void {
    this.#anyActive += 1;
    for (const node of nodes) this.#active.set(node, (this.#active.get(node) ?? 0) + 1);
  }

  end(now: Instant, nodes: readonly number[]): void {
    this.#anyActive -= 1;
    this.#allEndedAt = now;
    for (const node of nodes) {
      this.#active.set(node, (this.#active.get(node) ?? 0) - 1);
      this.#endedAt.set(node, now);
    }
  }

  /** Records an instantaneous fault that affects the whole cluster. */
  strike(now: Instant): void {
    this.#allEndedAt = now;
  }

  /** Returns true if `node` has had no fault for at least `time`. */
  spares(node: number, now: Instant, time: Millis): boolean {
    if ((this.#active.get(node) ?? 0) > 0) return false;
    return now - (this.#endedAt.get(node) ?? Number.NEGATIVE_INFINITY) >= time;
  }

  /** Returns true if no node has had a fault for at least `time`. */
  sparesAll(now: Instant, time: Millis): boolean {
    return this.#anyActive === 0 && now - this.#allEndedAt >= time;
  }
}
