import { type Address, formatAddress } from "../base/address.js";
import { setNewest } from "../base/collections.js";
import { type Instant, minutes, seconds } from "../base/units.js";
import type { Rival } from "../swim/host.js";

/** Addresses that our name was heard at; beyond, the one that was met first is forgotten. */
const maxRivals = 16;

/** An agent that has known other members for less than this may have met a rival by joining. */
const newcomerTime = seconds(10);

/** How long an address that was silent is not asked again for gossip that we have overridden. */
const staleTime = minutes(1);

/** Another address that our name was heard at. */
export interface KnownRival {
  /** As it was heard of last. */
  latest: Rival;
  /** True if we met it by joining the group that it is in. */
  younger: boolean;
  /** Until then it is not asked for again. */
  quietUntil: Instant;
  /** When we last asked there and got no answer. */
  silentAt: Instant | undefined;
}

/** Where else we were said to be. */
export class Rivals {
  /** Oldest first; at most {@link maxRivals}. */
  readonly #known = new Map<string, KnownRival>();
  /** The highest incarnation that was claimed for us elsewhere, and not by us. */
  held = 0;

  /** `released` is the incarnation that we gave away ourselves, `metAt` when we first met a member. */
  note(now: Instant, rival: Rival, released: number | undefined, metAt = now): KnownRival {
    const place = formatAddress(rival.address);
    if (rival.incarnation !== released) this.held = Math.max(this.held, rival.incarnation);
    const younger = rival.source === "join" && now - metAt < newcomerTime;
    const known = this.#known.get(place);
    if (known !== undefined) {
      known.latest = rival;
      known.younger ||= younger;
      return known;
    }
    const added = { latest: rival, younger, quietUntil: now, silentAt: undefined };
    setNewest(this.#known, place, added, maxRivals);
    return added;
  }

  at(address: Address): KnownRival | undefined {
    return this.#known.get(formatAddress(address));
  }
}

/** True if `rival` is to be asked for now; `own` is our incarnation. */
export function isWorthAsking(now: Instant, rival: KnownRival, own: number): boolean {
  const { latest, quietUntil, silentAt } = rival;
  if (now < quietUntil) return false;
  if (latest.source !== "gossip" || latest.incarnation >= own) return true;
  return silentAt === undefined || now - silentAt >= staleTime;
}
