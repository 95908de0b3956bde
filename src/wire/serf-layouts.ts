import { assert } from "../base/errors.js";
import { type Bytes, type Millis, nanosPerMilli } from "../base/units.js";
import { DecodeError } from "./errors.js";
import { maxBufferedEvents, maxEventSlots, maxPushPullMembers } from "./limits.js";
import { MessageTable } from "./message-table.js";
import { maxLtime } from "./msgpack-reader.js";
import type { Writer } from "./msgpack-writer.js";
import type {
  ConflictMember,
  ConflictResponse,
  EventSlot,
  JoinIntent,
  KeyRequest,
  KeyResponse,
  LamportTime,
  LeaveIntent,
  QueryFilter,
  QueryMessage,
  QueryResponse,
  RelayMessage,
  SentSerfPushPull,
  SerfMessage,
  SerfPushPull,
  UserEventMessage,
} from "./serf-messages.js";
import { type FieldLayout, type Layout, Struct } from "./struct.js";
import {
  bool,
  bounded,
  ip,
  listOf,
  ltime,
  noBytes,
  orNil,
  payload,
  text,
  u8,
  u16,
  u32,
} from "./values.js";

/*
 * How Serf's messages lie in MessagePack: the rows are the Go structs of its messages.go.
 */

const leave = new Struct<LeaveIntent>({
  kind: "leave",
  ltime: ["LTime", ltime],
  node: ["Node", text],
  prune: ["Prune", bool],
});

const join = new Struct<JoinIntent>({
  kind: "join",
  ltime: ["LTime", ltime],
  node: ["Node", text],
});

const userEvent = new Struct<UserEventMessage>({
  kind: "user-event",
  ltime: ["LTime", ltime],
  name: ["Name", text],
  payload: ["Payload", payload],
  coalesce: ["CC", bool],
});

/** Real Serf dies of an empty filter: none is sent, and a query with one is refused whole. */
const filter: Layout<Bytes> = {
  write(writer, bytes) {
    assert(bytes.length > 0, "a filter has a type byte");
    writer.bytes(bytes);
  },
  read(reader) {
    const bytes = reader.bytes() ?? noBytes;
    if (bytes.length === 0) throw new DecodeError("malformed", "query has an empty filter");
    return bytes;
  },
};

const someFilters = listOf(filter);

/** No filters are nil, and an empty list means the same. */
const filters: FieldLayout<readonly Bytes[] | undefined> = {
  absent: undefined,
  write(writer, list) {
    if (list === undefined || list.length === 0) writer.nil();
    else someFilters.write(writer, list);
  },
  read(reader) {
    const list = someFilters.read(reader);
    return list.length === 0 ? undefined : list;
  },
};

const nanoseconds: FieldLayout<Millis> = {
  absent: 0,
  write: (writer, time) => writer.int(Math.round(time * nanosPerMilli)),
  read: (reader) => reader.int() / nanosPerMilli,
};

const query = new Struct<QueryMessage>({
  kind: "query",
  ltime: ["LTime", ltime],
  id: ["ID", u32],
  ip: ["Addr", ip],
  port: ["Port", u16],
  sourceNode: ["SourceNode", text],
  filters: ["Filters", filters],
  flags: ["Flags", u32],
  relayFactor: ["RelayFactor", u8],
  timeout: ["Timeout", nanoseconds],
  name: ["Name", text],
  payload: ["Payload", payload],
});

const queryResponse = new Struct<QueryResponse>({
  kind: "query-response",
  ltime: ["LTime", ltime],
  id: ["ID", u32],
  from: ["From", text],
  flags: ["Flags", u32],
  payload: ["Payload", payload],
});

/** Sorted by key, so that the same tags are always the same bytes (Go's order is random). */
export const tagMap = {
  absent: new Map<string, string>(),
  write(writer, tags) {
    writer.map(tags.size);
    for (const key of [...tags.keys()].sort()) {
      writer.text(key);
      writer.text(tags.get(key) as string);
    }
  },
  /** Puts the tags into `tags` one by one: what came before a fault stays there. */
  read(reader, tags: Map<string, string> = new Map()) {
    const count = reader.map();
    for (let index = 0; index < count; index += 1) {
      const key = reader.text();
      tags.set(key, reader.text());
    }
    return tags;
  },
} satisfies FieldLayout<ReadonlyMap<string, string>>;

const conflictMember = new Struct<ConflictMember>({
  name: ["Name", text],
  ip: ["Addr", ip],
  port: ["Port", u16],
  tags: ["Tags", tagMap],
  status: ["Status", u32],
  protocolMin: ["ProtocolMin", u8],
  protocolMax: ["ProtocolMax", u8],
  protocolCur: ["ProtocolCur", u8],
  delegateMin: ["DelegateMin", u8],
  delegateMax: ["DelegateMax", u8],
  delegateCur: ["DelegateCur", u8],
});

const maybeMember = orNil(conflictMember);

const conflictResponse: Layout<ConflictResponse> = {
  write: (writer, { member }) => maybeMember.write(writer, member),
  read: (reader) => ({ kind: "conflict-response", member: maybeMember.read(reader) }),
};

const keyRequest = new Struct<KeyRequest>({ kind: "key-request", key: ["Key", payload] });

const texts = listOf(text);

const keyResponse = new Struct<KeyResponse>({
  kind: "key-response",
  result: ["Result", bool],
  message: ["Message", text],
  keys: ["Keys", orNil(texts)],
  primaryKey: ["PrimaryKey", text],
});

const udpAddress = new Struct<Pick<RelayMessage, "destIp" | "destPort" | "destZone">>({
  destIp: ["IP", ip],
  destPort: ["Port", u16],
  destZone: ["Zone", text],
});

const relayHeader = new Struct<{
  readonly address: Pick<RelayMessage, "destIp" | "destPort" | "destZone">;
  readonly destNode: string;
}>({
  address: ["DestAddr", udpAddress],
  destNode: ["DestName", text],
});

/** The message stands behind the struct as it is. */
const relay: Layout<RelayMessage> = {
  write(writer, one) {
    assert(one.message.length > 0, "a relayed message has a type byte");
    relayHeader.write(writer, { address: one, destNode: one.destNode });
    writer.raw(one.message);
  },
  read(reader) {
    const { address, destNode } = relayHeader.read(reader);
    const message = reader.rest();
    if (message.length === 0) throw new DecodeError("truncated", "relay without a message");
    return { kind: "relay", ...address, destNode, message };
  },
};

/** An entry of {@link SerfPushPull.statusLtimes}. */
export function writeStatusLtime(writer: Writer, name: string, time: LamportTime): void {
  writer.text(name);
  writer.int(time);
}

/** Those that the reader knows are left out. */
const statusLtimes: FieldLayout<SentSerfPushPull["statusLtimes"]> = {
  absent: new Map(),
  write(writer, times) {
    if ("pieces" in times) {
      writer.map(times.members);
      for (const piece of times.pieces) writer.raw(piece);
      return;
    }
    writer.map(times.size);
    for (const [name, time] of times) writeStatusLtime(writer, name, time);
  },
  read(reader) {
    const count = bounded(reader.map(), maxPushPullMembers);
    const times = new Map<string, LamportTime>();
    for (let index = 0; index < count; index += 1) {
      index += reader.passKnown(count - index);
      if (index >= count) break;
      const name = reader.text();
      times.set(name, reader.uint(maxLtime));
      reader.known?.noteRead(name);
    }
    return times;
  },
};

const bufferedEvent = new Struct<EventSlot["events"][number]>({
  name: ["Name", text],
  payload: ["Payload", payload],
});

const slot = orNil(
  new Struct<EventSlot>({
    ltime: ["LTime", ltime],
    events: ["Events", listOf(bufferedEvent, maxBufferedEvents)],
  }),
);

const slots: FieldLayout<SerfPushPull["events"]> = {
  ...listOf(slot),
  /** The events of all slots together are bounded too. */
  read(reader) {
    const count = bounded(reader.array() ?? 0, maxEventSlots);
    const read: (EventSlot | undefined)[] = [];
    let events = 0;
    for (let index = 0; index < count; index += 1) {
      const one = slot.read(reader);
      events = bounded(events + (one?.events.length ?? 0), maxBufferedEvents);
      read.push(one);
    }
    return read;
  },
};

const pushPull = new Struct<SentSerfPushPull>({
  kind: "push-pull",
  ltime: ["LTime", ltime],
  statusLtimes: ["StatusLTimes", statusLtimes],
  leftMembers: ["LeftMembers", listOf(text, maxPushPullMembers)],
  eventLtime: ["EventLTime", ltime],
  events: ["Events", slots],
  queryLtime: ["QueryLTime", ltime],
});

export const serfMessages = new MessageTable<Exclude<SerfMessage, SerfPushPull> | SentSerfPushPull>(
  {
    leave: [0, leave],
    join: [1, join],
    "push-pull": [2, pushPull],
    "user-event": [3, userEvent],
    query: [4, query],
    "query-response": [5, queryResponse],
    "conflict-response": [6, conflictResponse],
    "key-request": [7, keyRequest],
    "key-response": [8, keyResponse],
    relay: [9, relay],
  },
);

type NodesFilter = Extract<QueryFilter, { kind: "nodes" }>;
type TagFilter = Extract<QueryFilter, { kind: "tag" }>;

const nodesFilter: Layout<NodesFilter> = {
  write: (writer, { nodes }) => texts.write(writer, nodes),
  read: (reader) => ({ kind: "nodes", nodes: texts.read(reader) }),
};

const tagFilter = new Struct<TagFilter>({
  kind: "tag",
  tag: ["Tag", text],
  expr: ["Expr", text],
});

export const queryFilters = new MessageTable<QueryFilter>({
  nodes: [0, nodesFilter],
  tag: [1, tagFilter],
});
