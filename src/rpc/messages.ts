import { weakMemoize } from "../base/collections.js";
import { OperatorError } from "../base/errors.js";
import { type Member, memberStatuses } from "../base/member.js";
import { type Millis, nanosPerMilli } from "../base/units.js";
import type { QueryRecord, RpcCoordinate, RpcEvent, RpcQuestion, Stats } from "./api.js";
import {
  asMap,
  bytes,
  type Codec,
  counts,
  expected,
  flag,
  integer,
  listOf,
  mapOf,
  named,
  only,
  pairs,
  type Sequence,
  sequence,
  struct,
  text,
  texts,
} from "./codecs.js";
import { arrayHead, FramingError, float64, mapHead, Packed, packValues } from "./framing.js";

/** The only existing version of the RPC protocol. */
export const rpcVersion = 1;

/** Maximum query timeout, about 104 days. Longer durations are not safe integers in nanoseconds. */
export const longestQuery: Millis = Math.floor(Number.MAX_SAFE_INTEGER / nanosPerMilli);

/** Maximum relay factor of a query. The wire field is one byte. */
export const maxRelays = 255;

/** Throws an `OperatorError` with Serf's message if the relay factor is out of range. */
export function checkRelayFactor(factor: number): void {
  if (factor >= 0 && factor <= maxRelays) return;
  throw new OperatorError(`Relay factor must be between 0 and ${maxRelays}`);
}

/** Socket options for both client and server. TCP keepalive starts after 30 s without traffic. */
export const socketOptions = { noDelay: true, keepAlive: true, keepAliveInitialDelay: 30_000 };

/** Error messages that clients match by text, so they must not change. */
export const rpcErrors = {
  handshakeRequired: "Handshake required",
  handshakeRepeated: "Handshake already performed",
  version: "Unsupported IPC version",
  command: "Unsupported command",
  authRequired: "Authentication required",
  authInvalid: "Invalid authentication token",
  streamExists: "Stream with given sequence exists",
  monitorExists: "Monitor already exists",
  query: "No pending queries matching ID",
} as const;

export const requestHeader = struct({ command: text, seq: sequence });
export const responseHeader = struct({ error: text, seq: sequence });

/**
 * Encodes a response or stream record, with a header that carries the request's sequence number.
 */
export function packResponse(seq: Sequence, error: string, body?: unknown): Uint8Array {
  return packMessage(responseHeader.encode({ error, seq }), body);
}

export function packMessage(header: unknown, body: unknown): Uint8Array {
  return body === undefined ? packValues(header) : packValues(header, body);
}

/** Codec for a message that has a header but no body. */
export const none: Codec<undefined> = { encode: () => undefined, decode: () => undefined };

const flatMember = struct({
  addr: bytes,
  delegateCur: integer,
  delegateMax: integer,
  delegateMin: integer,
  name: text,
  port: integer,
  protocolCur: integer,
  protocolMax: integer,
  protocolMin: integer,
  status: text,
  tags: pairs,
});

const member: Codec<Member> = {
  encode: ({ address, delegate, protocol, ...rest }) =>
    flatMember.encode({
      ...rest,
      addr: address.ip,
      port: address.port,
      delegateCur: delegate.current,
      delegateMax: delegate.max,
      delegateMin: delegate.min,
      protocolCur: protocol.current,
      protocolMax: protocol.max,
      protocolMin: protocol.min,
    }),
  decode(value) {
    const flat = flatMember.decode(value);
    return {
      name: flat.name,
      address: { ip: flat.addr, port: flat.port },
      tags: flat.tags,
      status: memberStatuses.find((one) => one === flat.status) ?? "none",
      protocol: { min: flat.protocolMin, max: flat.protocolMax, current: flat.protocolCur },
      delegate: { min: flat.delegateMin, max: flat.delegateMax, current: flat.delegateCur },
    };
  },
};

/** Memoised per member, because clients list members more often than members change. */
const packMember = weakMemoize((one: Member) => Packed.of([member.encode(one)]));

/**
 * As in Serf, an empty list is never encoded as nil, because clients in other languages iterate it
 * without a check.
 */
const members: Codec<readonly Member[]> = {
  ...only("Members", listOf(member)),
  encode: (all) =>
    Packed.of([mapHead(1), "Members", arrayHead(all.length), ...all.map(packMember)]),
};

const sections = mapOf(pairs);

const stats: Codec<Stats> = {
  encode: sections.encode,
  decode: (value = new Map()) =>
    value instanceof Map ? sections.decode(value, "section") : expected("a map of sections"),
};

/**
 * Encoded manually because Serf sends every number as a float64, whereas msgpackr would encode
 * whole numbers as integers.
 */
const coordinate: Codec<RpcCoordinate | undefined> = {
  encode(known) {
    const { adjustment = 0, error = 0, height = 0, vec } = known ?? {};
    const fields = {
      Adjustment: float64(adjustment),
      Error: float64(error),
      Height: float64(height),
      Vec: vec && Packed.of([arrayHead(vec.length), ...vec.map(float64)]),
    };
    const point = Packed.of([mapHead(4), ...Object.entries(fields).flat()]);
    return Packed.of([mapHead(2), "Coord", point, "Ok", known !== undefined]);
  },
  decode(value) {
    if (!only("Ok", flag).decode(value)) return undefined;
    const point = asMap(value).get("Coord");
    if (!(point instanceof Map)) expected("a map", "Coord");
    const vec: unknown = point.get("Vec");
    if (!Array.isArray(vec)) expected("a list", "Vec");
    const float = (field: string, found: unknown = point.get(field)): number =>
      typeof found === "number" ? found : expected("a number", field);
    return {
      adjustment: float("Adjustment"),
      error: float("Error"),
      height: float("Height"),
      vec: vec.map((part) => float("Vec", part)),
    };
  },
};

/**
 * Serf ends a query with a negative timeout immediately, so such timeouts are clamped to this
 * minimum.
 */
const shortestQuery: Millis = 1;

const question = struct<RpcQuestion>({
  filterNodes: texts,
  filterTags: pairs,
  name: text,
  payload: bytes,
  relayFactor: integer,
  requestAck: flag,
  timeout: {
    encode: (millis = 0) => integer.encode(Math.round(millis * nanosPerMilli)),
    decode(value, field) {
      const millis = integer.decode(value, field) / nanosPerMilli;
      return millis === 0 ? undefined : Math.min(Math.max(millis, shortestQuery), longestQuery);
    },
  },
});

const keyOutcome = {
  messages: pairs,
  numErrors: named("NumErr", integer),
  numNodes: integer,
  numResponses: named("NumResp", integer),
};
const noKeys: typeof counts = { encode: () => null, decode: () => new Map() };
const keyChange = {
  request: only("Key", text),
  response: struct({ keys: noKeys, ...keyOutcome }),
  explains: true,
};

const table = {
  // A gossipd extension; Serf responds with "Unsupported command". Both bodies are JSON (see
  // observe/topics.ts).
  ask: { request: struct({ body: text, topic: text }), response: only("Body", text) },
  auth: { request: only("AuthKey", text), response: none },
  event: { request: struct({ coalesce: flag, name: text, payload: bytes }), response: none },
  "force-leave": { request: struct({ node: text, prune: flag }), response: none },
  "get-coordinate": { request: only("Node", text), response: coordinate },
  handshake: { request: only("Version", integer), response: none },
  "install-key": keyChange,
  join: { request: struct({ existing: texts, replay: flag }), response: only("Num", integer) },
  leave: { request: none, response: none },
  "list-keys": { request: none, response: struct({ keys: counts, ...keyOutcome }), explains: true },
  members: { request: none, response: members },
  "members-filtered": {
    request: struct({ name: text, status: text, tags: pairs }),
    response: members,
  },
  monitor: { request: only("LogLevel", text), response: none },
  query: { request: question, response: none },
  "remove-key": keyChange,
  respond: { request: struct({ id: named("ID", integer), payload: bytes }), response: none },
  stats: { request: none, response: stats },
  stop: { request: only("Stop", sequence), response: none },
  stream: { request: only("Type", text), response: none },
  tags: { request: struct({ deleteTags: texts, tags: pairs }), response: none },
  "use-key": keyChange,
};

type Bodies = typeof table;
export type RpcCommand = keyof Bodies;
export type RequestBody<C extends RpcCommand> = ReturnType<Bodies[C]["request"]["decode"]>;
export type ResponseBody<C extends RpcCommand> = ReturnType<Bodies[C]["response"]["decode"]>;

/** The request and response body codecs of every command, shared by client and server. */
export const commands: {
  readonly [C in RpcCommand]: {
    readonly request: Codec<RequestBody<C>>;
    /** The response body is sent even after an error. */
    readonly response: Codec<ResponseBody<C>>;
    /** Whether the body of an error response carries details. */
    readonly explains?: boolean;
  };
} = table;

export function isCommandName(name: string): name is RpcCommand {
  return Object.hasOwn(commands, name);
}

export const logRecord = only("Log", text);

const broadcast = { ltime: named("LTime", integer), name: text, payload: bytes };
const memberEvent = struct({ event: text, members: listOf(member) });
const userEvent = struct({ coalesce: flag, kind: named("Event", text), ...broadcast });
const queryEvent = struct({ kind: named("Event", text), id: named("ID", integer), ...broadcast });

export const eventRecord: Codec<RpcEvent> = {
  encode(event) {
    if (event.kind === "member") return memberEvent.encode(event);
    return event.kind === "user" ? userEvent.encode(event) : queryEvent.encode(event);
  },
  decode(value) {
    const { event, members } = memberEvent.decode(value);
    if (event === "user") return { ...userEvent.decode(value), kind: event };
    if (event === "query") return { ...queryEvent.decode(value), kind: event };
    return { kind: "member", event, members };
  },
};

const answer = struct({ from: text, payload: bytes, kind: named("Type", text) });
const noPayload = new Uint8Array(0);

export const queryRecord: Codec<QueryRecord> = {
  encode: (record) => answer.encode({ from: "", payload: noPayload, ...record }),
  decode(value) {
    const { from, kind, payload } = answer.decode(value);
    if (kind === "done") return { kind };
    if (kind === "ack") return { kind, from };
    if (kind === "response") return { kind, from, payload };
    throw new FramingError(`a query has no records of the type ${JSON.stringify(kind)}`);
  },
};
