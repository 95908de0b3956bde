import { type Member, memberStatuses } from "../base/cluster/member.ts";
import { weakMemoize } from "../base/collections.ts";
import { OperatorError } from "../base/errors.ts";
import { type Millis, nanosPerMilli } from "../base/units.ts";
import type {
  MemberFilter,
  RpcCoordinate,
  RpcEvent,
  RpcQueryParams,
  RpcQueryRecord,
  RpcStats,
} from "./api.ts";
import {
  booleanCodec,
  bytesCodec,
  countMapCodec,
  decodeMsgpackMap,
  extensionFlagCodec,
  integerCodec,
  listCodec,
  mapCodec,
  type RpcCodec,
  type RpcSequenceNumber,
  sequenceNumberCodec,
  singleFieldCodec,
  stringCodec,
  stringListCodec,
  stringMapCodec,
  structCodec,
  throwTypeMismatch,
  withWireName,
} from "./codecs.ts";
import {
  FramingError,
  PackedMsgpack,
  packArrayHeader,
  packFloat64,
  packMapHeader,
  packMsgpackValues,
} from "./framing.ts";

/** The only existing version of the RPC protocol. */
export const rpcVersion = 1;

/**
 * Maximum query timeout, about 104 days. The timeout is sent in nanoseconds, and a longer one would
 * exceed `Number.MAX_SAFE_INTEGER`.
 */
export const maxQueryTimeout: Millis = Math.floor(Number.MAX_SAFE_INTEGER / nanosPerMilli);

/** Maximum relay factor of a query. The wire field is one byte. */
export const maxRelayFactor = 255;

/** Throws an `OperatorError` with Serf's message if the relay factor is out of range. */
export function validateRelayFactor(factor: number): void {
  if (factor >= 0 && factor <= maxRelayFactor) return;
  throw new OperatorError(`Relay factor must be between 0 and ${maxRelayFactor}`);
}

/** Socket options for both client and server. TCP keepalive starts after 30 s without traffic. */
export const rpcSocketOptions = { noDelay: true, keepAlive: true, keepAliveInitialDelay: 30_000 };

/** Error messages that clients match by text, so they must not change. */
export const rpcErrorMessages = {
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

export const requestHeaderCodec = structCodec({ command: stringCodec, seq: sequenceNumberCodec });
const serfResponseHeader = { error: stringCodec, seq: sequenceNumberCodec };
const serfResponseHeaderCodec = structCodec(serfResponseHeader);

/** `Warnings` is a gossipd extension, which is sent only if there are any. Serf's clients ignore it. */
export const responseHeaderCodec = structCodec({
  ...serfResponseHeader,
  warnings: stringListCodec,
});

/**
 * Encodes a response or stream record, with a header that carries the request's sequence number.
 */
export function packRpcResponse(
  seq: RpcSequenceNumber,
  error: string,
  body?: unknown,
  warnings: readonly string[] = [],
): Uint8Array {
  const header =
    warnings.length === 0
      ? serfResponseHeaderCodec.encode({ error, seq })
      : responseHeaderCodec.encode({ error, seq, warnings });
  return packRpcMessage(header, body);
}

export function packRpcMessage(header: unknown, body: unknown): Uint8Array {
  return body === undefined ? packMsgpackValues(header) : packMsgpackValues(header, body);
}

/** Codec for a message that has a header but no body. */
export const emptyBodyCodec: RpcCodec<undefined> = {
  encode: () => undefined,
  decode: () => undefined,
};

const flatMember = structCodec({
  addr: bytesCodec,
  delegateCur: integerCodec,
  delegateMax: integerCodec,
  delegateMin: integerCodec,
  name: stringCodec,
  port: integerCodec,
  protocolCur: integerCodec,
  protocolMax: integerCodec,
  protocolMin: integerCodec,
  status: stringCodec,
  tags: stringMapCodec,
});

const member: RpcCodec<Member> = {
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
      status: memberStatuses.find((status) => status === flat.status) ?? "none",
      protocol: { min: flat.protocolMin, max: flat.protocolMax, current: flat.protocolCur },
      delegate: { min: flat.delegateMin, max: flat.delegateMax, current: flat.delegateCur },
    };
  },
};

/**
 * Returns a member's encoding. Memoised, because clients list members more often than members
 * change.
 */
const packMember = weakMemoize((entry: Member) => PackedMsgpack.of([member.encode(entry)]));

/**
 * Codec for a member list. As in Serf, an empty list is never encoded as nil, because clients in
 * other languages iterate it without a check.
 */
const members: RpcCodec<readonly Member[]> = {
  ...singleFieldCodec("Members", listCodec(member)),
  encode: (list) =>
    PackedMsgpack.of([
      packMapHeader(1),
      "Members",
      packArrayHeader(list.length),
      ...list.map(packMember),
    ]),
};

const sections = mapCodec(stringMapCodec);

const stats: RpcCodec<RpcStats> = {
  encode: sections.encode,
  decode: (value = new Map()) =>
    value instanceof Map
      ? sections.decode(value, "section")
      : throwTypeMismatch("a map of sections"),
};

/**
 * Codec for a coordinate response. It is encoded manually because Serf sends every number as a
 * float64, whereas msgpackr would encode whole numbers as integers.
 */
const coordinate: RpcCodec<RpcCoordinate | undefined> = {
  encode(coord) {
    const { adjustment = 0, error = 0, height = 0, vec } = coord ?? {};
    const fields = {
      Adjustment: packFloat64(adjustment),
      Error: packFloat64(error),
      Height: packFloat64(height),
      Vec: vec && PackedMsgpack.of([packArrayHeader(vec.length), ...vec.map(packFloat64)]),
    };
    const point = PackedMsgpack.of([packMapHeader(4), ...Object.entries(fields).flat()]);
    return PackedMsgpack.of([packMapHeader(2), "Coord", point, "Ok", coord !== undefined]);
  },
  decode(value) {
    if (!singleFieldCodec("Ok", booleanCodec).decode(value)) return undefined;
    const point = decodeMsgpackMap(value).get("Coord");
    if (!(point instanceof Map)) throwTypeMismatch("a map", "Coord");
    const vec: unknown = point.get("Vec");
    if (!Array.isArray(vec)) throwTypeMismatch("a list", "Vec");
    const float = (field: string, raw: unknown = point.get(field)): number =>
      typeof raw === "number" ? raw : throwTypeMismatch("a number", field);
    return {
      adjustment: float("Adjustment"),
      error: float("Error"),
      height: float("Height"),
      vec: vec.map((part) => float("Vec", part)),
    };
  },
};

/**
 * Minimum query timeout, one nanosecond. Negative timeouts are clamped to it, because Serf ends such
 * a query before any reply can arrive, even its own ack.
 */
const minQueryTimeout: Millis = 1 / nanosPerMilli;

const queryParams = structCodec<RpcQueryParams>({
  filterNodes: stringListCodec,
  filterTags: stringMapCodec,
  name: stringCodec,
  payload: bytesCodec,
  relayFactor: integerCodec,
  requestAck: booleanCodec,
  timeout: {
    encode: (millis = 0) => integerCodec.encode(Math.round(millis * nanosPerMilli)),
    decode(value, field) {
      const millis = integerCodec.decode(value, field) / nanosPerMilli;
      return millis === 0
        ? undefined
        : Math.min(Math.max(millis, minQueryTimeout), maxQueryTimeout);
    },
  },
});

const keyResponseFields = {
  messages: stringMapCodec,
  numErrors: withWireName("NumErr", integerCodec),
  numNodes: integerCodec,
  numResponses: withWireName("NumResp", integerCodec),
};
const noKeys: typeof countMapCodec = { encode: () => null, decode: () => new Map() };
const keyChange = {
  request: singleFieldCodec("Key", stringCodec),
  response: structCodec({ keys: noKeys, ...keyResponseFields }),
  hasErrorBody: true,
};

const commandCodecs = {
  // A gossipd extension; Serf responds with "Unsupported command". Both bodies are JSON (see
  // observe/introspection-methods.ts).
  ask: {
    request: structCodec({ body: stringCodec, topic: stringCodec }),
    response: singleFieldCodec("Body", stringCodec),
  },
  auth: { request: singleFieldCodec("AuthKey", stringCodec), response: emptyBodyCodec },
  event: {
    request: structCodec({ coalesce: booleanCodec, name: stringCodec, payload: bytesCodec }),
    response: emptyBodyCodec,
  },
  "force-leave": {
    request: structCodec({ node: stringCodec, prune: booleanCodec }),
    response: emptyBodyCodec,
  },
  "get-coordinate": { request: singleFieldCodec("Node", stringCodec), response: coordinate },
  handshake: { request: singleFieldCodec("Version", integerCodec), response: emptyBodyCodec },
  "install-key": keyChange,
  join: {
    request: structCodec({ existing: stringListCodec, replay: booleanCodec }),
    response: singleFieldCodec("Num", integerCodec),
  },
  leave: { request: emptyBodyCodec, response: emptyBodyCodec },
  "list-keys": {
    request: emptyBodyCodec,
    response: structCodec({ keys: countMapCodec, ...keyResponseFields }),
    hasErrorBody: true,
  },
  members: { request: emptyBodyCodec, response: members },
  "members-filtered": {
    request: structCodec<MemberFilter>({
      countOnly: extensionFlagCodec,
      ignorePool: extensionFlagCodec,
      name: stringCodec,
      status: stringCodec,
      tags: stringMapCodec,
    }),
    response: members,
  },
  monitor: { request: singleFieldCodec("LogLevel", stringCodec), response: emptyBodyCodec },
  query: { request: queryParams, response: emptyBodyCodec },
  "remove-key": keyChange,
  respond: {
    request: structCodec({ id: withWireName("ID", integerCodec), payload: bytesCodec }),
    response: emptyBodyCodec,
  },
  stats: { request: emptyBodyCodec, response: stats },
  stop: { request: singleFieldCodec("Stop", sequenceNumberCodec), response: emptyBodyCodec },
  stream: { request: singleFieldCodec("Type", stringCodec), response: emptyBodyCodec },
  tags: {
    request: structCodec({ deleteTags: stringListCodec, tags: stringMapCodec }),
    response: emptyBodyCodec,
  },
  "use-key": keyChange,
};

type Bodies = typeof commandCodecs;
export type RpcCommand = keyof Bodies;
export type RpcRequestBody<C extends RpcCommand> = ReturnType<Bodies[C]["request"]["decode"]>;
export type RpcResponseBody<C extends RpcCommand> = ReturnType<Bodies[C]["response"]["decode"]>;

/** The request and response body codecs of every command, shared by client and server. */
export const rpcCommandCodecs: {
  readonly [C in RpcCommand]: {
    readonly request: RpcCodec<RpcRequestBody<C>>;
    /** Codec for the response body, which is sent even after an error. */
    readonly response: RpcCodec<RpcResponseBody<C>>;
    /** Whether the body of an error response carries details. */
    readonly hasErrorBody?: boolean;
  };
} = commandCodecs;

export function isRpcCommand(name: string): name is RpcCommand {
  return Object.hasOwn(rpcCommandCodecs, name);
}

export const logRecordCodec = singleFieldCodec("Log", stringCodec);

const broadcast = {
  ltime: withWireName("LTime", integerCodec),
  name: stringCodec,
  payload: bytesCodec,
};
const memberEvent = structCodec({ event: stringCodec, members: listCodec(member) });
const userEvent = structCodec({
  coalesce: booleanCodec,
  kind: withWireName("Event", stringCodec),
  ...broadcast,
});
const queryEvent = structCodec({
  kind: withWireName("Event", stringCodec),
  id: withWireName("ID", integerCodec),
  ...broadcast,
});

export const eventRecordCodec: RpcCodec<RpcEvent> = {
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

const replyRecord = structCodec({
  from: stringCodec,
  payload: bytesCodec,
  kind: withWireName("Type", stringCodec),
});
const noPayload = new Uint8Array(0);

export const queryRecordCodec: RpcCodec<RpcQueryRecord> = {
  encode: (record) => replyRecord.encode({ from: "", payload: noPayload, ...record }),
  decode(value) {
    const { from, kind, payload } = replyRecord.decode(value);
    if (kind === "done") return { kind };
    if (kind === "ack") return { kind, from };
    if (kind === "response") return { kind, from, payload };
    throw new FramingError(`unknown query record type ${JSON.stringify(kind)}`);
  },
};
