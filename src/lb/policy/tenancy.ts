import { compareTexts } from "../../base/compare-texts.js";
import { type Instant, type Millis, seconds } from "../../base/units.js";
import type { LbMember, View } from "../model.js";

/** Within this time the group finds a member dead whose address another one has. */
const foundOut: Millis = seconds(30);

/** A member whose address another one has. */
interface Evicted {
  readonly address: string;
  /** If it is still alive then, it is back. */
  until: Instant;
  /** The group knows that it is not alive: from now on it is back as soon as it is. */
  isFound: boolean;
}

/**
 * Which member lives at the addresses of the group. There is room for one member at each, so that of two the one that
 * came first is dead, although the group may need some seconds to find out.
 */
export class Tenancy {
  /** The member that was alone at an address last; at most as many as there are members. */
  #tenants: ReadonlyMap<string, string> = new Map();
  /** By name; at most as many as there are members. */
  readonly #evicted = new Map<string, Evicted>();

  /** Looks at the members as they are now; gives the names of those whose address is another's. */
  look(now: Instant, { members, self }: View): ReadonlySet<string> {
    const present = new Map(members.map((member) => [member.name, member]));
    // No member takes our own place.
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

  /** When those that are still alive are back. */
  get deadlines(): readonly Instant[] {
    return [...this.#evicted.values()].filter(({ isFound }) => !isFound).map(({ until }) => until);
  }

  /** The member at each address; the others there are evicted. */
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
      // Of two that were both there at the first look it is not known who came later.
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
    return (seniority(one) - seniority(other) || compareTexts(one, other)) < 0;
  }
}

function gossipAddress({ ip, gossipPort }: LbMember): string | undefined {
  return gossipPort === undefined ? undefined : `${ip} ${gossipPort}`;
}
