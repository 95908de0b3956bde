import { compareStrings } from "../../base/compare-texts.js";
import { type Instant, type Millis, seconds } from "../../base/units.js";
import type { LbMember, View } from "../model.js";

/** Time within which the cluster is expected to declare an evicted member dead. */
const foundOut: Millis = seconds(30);

/** A member whose gossip address another member has taken over. */
interface Evicted {
  readonly address: string;
  /** Time at which the eviction is lifted if the member is still alive. */
  until: Instant;
  /**
   * Whether the cluster has reported the member as not alive. The eviction is then lifted as soon
   * as it is alive again.
   */
  isFound: boolean;
}

/**
 * Tracks which member owns each gossip address. Only one agent can listen on an address, so if two
 * members share one, the earlier member is dead, although the failure detector may need several
 * seconds to notice.
 */
export class Tenancy {
  /** The most recent owner of each address. Bounded by the number of members. */
  #tenants: ReadonlyMap<string, string> = new Map();
  /** Evicted members by name. Bounded by the number of members. */
  readonly #evicted = new Map<string, Evicted>();

  /**
   * Updates ownership from a view. Returns the names of the members whose address another member
   * has taken over.
   */
  look(now: Instant, { members, self }: View): ReadonlySet<string> {
    const present = new Map(members.map((member) => [member.name, member]));
    // The local member can never be evicted.
    present.delete(self);
    for (const [name, evicted] of this.#evicted) {
      const member = present.get(name);
      const isAlive = member?.status === "alive";
      const stays = member !== undefined && gossipAddress(member) === evicted.address;
      if (!stays || (isAlive && evicted.isFound)) this.#evicted.delete(name);
      else if (!isAlive) evicted.isFound = true;
    }
    this.#tenants = this.#settle(now, present.values());
    for (const [name, evicted] of this.#evicted) {
      if (evicted.isFound) continue;
      if (this.#tenants.get(evicted.address) !== name) evicted.until = now + foundOut;
      else if (now >= evicted.until) this.#evicted.delete(name);
    }
    return new Set(this.#evicted.keys());
  }

  /** Times at which the unconfirmed evictions expire. */
  get deadlines(): readonly Instant[] {
    return [...this.#evicted.values()].filter(({ isFound }) => !isFound).map(({ until }) => until);
  }

  /** Returns the owner of each address and evicts the other members that share it. */
  #settle(now: Instant, members: Iterable<LbMember>): ReadonlyMap<string, string> {
    const tenants = new Map<string, string>();
    for (const member of members) {
      const address = gossipAddress(member);
      if (address === undefined || member.status !== "alive") continue;
      const other = tenants.get(address);
      const isLater = other === undefined || this.#cameLater(address, member.name, other);
      if (isLater) tenants.set(address, member.name);
      const former = isLater ? other : member.name;
      if (former === undefined) continue;
      // If both members were already present in the first view, their order is unknown, so evict
      // neither.
      if (!this.#tenants.has(address) || this.#evicted.has(former)) continue;
      this.#evicted.set(former, { address, until: now + foundOut, isFound: false });
    }
    return tenants;
  }

  #cameLater(address: string, one: string, other: string): boolean {
    const seniority = (name: string): number => {
      if (this.#evicted.has(name)) return 2;
      return this.#tenants.get(address) === name ? 1 : 0;
    };
    return (seniority(one) - seniority(other) || compareStrings(one, other)) < 0;
  }
}

function gossipAddress({ ip, gossipPort }: LbMember): string | undefined {
  return gossipPort === undefined ? undefined : `${ip} ${gossipPort}`;
}
