import { type RandomSource, randomIntBelow } from "../../base/random.ts";
import type { ReadonlyMemberRecord } from "./member.ts";
import type { ProbeOrderList } from "./member-store.ts";

/**
 * The number of probes that a round may spend on members that joined during it, as a fraction of
 * the members that were active at its start.
 */
const newMemberShare = 1 / 4;

/**
 * Selects probe targets in rounds. The order is reshuffled every round, so each member is probed
 * once per round at an unpredictable time (SWIM section 4.3).
 *
 * The Fisher-Yates shuffle runs incrementally, one step per probe, so a new member can be probed at
 * a random point in the rest of the round. This also saves memory in the simulator, where nodes
 * share an initial member list and store only the positions that the shuffle has changed.
 *
 * The list has three parts: the members that this round has visited, the members that it must still
 * visit, and the members that joined during it.
 *
 * This class also implements bounded probe rounds, an extension of SWIM.
 *
 * Problem. If members join faster than they can be probed, a round that included all of them would
 * never end.
 *
 * Mechanism. New members get a limited number of probes ({@link newMemberShare}), and the rest wait
 * for the next round. With N active members, a round takes at most 1.25 N probes, and every member
 * is probed at least once in 2.5 N probes.
 *
 * How it can go wrong. Once a round has used its probes for new members, this node does not select
 * the remaining ones until the next round. If one of them crashes soon after a burst of joins, the
 * failure can take longer to detect.
 *
 * The extension is always enabled.
 */
export class ProbeOrder {
  readonly #list: ProbeOrderList;
  readonly #random: RandomSource;
  /** Index of the first member that has not been visited in this round. */
  #cursor = 0;
  /** Index of the first member that joined during this round and has not been visited. */
  #roundEnd: number;
  /** Number of probes that this round may still spend on new members. */
  #newMemberProbes: number;

  /** Every member that is already in `list` must be active. */
  constructor(list: ProbeOrderList, random: RandomSource) {
    this.#list = list;
    this.#random = random;
    this.#roundEnd = list.length;
    this.#newMemberProbes = Math.ceil(newMemberShare * list.length);
  }

  /** Returns the next member that passes `isTarget`. The list must contain at least one. */
  next(
    activeCount: number,
    isTarget: (member: ReadonlyMemberRecord) => boolean,
  ): ReadonlyMemberRecord {
    const list = this.#list;
    for (;;) {
      if (this.#cursor >= this.#candidatesEnd) this.#startRound(activeCount);
      let index = this.#cursor + randomIntBelow(this.#random, this.#candidatesEnd - this.#cursor);
      const isNew = index >= this.#roundEnd;
      if (isNew) {
        list.swap(index, this.#roundEnd);
        index = this.#roundEnd;
        this.#roundEnd += 1;
      }
      list.swap(this.#cursor, index);
      const member = list.at(this.#cursor);
      this.#cursor += 1;
      if (!isTarget(member)) continue;
      if (isNew) this.#newMemberProbes -= 1;
      return member;
    }
  }

  /** Removes the member at `index`. Every other member stays in its part of the list. */
  removeAt(index: number): void {
    const list = this.#list;
    let position = index;
    const moveTo = (target: number): void => {
      list.swap(position, target);
      position = target;
    };
    if (position < this.#cursor) moveTo(--this.#cursor);
    if (position < this.#roundEnd) moveTo(--this.#roundEnd);
    moveTo(list.length - 1);
    list.pop();
  }

  /** The end of the range from which the next member is drawn. */
  get #candidatesEnd(): number {
    return this.#newMemberProbes > 0 ? this.#list.length : this.#roundEnd;
  }

  #startRound(activeCount: number): void {
    this.#list.compact();
    this.#cursor = 0;
    this.#roundEnd = this.#list.length;
    this.#newMemberProbes = Math.ceil(newMemberShare * activeCount);
  }
}
