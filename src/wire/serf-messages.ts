import type { Bytes, Millis } from "../base/units.js";

/** In the flags of a query: members that are meant ack it at once. In those of a response: it is an ack. */
export const flagAck = 1;

/** In the flags of a query: it is not to be passed on. */
export const flagNoBroadcast = 2;

/**
 * Lamport times are numbers up to 2^53 - 1; a message with a larger one is refused (no cluster can
 * reach it, and a clock that has been pushed there could not tick any more).
 */
export type LamportTime = number;

export interface LeaveIntent {
  readonly kind: "leave";
  readonly ltime: LamportTime;
  readonly node: string;
  readonly prune: boolean;
}

export interface JoinIntent {
  readonly kind: "join";
  readonly ltime: LamportTime;
  readonly node: string;
}

/** All user events of one Lamport time, as a push/pull carries them. */
export interface EventSlot {
  readonly ltime: LamportTime;
  readonly events: readonly { readonly name: string; readonly payload: Bytes | undefined }[];
}

export interface SerfPushPull {
  readonly kind: "push-pull";
  readonly ltime: LamportTime;
  readonly eventLtime: LamportTime;
  readonly queryLtime: LamportTime;
  readonly statusLtimes: ReadonlyMap<string, LamportTime>;
  readonly leftMembers: readonly string[];
  /** 512 from a stock agent; any number is accepted. */
  readonly events: readonly (EventSlot | undefined)[];
}

/** Names and their Lamport times that are encoded already. */
interface EncodedLtimes {
  readonly members: number;
  /** Each of any length. */
  readonly pieces: readonly Bytes[];
}

/** As a push/pull is sent; it is read with a map of the times. */
export interface SentSerfPushPull extends Omit<SerfPushPull, "statusLtimes"> {
  readonly statusLtimes: SerfPushPull["statusLtimes"] | EncodedLtimes;
}

export interface UserEventMessage {
  readonly kind: "user-event";
  readonly ltime: LamportTime;
  readonly name: string;
  readonly payload: Bytes | undefined;
  /** True if the receivers may merge it with others of its name (CC). */
  readonly coalesce: boolean;
}

export interface QueryMessage {
  readonly kind: "query";
  readonly ltime: LamportTime;
  /** u32 that tells apart queries of one Lamport time. */
  readonly id: number;
  /** Where answers go. */
  readonly ip: Bytes;
  readonly port: number;
  readonly sourceNode: string;
  /** Encoded filters, see {@link QueryFilter}; undefined when there are none. */
  readonly filters: readonly Bytes[] | undefined;
  /** {@link flagAck}, {@link flagNoBroadcast}. */
  readonly flags: number;
  readonly relayFactor: number;
  /** On the wire in nanoseconds. */
  readonly timeout: Millis;
  readonly name: string;
  readonly payload: Bytes | undefined;
}

export interface QueryResponse {
  readonly kind: "query-response";
  readonly ltime: LamportTime;
  readonly id: number;
  readonly from: string;
  /** {@link flagAck}. */
  readonly flags: number;
  readonly payload: Bytes | undefined;
}

/** A message that `destNode` cannot be sent directly: the receiver passes `message` on. */
export interface RelayMessage {
  readonly kind: "relay";
  readonly destIp: Bytes;
  readonly destPort: number;
  readonly destZone: string;
  readonly destNode: string;
  /** The wrapped Serf message, type byte included. */
  readonly message: Bytes;
}

/** What the answer to `_serf_conflict` says about a member. */
export interface ConflictMember {
  readonly name: string;
  readonly ip: Bytes;
  readonly port: number;
  readonly tags: ReadonlyMap<string, string>;
  /** 0 none, 1 alive, 2 leaving, 3 left, 4 failed. */
  readonly status: number;
  readonly protocolMin: number;
  readonly protocolMax: number;
  readonly protocolCur: number;
  readonly delegateMin: number;
  readonly delegateMax: number;
  readonly delegateCur: number;
}

export interface ConflictResponse {
  readonly kind: "conflict-response";
  /** Undefined if the answerer does not know the name. */
  readonly member: ConflictMember | undefined;
}

export interface KeyRequest {
  readonly kind: "key-request";
  readonly key: Bytes | undefined;
}

export interface KeyResponse {
  readonly kind: "key-response";
  readonly result: boolean;
  readonly message: string;
  readonly keys: readonly string[] | undefined;
  readonly primaryKey: string;
}

/** Of a decoded message all byte fields are views into what was received: who keeps one copies it. */
export type SerfMessage =
  | LeaveIntent
  | JoinIntent
  | SerfPushPull
  | UserEventMessage
  | QueryMessage
  | QueryResponse
  | ConflictResponse
  | KeyRequest
  | KeyResponse
  | RelayMessage;

export type QueryFilter =
  | { readonly kind: "nodes"; readonly nodes: readonly string[] }
  | { readonly kind: "tag"; readonly tag: string; readonly expr: string };

/** The coordinate in a ping ack, in seconds. */
export interface CoordinateMessage {
  readonly vec: readonly number[];
  readonly error: number;
  readonly adjustment: number;
  readonly height: number;
}
