import type { Address } from "../../base/cluster/address.ts";
import { type Bytes, type Instant, type Millis, seconds } from "../../base/units.ts";
import type { AliveMessage, NodeState, PushNodeState } from "../../wire/swim-messages.ts";
import type { Suspicion } from "../suspicion.ts";

/**
 * SWIM's view of one member. It is read-only for the delegate.
 *
 * The object keeps its identity while the member is known, and its fields are updated in place.
 * `address`, `meta` and `versions` are replaced, never mutated.
 */
export interface SwimMember {
  readonly name: string;
  readonly address: Address;
  /**
   * The encoded tags. They are limited to 512 bytes for the local node; for other members, they are
   * stored as received.
   */
  readonly meta: Bytes;
  /** Protocol versions: PMin, PMax, PCur, DMin, DMax, DCur. */
  readonly versions: Bytes;
  readonly incarnation: number;
  readonly state: NodeState;
  /** When {@link state} last changed. */
  readonly changedAt: Instant;
}

const maxNodeNameLength = 128;

export function isDeadOrLeft(member: Pick<SwimMember, "state">): boolean {
  return member.state === "dead" || member.state === "left";
}

/** How long a member must have been in its current state to count as established. */
export const establishedAge: Millis = seconds(10);

/**
 * Returns true if the member has not joined or changed its state recently. Under churn, such a
 * member is much more likely to be still running than a new one.
 */
export function isEstablished({ changedAt }: SwimMember, now: Instant): boolean {
  return now >= changedAt + establishedAge;
}

/** Returns true if the member supports the given memberlist protocol version. */
export function supportsProtocol(member: SwimMember, version: number): boolean {
  return (member.versions[1] ?? 0) >= version;
}

/** Converts a member to its push/pull entry. */
export function toPushNodeState(member: SwimMember): PushNodeState {
  const { address, incarnation, meta, name, state, versions } = member;
  return { node: name, incarnation, ip: address.ip, port: address.port, meta, state, versions };
}

/**
 * An entry in the member table. Only records returned by {@link MemberTable.getMutable} may be
 * mutated.
 */
export interface MemberRecord extends Mutable<SwimMember> {
  /** The active suspicion. It is defined if and only if the member's state is suspect. */
  suspicion: Suspicion | undefined;
  /**
   * The last alive message applied to this member. Most incoming alive messages are duplicates of
   * it.
   */
  lastAlive?: AliveMessage | undefined;
}

/** A member record that may be shared with other nodes in the same process. */
export type ReadonlyMemberRecord = Readonly<MemberRecord>;

/** The local state against which a membership update is evaluated. */
export interface MembershipUpdateContext {
  /** The current record of the member that the update is about, if any. */
  readonly member: SwimMember | undefined;
  /** Whether the update is about the local node. */
  readonly local: boolean;
  /** Whether the local node has started to leave. */
  readonly leaving: boolean;
}

type Mutable<T> = { -readonly [Field in keyof T]: T[Field] };

/**
 * Creates a record for a new member. It starts out dead, so that applying its first alive message
 * counts as a join.
 */
export function createMemberRecord(
  now: Instant,
  { address, meta, name, versions }: Pick<SwimMember, "address" | "meta" | "name" | "versions">,
): MemberRecord {
  return {
    name,
    address,
    meta,
    versions,
    incarnation: 0,
    state: "dead",
    changedAt: now,
    suspicion: undefined,
    lastAlive: undefined,
  };
}

/** Discards the member's suspicion, if there is one, together with its timer. */
export function endSuspicion(member: MemberRecord): void {
  member.suspicion?.cancelTimeout();
  member.suspicion = undefined;
}

/**
 * Checks a name against the rules of Serf's `ValidateNodeNames` option. Returns an error message,
 * or undefined if the name is valid. Without that option, any name is allowed.
 */
export function validateNodeName(name: string): string | undefined {
  if (/[^A-Za-z0-9.-]/.test(name)) {
    const quoted = JSON.stringify(name);
    return `Node name contains invalid characters ${quoted}; use only letters, digits, dashes and dots`;
  }
  if (name.length > maxNodeNameLength) {
    return `Node name is ${name.length} characters. Valid length is between 1 and ${maxNodeNameLength} characters`;
  }
  return undefined;
}
