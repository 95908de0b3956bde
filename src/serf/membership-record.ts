import { oncePer } from "../base/collections.js";
import type { Member, MemberStatus } from "../base/member.js";
import type { Bytes, Instant } from "../base/units.js";
import type { SwimMember } from "../swim/member.js";
import { decodeTags } from "../wire/serf-codec.js";
import type { LamportTime } from "../wire/serf-messages.js";

/** A leave that is true of a member if it goes under this incarnation: a higher one denies it. */
export interface LeaveRumour {
  readonly ltime: LamportTime;
  readonly incarnation: number;
}

/** What Serf holds to be true of one member. Only the membership table writes to it. */
export interface MembershipRecord {
  /** Replaced as a whole at every change. */
  member: Member;
  /** When, in Lamport time, it last said that it joins or leaves; 0 if we have not heard it. */
  statusLtime: LamportTime;
  /** When it failed or left; undefined while it is here. */
  goneAt: Instant | undefined;
  /** Others say that it left, and SWIM will prove them right or wrong; undefined if none does. */
  rumour: LeaveRumour | undefined;
  /** True while a timer waits to forget it. */
  pruning: boolean;
}

/** A member as users see it, of what SWIM knows. */
export function memberOf(peer: SwimMember, status: MemberStatus): Member {
  const { address, meta, name, versions } = peer;
  const { delegate, protocol } = rangesOf(versions);
  return { name, address, tags: decodeTags(meta), status, protocol, delegate };
}

/** Members with equal versions share those bytes, and so these objects as well. */
const rangesOf = oncePer((versions: Bytes) => {
  const version = (index: number): number => versions[index] ?? 0;
  return {
    protocol: { min: version(0), max: version(1), current: version(2) },
    delegate: { min: version(3), max: version(4), current: version(5) },
  };
});

/**
 * PMin, PMax, PCur, DMin, DMax, DCur: the least and the most version of memberlist's protocol that we
 * understand and the one we speak, then the same of Serf's.
 */
export function versionsOf(delegateVersion: number): Bytes {
  return Uint8Array.of(1, 5, 2, 2, 5, delegateVersion);
}
