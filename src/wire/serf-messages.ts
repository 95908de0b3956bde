import { assert } from "../base/errors.js";
import type { Bytes } from "../base/units.js";
import { DecodeError } from "./errors.js";
import { maxBufferedEvents, maxEventSlots, maxPushPullMembers } from "./limits.js";
import { maxLtime } from "./msgpack-reader.js";
import { emptyBytes } from "./plain-bytes.js";
import { type FieldLayout, type Layout, MessageTable, Struct, type ValueOf } from "./struct.js";
import {
  arrayOf,
  bool,
  checkCount,
  ip,
  ltime,
  nanoseconds,
  nullable,
  payload,
  tagMap,
  text,
  u8,
  u16,
  u32,
} from "./values.js";

/*
 * Serf's messages and their MessagePack layouts. The definitions mirror the structs in Serf's
 * messages.go.
 */

/**
 * On a query, requests an immediate ack from each matching member. On a response, marks it as that
 * ack.
 */
export const flagAck = 1;

/** Marks a query that must not be rebroadcast. */
export const flagNoBroadcast = 2;

/**
 * A Lamport time, at most 2^53 - 1. Messages with a larger value are rejected: no real cluster
 * reaches it, and a clock forced that high could no longer be incremented.
 */
export type LamportTime = number;

export type LeaveIntent = ValueOf<typeof leave>;
const leave = new Struct({
  kind: "leave",
  ltime: ["LTime", ltime],
  node: ["Node", text],
  prune: ["Prune", bool],
});

export type JoinIntent = ValueOf<typeof join>;
const join = new Struct({ kind: "join", ltime: ["LTime", ltime], node: ["Node", text] });

export type UserEventMessage = ValueOf<typeof userEvent>;
const userEvent = new Struct({
  kind: "user-event",
  ltime: ["LTime", ltime],
  name: ["Name", text],
  payload: ["Payload", payload],
  /** Whether receivers may coalesce this event with others of the same name. */
  coalesce: ["CC", bool],
});

/**
 * Serf panics on an empty filter, so we never send one and we reject any query that contains one.
 */
const filter: Layout<Bytes> = {
  write(writer, bytes) {
    assert(bytes.length > 0, "a filter must have a type byte");
    writer.bytes(bytes);
  },
  read(reader) {
    const bytes = reader.bytes() ?? emptyBytes;
    if (bytes.length === 0) throw new DecodeError("malformed", "query has an empty filter");
    return bytes;
  },
};

const filterArray = arrayOf(filter);

/** A query without filters is encoded as nil. An empty list is treated the same way. */
const filters: FieldLayout<readonly Bytes[] | undefined> = {
  zeroValue: undefined,
  write(writer, list) {
    if (list === undefined || list.length === 0) writer.nil();
    else filterArray.write(writer, list);
  },
  read(reader) {
    const list = filterArray.read(reader);
    return list.length === 0 ? undefined : list;
  },
};

export type QueryMessage = ValueOf<typeof query>;
const query = new Struct({
  kind: "query",
  ltime: ["LTime", ltime],
  /** Distinguishes queries with the same Lamport time. */
  id: ["ID", u32],
  /** Address to which responses are sent. */
  ip: ["Addr", ip],
  port: ["Port", u16],
  sourceNode: ["SourceNode", text],
  /** Encoded {@link QueryFilter} values. */
  filters: ["Filters", filters],
  flags: ["Flags", u32],
  relayFactor: ["RelayFactor", u8],
  timeout: ["Timeout", nanoseconds],
  name: ["Name", text],
  payload: ["Payload", payload],
});

export type QueryResponse = ValueOf<typeof queryResponse>;
const queryResponse = new Struct({
  kind: "query-response",
  ltime: ["LTime", ltime],
  id: ["ID", u32],
  from: ["From", text],
  flags: ["Flags", u32],
  payload: ["Payload", payload],
});

/** The member record in a response to the `_serf_conflict` query. */
export type ConflictMember = ValueOf<typeof conflictMember>;
const conflictMember = new Struct({
  name: ["Name", text],
  ip: ["Addr", ip],
  port: ["Port", u16],
  tags: ["Tags", tagMap],
  /** 0 none, 1 alive, 2 leaving, 3 left, 4 failed. */
  status: ["Status", u32],
  protocolMin: ["ProtocolMin", u8],
  protocolMax: ["ProtocolMax", u8],
  protocolCur: ["ProtocolCur", u8],
  delegateMin: ["DelegateMin", u8],
  delegateMax: ["DelegateMax", u8],
  delegateCur: ["DelegateCur", u8],
});

interface ConflictResponse {
  readonly kind: "conflict-response";
  /** Undefined if the responder has no member with that name. */
  readonly member: ConflictMember | undefined;
}

const optionalMember = nullable(conflictMember);

const conflictResponse: Layout<ConflictResponse> = {
  write: (writer, { member }) => optionalMember.write(writer, member),
  read: (reader) => ({ kind: "conflict-response", member: optionalMember.read(reader) }),
};

type KeyRequest = ValueOf<typeof keyRequest>;
const keyRequest = new Struct({ kind: "key-request", key: ["Key", payload] });

const stringArray = arrayOf(text);

export type KeyResponse = ValueOf<typeof keyResponse>;
const keyResponse = new Struct({
  kind: "key-response",
  result: ["Result", bool],
  message: ["Message", text],
  keys: ["Keys", nullable(stringArray)],
  primaryKey: ["PrimaryKey", text],
});

const udpAddress = new Struct({
  destIp: ["IP", ip],
  destPort: ["Port", u16],
  destZone: ["Zone", text],
});

const relayHeader = new Struct({ address: ["DestAddr", udpAddress], destNode: ["DestName", text] });

/**
 * Asks the receiver to forward `message` to `destNode`, in case the sender cannot reach it
 * directly.
 */
export interface RelayMessage extends ValueOf<typeof udpAddress> {
  readonly kind: "relay";
  readonly destNode: string;
  /** The wrapped Serf message, type byte included. */
  readonly message: Bytes;
}

/** The wrapped message follows the relay header verbatim. */
const relay: Layout<RelayMessage> = {
  write(writer, relayed) {
    assert(relayed.message.length > 0, "a relayed message must have a type byte");
    relayHeader.write(writer, { address: relayed, destNode: relayed.destNode });
    writer.raw(relayed.message);
  },
  read(reader) {
    const { address, destNode } = relayHeader.read(reader);
    const message = reader.rest();
    if (message.length === 0) throw new DecodeError("truncated", "relay message has no payload");
    return { kind: "relay", ...address, destNode, message };
  },
};

/** The Lamport time of each member's latest intent, keyed by member name. */
const statusLtimes: FieldLayout<ReadonlyMap<string, LamportTime>> = {
  zeroValue: new Map(),
  write(writer, times) {
    writer.map(times.size);
    for (const [name, time] of times) writer.key(name).int(time);
  },
  read(reader) {
    const count = checkCount(reader.map(), maxPushPullMembers);
    const times = new Map<string, LamportTime>();
    for (let index = 0; index < count; index += 1) {
      const name = reader.text();
      times.set(name, reader.uint(maxLtime));
    }
    return times;
  },
};

const bufferedEvent = new Struct({ name: ["Name", text], payload: ["Payload", payload] });

/** All user events with the same Lamport time, as sent in a push/pull. */
export type EventSlot = ValueOf<typeof eventSlot>;
const eventSlot = new Struct({
  ltime: ["LTime", ltime],
  events: ["Events", arrayOf(bufferedEvent, maxBufferedEvents)],
});

const slot = nullable(eventSlot);

/** The event buffer. A stock agent sends 512 slots. */
const slots: FieldLayout<readonly (EventSlot | undefined)[]> = {
  ...arrayOf(slot),
  /** Also limits the total number of events across all slots. */
  read(reader) {
    const count = checkCount(reader.array() ?? 0, maxEventSlots);
    const result: (EventSlot | undefined)[] = [];
    let events = 0;
    for (let index = 0; index < count; index += 1) {
      const entry = slot.read(reader);
      events = checkCount(events + (entry?.events.length ?? 0), maxBufferedEvents);
      result.push(entry);
    }
    return result;
  },
};

export const serfPushPullType = 2;

export const serfPushPullRows = {
  kind: "push-pull",
  ltime: ["LTime", ltime],
  statusLtimes: ["StatusLTimes", statusLtimes],
  leftMembers: ["LeftMembers", arrayOf(text, maxPushPullMembers)],
  eventLtime: ["EventLTime", ltime],
  events: ["Events", slots],
  queryLtime: ["QueryLTime", ltime],
} as const;

export type SerfPushPull = ValueOf<typeof pushPull>;
const pushPull = new Struct(serfPushPullRows);

/**
 * A Serf message. In a decoded message, byte fields are views into the receive buffer and must be
 * copied to be retained.
 */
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

export const serfMessages = new MessageTable<SerfMessage>({
  leave: [0, leave],
  join: [1, join],
  "push-pull": [serfPushPullType, pushPull],
  "user-event": [3, userEvent],
  query: [4, query],
  "query-response": [5, queryResponse],
  "conflict-response": [6, conflictResponse],
  "key-request": [7, keyRequest],
  "key-response": [8, keyResponse],
  relay: [9, relay],
});

export type QueryFilter =
  | { readonly kind: "nodes"; readonly nodes: readonly string[] }
  | { readonly kind: "tag"; readonly tag: string; readonly expr: string };

const nodesFilter: Layout<Extract<QueryFilter, { kind: "nodes" }>> = {
  write: (writer, { nodes }) => stringArray.write(writer, nodes),
  read: (reader) => ({ kind: "nodes", nodes: stringArray.read(reader) }),
};

export const queryFilters = new MessageTable<QueryFilter>({
  nodes: [0, nodesFilter],
  tag: [1, new Struct({ kind: "tag", tag: ["Tag", text], expr: ["Expr", text] })],
});
