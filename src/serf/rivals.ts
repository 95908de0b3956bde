import { type Address, formatAddress } from "../base/address.js";
import { lruSet } from "../base/collections.js";
import { type Instant, minutes, seconds } from "../base/units.js";
import type { LocalNameConflict } from "../swim/host.js";

/** Maximum number of tracked addresses. The oldest is evicted first. */
const maxRivals = 16;

/**
 * A node that saw its first peer less than this long ago counts as the newcomer in a conflict that
 * it discovered by joining.
 */
const newcomerTime = seconds(10);

/**
 * How long an unresponsive address is not probed again for gossip that we have already superseded.
 */
const staleTime = minutes(1);

/** Another address at which the local name has been reported. */
export interface KnownRival {
  /** The most recent report for this address. */
  latest: LocalNameConflict;
  /** Whether the local node discovered the conflict by joining the other node's cluster. */
  younger: boolean;
  /** The address is not probed again before this time. */
  quietUntil: Instant;
  /** Time of the last probe that got no response. */
  silentAt: Instant | undefined;
}

/** Tracks the other addresses at which the local name has been reported. */
export class Rivals {
  /** Ordered oldest first, and bounded by {@link maxAddresses}. */
  readonly #known = new Map<string, KnownRival>();
  /**
   * The highest incarnation reported for the local name at another address, excluding our own
   * releases.
   */
  held = 0;

  /**
   * Records a report and returns the entry for its address. `releasedIncarnation` is the
   * incarnation of our own last address release.
   */
  note(
    now: Instant,
    rival: LocalNameConflict,
    released: number | undefined,
    metAt = now,
  ): KnownRival {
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
    lruSet(this.#known, place, added, maxRivals);
    return added;
  }

  at(address: Address): KnownRival | undefined {
    return this.#known.get(formatAddress(address));
  }
}

/** Returns true if the conflicting address should be probed now. */
export function isWorthAsking(now: Instant, rival: KnownRival, own: number): boolean {
  const { latest, quietUntil, silentAt } = rival;
  if (now < quietUntil) return false;
  if (latest.source !== "gossip" || latest.incarnation >= own) return true;
  return silentAt === undefined || now - silentAt >= staleTime;
}
