import { type Instant, type Millis, seconds } from "../../base/units.js";
import type { LbMember, MembershipView } from "../model/state.js";

/** Members that have been down for this long no longer count towards the quorum. */
const memberExpiry: Millis = seconds(60);

/**
 * Detects when this node is on the minority side of a partition and should not hold the virtual IP:
 * it sees fewer than half of the recently alive members. All members count, so web servers act as
 * witnesses for the balancers. A node that sees every other balancer keeps its quorum however many
 * witnesses are down, because no balancer can be on the other side.
 *
 * Gossip provides no lease, so a holder on the minority side keeps the address until it notices. A
 * cluster of two never loses quorum, because neither node could otherwise take over from the other.
 */
export class QuorumTracker {
  /** Time at which each member was last seen alive. Bounded by the number of members. */
  readonly #lastSeenAlive = new Map<string, Instant>();
  isLost = false;

  /** `peers` are the other members that can hold the virtual IP. */
  update(
    now: Instant,
    { self, members, health }: MembershipView,
    peers: readonly LbMember[],
  ): void {
    const known = new Set(members.map(({ name }) => name));
    for (const name of this.#lastSeenAlive.keys())
      if (!known.has(name)) this.#lastSeenAlive.delete(name);
    let alive = 0;
    for (const member of members) {
      if (hasLeft(member)) this.#lastSeenAlive.delete(member.name);
      else if (member.name === self || !isSuspectOrDown(member)) {
        this.#lastSeenAlive.set(member.name, now);
        alive += 1;
      } else this.#expire(now, member.name);
    }
    const { size } = this.#lastSeenAlive;
    const isPeerMissing = peers.some(
      (peer) => this.#lastSeenAlive.has(peer.name) && (health.isolated || isSuspectOrDown(peer)),
    );
    this.isLost = isPeerMissing && size > 2 && (health.isolated || alive * 2 < size);
  }

  /**
   * Stops counting a member towards the quorum once it has been down for {@link memberExpiry}. No
   * member expires while quorum is lost.
   */
  #expire(now: Instant, name: string): void {
    const at = this.#lastSeenAlive.get(name);
    if (at !== undefined && !this.isLost && now - at > memberExpiry)
      this.#lastSeenAlive.delete(name);
  }
}

function hasLeft({ status }: LbMember): boolean {
  return status === "left" || status === "leaving" || status === "none";
}

export function isSuspectOrDown({ status, suspected }: LbMember): boolean {
  return suspected || status !== "alive";
}
