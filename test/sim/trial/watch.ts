import { sameAddress } from "#base/address.js";
import type { Bytes, Instant, Millis } from "#base/units.js";
import type { SerfEvent } from "#serf/events.js";
import type { Process } from "#sim/process.js";
import type { Observer, World } from "#sim/world.js";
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

/** Groups larger than this are looked at now and then only: a look costs as much as the group is large. */
const smallGroup = 40;

/** A member that takes another's name was here so shortly before at least: time to vote, and to end. */
const rivalTime: Millis = 30_000;

/** A member that had no trouble for so long is not to blame for what comes of it. */
const sparedTime: Millis = 10_000;

/** The checks of one life, and what the watch remembers of it. */
function lifeOf(process: Process, timing: Timing) {
  return {
    checkIncarnations: incarnationCheck(process, timing.gossipToTheDeadTime),
    checkClocks: clockCheck(process, process.recovered),
    checkSequence: sequenceCheck(process.name),
    delivery: new DeliveryCheck(process.name, process.recovered),
    /** When it was given an input last, in virtual time. */
    lastAt: process.startedAt,
    /** Since when it sees a name as gone, at each look at all pairs. */
    goneSince: new Map<string, Instant>(),
  };
}

/** Looks at every process after every step: what must never happen, has it? Throws {@link Violation}. */
export class Watch implements Observer {
  readonly #world: World;
  readonly #timing: Timing;
  readonly #bounds: Bounds;
  readonly disturbances = new Disturbances();
  /** All processes that there were. */
  readonly lives = new Map<Process, ReturnType<typeof lifeOf>>();
  #touches = 0;
  /**
   * How often a member in no trouble was told that another failed that was in none either. That may
   * be, while others are in trouble; but seldom.
   */
  falseAlarms = 0;

  constructor(world: World, timing: Timing, bounds: Bounds) {
    this.#world = world;
    this.#timing = timing;
    this.#bounds = bounds;
  }

  started(process: Process): void {
    this.lives.set(process, lifeOf(process, this.#timing));
  }

  touched(process: Process): void {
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

  sent(process: Process, payload: Bytes): void {
    checkPacket(process.name, payload);
  }

  told(process: Process, event: SerfEvent): void {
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

  stopped(process: Process, reason: string): void {
    const { now } = this.#world;
    this.disturbances.strike(now);
    for (const [other, { lastAt }] of this.lives) {
      if (other === process || other.name !== process.name) continue;
      if (other.up || now - lastAt <= rivalTime) return;
    }
    throw new Violation("nobody loses a name without a rival", `${process.name}: ${reason}`);
  }

  /**
   * Also while others are in trouble: if a member, its viewer and half of the group were spared for long,
   * the viewer does not see the member as failed all that time. To be called now and then.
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

  #isSpared({ node, startedAt, up }: Process, time = sparedTime): boolean {
    const { now } = this.#world;
    return up && now - startedAt >= time && this.disturbances.spares(node, now, time);
  }

  /** The one process of this name that is up; undefined if there are none or more. */
  #only(name: string): Process | undefined {
    const [one, another] = this.#world.processes().filter((process) => process.name === name);
    return another === undefined ? one : undefined;
  }
}

/**
 * After so long without any fault no member has reason to see another as failed: the longest suspicion
 * of a small group, and a few exchanges.
 */
function calmTime(timing: Timing): Millis {
  const { probeInterval, pushPullInterval, suspicionMaxTimeoutMult, suspicionMult } = timing;
  const suspicion = 1.5 * suspicionMult * probeInterval * suspicionMaxTimeoutMult;
  return Math.max(120_000, suspicion + 2 * pushPullInterval);
}

/** Keeps in mind for which nodes something was wrong, and until when. */
class Disturbances {
  /** By node: how many faults it has now, and when the last one ended. */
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

  /** Something went wrong for all, at this moment. */
  strike(now: Instant): void {
    this.#allEndedAt = now;
  }

  /** True if nothing was wrong with `node` for so long. */
  spares(node: number, now: Instant, time: Millis): boolean {
    if ((this.#active.get(node) ?? 0) > 0) return false;
    return now - (this.#endedAt.get(node) ?? Number.NEGATIVE_INFINITY) >= time;
  }

  /** True if nothing was wrong with any member for so long. */
  sparesAll(now: Instant, time: Millis): boolean {
    return this.#anyActive === 0 && now - this.#allEndedAt >= time;
  }
}
