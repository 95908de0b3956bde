import type { Member, MemberStatus } from "../base/cluster/member.ts";
import { weakMemoize } from "../base/collections.ts";
import type { Bytes, Instant } from "../base/units.ts";
import type { SwimMember } from "../swim/members/member.ts";
import { decodeTags } from "../wire/serf-codec.ts";
import type { LamportTime } from "../wire/serf-messages.ts";

/**
 * An unconfirmed report that a member left. It takes effect if the member dies at this incarnation,
 * and a higher incarnation refutes it.
 */
export interface UnconfirmedLeave {
  readonly ltime: LamportTime;
  readonly incarnation: number;
}

/** Serf's state for one member. Only `Membership` modifies it. */
export interface MembershipRecord {
  /** An immutable snapshot that is replaced on every change. */
  member: Member;
  /** Lamport time of the member's latest join or leave intent, or 0 if none has been received. */
  statusLtime: LamportTime;
  /** Time at which the member failed or left. Undefined while it is active. */
  departedAt: Instant | undefined;
  /** Whether the member's latest failure was a crash and not a timeout. */
  hasCrashed?: boolean;
  /** Whether the member's latest leave intent asked its peers to reconnect to it. */
  wantsReconnect?: boolean;
  /** A leave reported by a peer that SWIM has yet to confirm or refute. */
  pendingLeave: UnconfirmedLeave | undefined;
  /** Whether a prune is scheduled for this member. */
  pruning: boolean;
}

/** Converts a SWIM member to the user-facing representation. */
export function toSerfMember(peer: SwimMember, status: MemberStatus): Member {
  const { address, meta, name, versions } = peer;
  const { delegate, protocol } = toVersionRanges(versions);
  return { name, address, tags: decodeTags(meta), status, protocol, delegate };
}

/**
 * Decodes a version vector into protocol and delegate ranges. It is memoized, so members that share
 * a version array also share the result.
 */
const toVersionRanges = weakMemoize((versions: Bytes) => {
  const version = (index: number): number => versions[index] ?? 0;
  return {
    protocol: { min: version(0), max: version(1), current: version(2) },
    delegate: { min: version(3), max: version(4), current: version(5) },
  };
});

/**
 * Returns the local version vector: PMin, PMax and PCur for the memberlist protocol, then DMin,
 * DMax and DCur for the Serf protocol.
 */
export function createVersionVector(delegateVersion: number): Bytes {
  return Uint8Array.of(1, 5, 2, 2, 5, delegateVersion);
}
