import { type Instant, type Millis, seconds } from "../../base/units.js";
import type { LbMember, View } from "../model.js";

/** Members that have been down for this long no longer count towards the quorum. */
const missedFor: Millis = seconds(60);

/**
 * Detects when this node is on the minority side of a partition and should not hold the virtual IP:
 * it sees fewer than half of the recently alive members. All members count, so web servers act as
 * witnesses for the balancers.
 *
 * Gossip provides no lease, so a holder on the minority side keeps the address until it notices. A
 * cluster of two never loses quorum, because neither node could otherwise take over from the other.
 */
export class Electorate {
  /** Time at which each member was last seen alive. Bounded by the number of members. */
  readonly #seen = new Map<string, Instant>();
  isCutOff = false;

  look(now: Instant, { self, members, health }: View): void {
    const known = new Set(members.map(({ name }) => name));
    for (const name of this.#seen.keys()) if (!known.has(name)) this.#seen.delete(name);
    let well = 0;
    for (const member of members) {
      if (hasLeft(member)) this.#seen.delete(member.name);
      else if (member.name === self || !isDoubted(member)) {
        this.#seen.set(member.name, now);
        well += 1;
      } else this.#forget(now, member.name);
    }
    const { size } = this.#seen;
    this.isCutOff = size > 2 && (health.isolated || well * 2 < size);
  }

  /**
   * Expires a member that is down. Nothing expires while quorum is lost, however long that lasts.
   */
  #forget(now: Instant, name: string): void {
    const at = this.#seen.get(name);
    if (at !== undefined && !this.isCutOff && now - at > missedFor) this.#seen.delete(name);
  }
}

function hasLeft({ status }: LbMember): boolean {
  return status === "left" || status === "leaving" || status === "none";
}

export function isDoubted({ status, suspected }: LbMember): boolean {
  return suspected || status !== "alive";
}
