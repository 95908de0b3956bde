import type { Member, MemberEventKind } from "../base/member.js";
import type { Bytes, Instant } from "../base/units.js";
import type { SwimOutput } from "../swim/host.js";
import type { LamportTime } from "../wire/serf-messages.js";
import type { SnapshotRecord } from "./snapshot.js";

export interface MemberEvent {
  readonly kind: MemberEventKind;
  /** Never empty; sorted by name. */
  readonly members: readonly Member[];
  /** For updates: what was told of these members before, by name. */
  readonly before?: ReadonlyMap<string, Member>;
}

export interface UserEvent {
  readonly kind: "user";
  readonly ltime: LamportTime;
  readonly name: string;
  readonly payload: Bytes;
  readonly coalesce: boolean;
}

/** A query that passed its filters here and waits for {@link Serf.respond}. */
export interface QueryEvent {
  readonly kind: "query";
  /** Names the query in {@link Serf.respond}; counts from 1. */
  readonly id: number;
  readonly ltime: LamportTime;
  readonly name: string;
  readonly payload: Bytes;
  readonly deadline: Instant;
  /** The member that asked. */
  readonly from: string;
}

/** What handlers and streams are told: coalesced, in order. */
export type SerfEvent = MemberEvent | UserEvent | QueryEvent;

/** What a driver of {@link Serf} carries out, in order. */
export type SerfOutput =
  | SwimOutput
  | { readonly kind: "event"; readonly event: SerfEvent }
  /** To be added to the snapshot; a leave at once and for good. */
  | { readonly kind: "record"; readonly record: SnapshotRecord }
  /** Another member has the better right to our name: this one has to end, without a leave. */
  | { readonly kind: "stop"; readonly reason: string };

/** What a handler knows of a member from the events alone. */
export type Presence = "here" | "left" | "failed";

/** The last that users were told of a member. */
export interface LastTold {
  readonly presence: Presence;
  readonly member: Member;
}
