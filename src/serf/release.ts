import { type Instant, type Millis, seconds } from "../base/units.js";
import type { FormerPlace } from "../swim/local-member.js";
import type { SerfParts } from "./parts.js";

/** After how many gossip intervals a claim of ours is gossiped no more. */
const fadeRounds = 4;

/** Time for both copies of a leave to arrive, in gossip intervals. */
const arrivalRounds = 2;

/** So long at most Serf's agent collects changes of members before it tells its handlers. */
const serfCoalescence: Millis = seconds(3);

/**
 * Makes members that run Serf believe that we are elsewhere: first that we left the place where they
 * hold us, then that we are here. memberlist lets only a member that left move.
 *
 * Between the two lies as much time as Serf's agent collects changes of members. Of what it collected
 * it tells the last, unless that is of the kind told before: of a leave and a join in one such window
 * its handlers would hear nothing, and go on with the old address. We cannot
 * know how quiet its group is: until then it gossips to our old address.
 */
export class Release {
  /** The incarnation in which members were last told that we left. */
  incarnation: number | undefined;
  /** When we last claimed to be here: that is on its way for a while. */
  claimedAt: Instant = Number.NEGATIVE_INFINITY;

  readonly #parts: SerfParts;

  constructor(parts: SerfParts) {
    this.#parts = parts;
  }

  /**
   * `former` says where each member holds us, `held` is the highest incarnation that any of them may
   * know. `done` is called when they should know better.
   */
  start(
    now: Instant,
    former: ReadonlyMap<string, FormerPlace>,
    held: number,
    done: (now: Instant) => void,
  ): void {
    const { log, rounds, swim, timers } = this.#parts;
    const { local, self } = swim;
    if (local.incarnation < held + 2) self.reassert(held);
    // A claim that still is on its way would come right after the leave.
    const releaseAt = Math.max(now, this.claimedAt + rounds(fadeRounds));
    const claimAt = releaseAt + rounds(arrivalRounds) + serfCoalescence;
    // Nor may one come in between.
    self.hiddenUntil = claimAt;
    const release = (): void => {
      for (const [name, place] of former) self.release(name, place);
    };
    timers.at(releaseAt, (then) => {
      log.info({ members: former.size }, "members that hold us elsewhere are told that we left");
      this.incarnation = local.incarnation - 1;
      release();
      // Either copy may get lost; a second one changes nothing.
      timers.at(then + rounds(1), release);
    });
    timers.at(claimAt, (then) => {
      self.reassert(local.incarnation - 1);
      self.announceTo(former.keys());
      this.claimedAt = then;
      timers.at(then + rounds(1), () => self.announceTo(former.keys()));
      done(then);
    });
  }
}
