import { type Address, formatAddress } from "../../base/cluster/address.ts";
import { setLruEntry } from "../../base/collections.ts";
import { type Instant, minutes, seconds } from "../../base/units.ts";
import type { LocalNameConflict } from "../../swim/host.ts";

/** Maximum number of tracked addresses. The oldest is evicted first. */
const maxAddresses = 16;

/**
 * How long a node counts as newly joined after it sees its first peer. A node that discovers a name
 * conflict by joining within this time is the newcomer, and shuts down unless it wins the vote.
 */
const newcomerTime = seconds(10);

/**
 * Minimum time before an unresponsive address is probed again because of gossip with an outdated
 * incarnation.
 */
const staleTime = minutes(1);

/** Another address at which the local name has been reported. */
export interface ConflictingAddress {
  /** The most recent report for this address. */
  latest: LocalNameConflict;
  /** Whether the local node discovered the conflict by joining the other node's cluster. */
  isNewcomer: boolean;
  /** The address is not probed again before this time. */
  cooldownUntil: Instant;
  /** Time of the last probe that got no response. */
  unresponsiveAt: Instant | undefined;
}

/** Tracks the other addresses at which the local name has been reported. */
export class ConflictingAddresses {
  /** Ordered oldest first, and bounded by {@link maxAddresses}. */
  readonly #entries = new Map<string, ConflictingAddress>();
  /**
   * The highest incarnation reported for the local name at another address. Our own messages that
   * announce a leave from that address (`LocalStateBroadcaster.releaseAddress`) are excluded.
   */
  maxIncarnation = 0;

  /**
   * Records a reported conflict and returns the entry for its address. `releasedIncarnation` is the
   * incarnation that the local node last used in `LocalStateBroadcaster.releaseAddress`.
   */
  record(
    now: Instant,
    conflict: LocalNameConflict,
    releasedIncarnation: number | undefined,
    firstPeerSeenAt = now,
  ): ConflictingAddress {
    const key = formatAddress(conflict.address);
    if (conflict.incarnation !== releasedIncarnation)
      this.maxIncarnation = Math.max(this.maxIncarnation, conflict.incarnation);
    const isNewcomer = conflict.source === "join" && now - firstPeerSeenAt < newcomerTime;
    const existing = this.#entries.get(key);
    if (existing !== undefined) {
      existing.latest = conflict;
      existing.isNewcomer ||= isNewcomer;
      return existing;
    }
    const added = { latest: conflict, isNewcomer, cooldownUntil: now, unresponsiveAt: undefined };
    setLruEntry(this.#entries, key, added, maxAddresses);
    return added;
  }

  get(address: Address): ConflictingAddress | undefined {
    return this.#entries.get(formatAddress(address));
  }
}

/** Returns true if the conflicting address should be probed now. */
export function shouldProbeAddress(
  now: Instant,
  conflict: ConflictingAddress,
  localIncarnation: number,
): boolean {
  const { latest, cooldownUntil, unresponsiveAt } = conflict;
  if (now < cooldownUntil) return false;
  if (latest.source !== "gossip" || latest.incarnation >= localIncarnation) return true;
  return unresponsiveAt === undefined || now - unresponsiveAt >= staleTime;
}
