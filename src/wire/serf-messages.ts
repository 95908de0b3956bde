import { assert } from "../base/errors.ts";
import type { Bytes, Millis } from "../base/units.ts";
import { emptyBytes } from "./bytes.ts";
import { DecodeError } from "./errors.ts";
import {
  boolLayout,
  createArrayLayout,
  createNullableLayout,
  durationLayout,
  enforceCountLimit,
  ipLayout,
  lamportTimeLayout,
  stringLayout,
  tagMapLayout,
  uint8Layout,
  uint16Layout,
  uint32Layout,
  zeroCopyBytesLayout,
} from "./field-layouts.ts";
import { maxEventSlots, maxPushPullMembers, maxPushPullUserEvents } from "./limits.ts";
import { maxLamportTime } from "./msgpack-reader.ts";
import {
  type DecodedValue,
  type FieldLayout,
  MessageCodecRegistry,
  type MsgpackLayout,
  StructLayout,
} from "./struct.ts";

/*
 * Serf's messages and their MessagePack layouts. The definitions mirror the structs in Serf's
 * messages.go.
 */

/**
 * On a query, requests an immediate ack from each matching member. On a response, marks it as that
 * ack.
 */
export const queryFlagAck = 1;

/** Marks a query that must not be rebroadcast. */
export const queryFlagNoBroadcast = 2;

/**
 * A Lamport time, at most 2^53 - 1. Messages with a larger value are rejected: no real cluster
 * reaches it, and a clock forced that high could no longer be incremented.
 */
export type LamportTime = number;

export type LeaveIntent = DecodedValue<typeof leave>;
const leave = new StructLayout({
  kind: "leave",
  ltime: ["LTime", lamportTimeLayout],
  node: ["Node", stringLayout],
  prune: ["Prune", boolLayout],
  // An extension that asks peers to reconnect to the member as if it had failed. Serf ignores the
  // field, but keeps it when it rebroadcasts the intent.
  reconnect: ["Reconnect", { ...createNullableLayout(boolLayout), shouldOmit: (value) => !value }],
});

export type JoinIntent = DecodedValue<typeof join>;
const join = new StructLayout({
  kind: "join",
  ltime: ["LTime", lamportTimeLayout],
  node: ["Node", stringLayout],
});

export type UserEventMessage = DecodedValue<typeof userEvent>;
const userEvent = new StructLayout({
  kind: "user-event",
  ltime: ["LTime", lamportTimeLayout],
  name: ["Name", stringLayout],
  payload: ["Payload", zeroCopyBytesLayout],
  /** Whether receivers may coalesce this event with others of the same name. */
  coalesce: ["CC", boolLayout],
});

/**
 * The layout of one encoded query filter. Serf panics on an empty filter, so we never send one and
 * we reject any query that contains one.
 */
const filter: MsgpackLayout<Bytes> = {
  write(writer, bytes) {
    assert(bytes.length > 0, "query filter is missing its type byte");
    writer.bytes(bytes);
  },
  read(reader) {
    const bytes = reader.bytes() ?? emptyBytes;
    if (bytes.length === 0) throw new DecodeError("malformed", "query contains an empty filter");
    return bytes;
  },
};

const filterArray = createArrayLayout(filter);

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

export type QueryMessage = DecodedValue<typeof query>;
const query = new StructLayout({
  kind: "query",
  ltime: ["LTime", lamportTimeLayout],
  /** Distinguishes queries with the same Lamport time. */
  id: ["ID", uint32Layout],
  /** Address to which responses are sent. */
  ip: ["Addr", ipLayout],
  port: ["Port", uint16Layout],
  sourceNode: ["SourceNode", stringLayout],
  /** Encoded {@link QueryFilter} values. */
  filters: ["Filters", filters],
  flags: ["Flags", uint32Layout],
  relayFactor: ["RelayFactor", uint8Layout],
  timeout: ["Timeout", durationLayout],
  name: ["Name", stringLayout],
  payload: ["Payload", zeroCopyBytesLayout],
});

export type QueryResponse = DecodedValue<typeof queryResponse>;
const queryResponse = new StructLayout({
  kind: "query-response",
  ltime: ["LTime", lamportTimeLayout],
  id: ["ID", uint32Layout],
  from: ["From", stringLayout],
  flags: ["Flags", uint32Layout],
  payload: ["Payload", zeroCopyBytesLayout],
});

/** The member record in a response to the `_serf_conflict` query. */
export type ConflictResponseMember = DecodedValue<typeof conflictMember>;
const conflictMember = new StructLayout({
  name: ["Name", stringLayout],
  ip: ["Addr", ipLayout],
  port: ["Port", uint16Layout],
  tags: ["Tags", tagMapLayout],
  /** 0 none, 1 alive, 2 leaving, 3 left, 4 failed. */
  status: ["Status", uint32Layout],
  protocolMin: ["ProtocolMin", uint8Layout],
  protocolMax: ["ProtocolMax", uint8Layout],
  protocolCur: ["ProtocolCur", uint8Layout],
  delegateMin: ["DelegateMin", uint8Layout],
  delegateMax: ["DelegateMax", uint8Layout],
  delegateCur: ["DelegateCur", uint8Layout],
});

interface ConflictResponse {
  readonly kind: "conflict-response";
  /** Undefined if the responder has no member with that name. */
  readonly member: ConflictResponseMember | undefined;
}

const optionalMember = createNullableLayout(conflictMember);

const conflictResponse: MsgpackLayout<ConflictResponse> = {
  write: (writer, { member }) => optionalMember.write(writer, member),
  read: (reader) => ({ kind: "conflict-response", member: optionalMember.read(reader) }),
};

type KeyRequest = DecodedValue<typeof keyRequest>;
const keyRequest = new StructLayout({ kind: "key-request", key: ["Key", zeroCopyBytesLayout] });

const stringArray = createArrayLayout(stringLayout);

export type KeyResponse = DecodedValue<typeof keyResponse>;
const keyResponse = new StructLayout({
  kind: "key-response",
  result: ["Result", boolLayout],
  message: ["Message", stringLayout],
  keys: ["Keys", createNullableLayout(stringArray)],
  primaryKey: ["PrimaryKey", stringLayout],
});

const udpAddress = new StructLayout({
  destIp: ["IP", ipLayout],
  destPort: ["Port", uint16Layout],
  destZone: ["Zone", stringLayout],
});

const relayHeader = new StructLayout({
  address: ["DestAddr", udpAddress],
  destNode: ["DestName", stringLayout],
});

/**
 * Asks the receiver to forward `message` to `destNode`, in case the sender cannot reach it
 * directly.
 */
export interface RelayMessage extends DecodedValue<typeof udpAddress> {
  readonly kind: "relay";
  readonly destNode: string;
  /** The wrapped Serf message, type byte included. */
  readonly message: Bytes;
}

/** The wrapped message follows the relay header verbatim. */
const relay: MsgpackLayout<RelayMessage> = {
  write(writer, relayed) {
    assert(relayed.message.length > 0, "relayed message is missing its type byte");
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
    const count = enforceCountLimit(reader.map(), maxPushPullMembers);
    const times = new Map<string, LamportTime>();
    for (let index = 0; index < count; index += 1) {
      const name = reader.text();
      times.set(name, reader.uint(maxLamportTime));
    }
    return times;
  },
};

/** Whole milliseconds. Nanoseconds, as in Go's durations, would be exact for only 104 days. */
const millisLayout: FieldLayout<Millis | undefined> = {
  zeroValue: undefined,
  shouldOmit: (time) => time === undefined,
  write: (writer, time = 0) => writer.int(Math.min(time, Number.MAX_SAFE_INTEGER)),
  read: (reader) => Math.max(0, reader.int()),
};

const bufferedEvent = new StructLayout({
  name: ["Name", stringLayout],
  payload: ["Payload", zeroCopyBytesLayout],
  /** Time since the event was sent, if known. Serf ignores this field and never sends it. */
  age: ["Age", millisLayout],
});

/** All user events with the same Lamport time, as sent in a push/pull. */
export type UserEventSlot = DecodedValue<typeof eventSlot>;
const eventSlot = new StructLayout({
  ltime: ["LTime", lamportTimeLayout],
  events: ["Events", createArrayLayout(bufferedEvent, maxPushPullUserEvents)],
});

const slot = createNullableLayout(eventSlot);

/** The event buffer. A stock agent sends 512 slots. */
const slots: FieldLayout<readonly (UserEventSlot | undefined)[]> = {
  ...createArrayLayout(slot),
  /** Reads the slots, and enforces the limit on the total number of events across all of them. */
  read(reader) {
    const count = enforceCountLimit(reader.array() ?? 0, maxEventSlots);
    const result: (UserEventSlot | undefined)[] = [];
    let events = 0;
    for (let index = 0; index < count; index += 1) {
      const entry = slot.read(reader);
      events = enforceCountLimit(events + (entry?.events.length ?? 0), maxPushPullUserEvents);
      result.push(entry);
    }
    return result;
  },
};

export const serfPushPullType = 2;

export const serfPushPullSchema = {
  kind: "push-pull",
  ltime: ["LTime", lamportTimeLayout],
  statusLtimes: ["StatusLTimes", statusLtimes],
  leftMembers: ["LeftMembers", createArrayLayout(stringLayout, maxPushPullMembers)],
  eventLtime: ["EventLTime", lamportTimeLayout],
  events: ["Events", slots],
  queryLtime: ["QueryLTime", lamportTimeLayout],
} as const;

export type SerfPushPull = DecodedValue<typeof pushPull>;
const pushPull = new StructLayout(serfPushPullSchema);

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

export const serfMessageCodecs = new MessageCodecRegistry<SerfMessage>({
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

const nodesFilter: MsgpackLayout<Extract<QueryFilter, { kind: "nodes" }>> = {
  write: (writer, { nodes }) => stringArray.write(writer, nodes),
  read: (reader) => ({ kind: "nodes", nodes: stringArray.read(reader) }),
};

export const queryFilterCodecs = new MessageCodecRegistry<QueryFilter>({
  nodes: [0, nodesFilter],
  tag: [
    1,
    new StructLayout({ kind: "tag", tag: ["Tag", stringLayout], expr: ["Expr", stringLayout] }),
  ],
});
