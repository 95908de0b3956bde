import type { Address } from "../base/address.js";
import type { Bytes, Instant } from "../base/units.js";
import type { Alive, PushedMember, RemoteState } from "../wire/swim-messages.js";
import type { Suspicion } from "./suspicion.js";

/**
 * What SWIM holds to be true of one member. The layer above reads it and never changes it.
 *
 * It stays the same object while the member is known, and its fields change with what is learned;
 * `address`, `meta` and `versions` are replaced, never written into.
 */
export interface SwimMember {
  readonly name: string;
  readonly address: Address;
  /** The encoded tags; at most 512 bytes of our own, whatever a peer sent of others. */
  readonly meta: Bytes;
  /** PMin, PMax, PCur, DMin, DMax, DCur. */
  readonly versions: Bytes;
  readonly incarnation: number;
  readonly state: RemoteState;
  /** When {@link state} last changed. */
  readonly changedAt: Instant;
}

/** The longest name that is valid. */
const maxLength = 128;

/** True for a member that is not in the group any more, whether it failed or left. */
export function isGone(member: Pick<SwimMember, "state">): boolean {
  return member.state === "dead" || member.state === "left";
}

/** True if the member speaks this version of memberlist's protocol. */
export function understands(member: SwimMember, version: number): boolean {
  return (member.versions[1] ?? 0) >= version;
}

/** As a push/pull describes it. */
export function asPushed(member: SwimMember): PushedMember {
  const { address, incarnation, meta, name, state, versions } = member;
  return { node: name, incarnation, ip: address.ip, port: address.port, meta, state, versions };
}

/** A member as the table holds it. Only what {@link Members.own} gives may be written to. */
export interface MemberRecord extends Mutable<SwimMember> {
  /** Present if and only if the state is suspect. */
  suspicion: Suspicion | undefined;
  /** What we believed last of what it claims; most claims that come are this very one once more. */
  believed?: Alive | undefined;
}

/** A record that other members of the process may share. */
export type KnownMember = Readonly<MemberRecord>;

/** What decides about a claim besides the claim itself. */
export interface ClaimContext {
  /** What we hold of the member that the claim names. */
  readonly known: SwimMember | undefined;
  /** True if that is ourselves. */
  readonly local: boolean;
  /** True once we have begun to leave. */
  readonly leaving: boolean;
}

type Mutable<T> = { -readonly [Field in keyof T]: T[Field] };

/** A member that was unknown so far. It is dead until its first claim is believed, so that this is a join. */
export function newRecord(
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
    believed: undefined,
  };
}

/**
 * What is wrong with a name by the rules of Serf's `ValidateNodeNames`, undefined if nothing is.
 * Without that setting any name will do.
 */
export function nodeNameFault(name: string): string | undefined {
  if (/[^A-Za-z0-9.-]/.test(name)) {
    const shown = JSON.stringify(name);
    return `Node name contains invalid characters ${shown}, valid are letters, digits, dashes and dots`;
  }
  if (name.length > maxLength) {
    return `Node name is ${name.length} characters. Valid length is between 1 and ${maxLength} characters`;
  }
  return undefined;
}
