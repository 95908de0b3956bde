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
      const stays = member !== undefined && addressOf(member) === evicted.address;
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

  /** When one that is still alive is back. */
  get deadline(): Instant | undefined {
    const ends = [...this.#evicted.values()].filter(({ isFound }) => !isFound);
    return ends.length === 0 ? undefined : Math.min(...ends.map(({ until }) => until));
  }

  /** The member at each address; the others there are evicted. */
  #settle(now: Instant, members: Iterable<LbMember>): ReadonlyMap<string, string> {
    const tenants = new Map<string, string>();
    for (const member of members) {
      const address = addressOf(member);
      if (address === undefined || member.status !== "alive") continue;
      const other = tenants.get(address);
      if (other === undefined) {
        tenants.set(address, member.name);
        continue;
      }
      const [later, former] = this.#inOrder(address, member.name, other);
      tenants.set(address, later);
      // Of two that were both there at the first look it is not known who came later.
      if (!this.#tenants.has(address) || this.#evicted.has(former)) continue;
      this.#evicted.set(former, { address, until: now + foundOut, isFound: false });
    }
    return tenants;
  }

  #inOrder(address: string, one: string, other: string): readonly [later: string, former: string] {
    const rank = (name: string): number => {
      if (this.#evicted.has(name)) return 2;
      return this.#tenants.get(address) === name ? 1 : 0;
    };
    const isLater = rank(one) - rank(other) || (one < other ? -1 : 1);
    return isLater < 0 ? [one, other] : [other, one];
  }
}

function addressOf({ ip, gossipPort }: LbMember): string | undefined {
  return gossipPort === undefined ? undefined : `${ip} ${gossipPort}`;
}
