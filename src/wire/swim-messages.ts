import type { Bytes } from "../base/units.js";
import { emptyBytes } from "./bytes.js";
import {
  boolLayout,
  ipLayout,
  omitEmpty,
  stringLayout,
  uint16Layout,
  uint32Layout,
  versionVectorLayout,
} from "./field-layouts.js";
import { defineStructFields, getStructFieldCount, maxU16, maxU32 } from "./msgpack-reader.js";
import {
  type DecodedValue,
  MessageCodecRegistry,
  type MsgpackLayout,
  StructLayout,
} from "./struct.js";

/*
 * memberlist's messages and their MessagePack layouts. The definitions mirror the structs in
 * memberlist's net.go.
 *
 * The most frequent messages have hand-written codecs, because using {@link StructLayout} for them
 * slows a simulation by about 5%. Keys are written in bytewise order, and field lists follow the Go
 * declaration order.
 */

/** The first byte of each memberlist frame. */
export const messageTypes = {
  ping: 0,
  indirectPing: 1,
  ack: 2,
  suspect: 3,
  alive: 4,
  dead: 5,
  pushPull: 6,
  compound: 7,
  user: 8,
  compressed: 9,
  encrypted: 10,
  nack: 11,
  checksum: 12,
  error: 13,
  label: 0xf4,
} as const;

export interface PingMessage {
  readonly kind: "ping";
  /** Sequence number (uint32), echoed in the ack. */
  readonly seq: number;
  /** Name of the intended recipient. If it is empty, any node may reply. */
  readonly node: string;
  /**
   * The sender's address and name, used to route the ack. All three fields are empty or 0 if the
   * sender omits them.
   */
  readonly sourceIp: Bytes;
  readonly sourcePort: number;
  readonly sourceNode: string;
}

const pingFields = defineStructFields("SeqNo", "Node", "SourceAddr", "SourcePort", "SourceNode");

export const pingLayout: MsgpackLayout<PingMessage> = {
  /** Empty source fields are omitted. */
  write(writer, { node, seq, sourceIp, sourceNode, sourcePort }) {
    const sources =
      Number(sourceIp.length > 0) + Number(sourceNode !== "") + Number(sourcePort > 0);
    writer.map(2 + sources);
    writer.key("Node").text(node);
    writer.key("SeqNo").int(seq);
    if (sourceIp.length > 0) writer.key("SourceAddr").bytes(sourceIp);
    if (sourceNode !== "") writer.key("SourceNode").text(sourceNode);
    if (sourcePort > 0) writer.key("SourcePort").int(sourcePort);
  },
  read(reader) {
    let seq = 0;
    let node = "";
    let sourceIp = emptyBytes;
    let sourcePort = 0;
    let sourceNode = "";
    const struct = reader.struct();
    for (let index = 0; index < getStructFieldCount(struct); index += 1) {
      const name = reader.field(pingFields, struct, index)?.name;
      if (name === "SeqNo") seq = reader.uint(maxU32);
      else if (name === "Node") node = reader.text();
      else if (name === "SourceAddr") sourceIp = reader.internedBytes() ?? emptyBytes;
      else if (name === "SourcePort") sourcePort = reader.uint(maxU16);
      else if (name === "SourceNode") sourceNode = reader.text();
      else reader.skip();
    }
    return { kind: "ping", seq, node, sourceIp, sourcePort, sourceNode };
  },
};

export type IndirectPingMessage = DecodedValue<typeof indirectPing>;
const indirectPing = new StructLayout({
  kind: "indirect-ping",
  seq: ["SeqNo", uint32Layout],
  targetIp: ["Target", ipLayout],
  /** 0 means the relay's own bind port. */
  targetPort: ["Port", uint16Layout],
  node: ["Node", stringLayout],
  /** Whether the sender wants a nack if the target does not respond. */
  nack: ["Nack", boolLayout],
  sourceIp: ["SourceAddr", omitEmpty(ipLayout)],
  sourcePort: ["SourcePort", omitEmpty(uint16Layout)],
  sourceNode: ["SourceNode", omitEmpty(stringLayout)],
});

export interface AckMessage {
  readonly kind: "ack";
  readonly seq: number;
  /** A view into the receive buffer. Copy it to retain it. */
  readonly payload: Bytes | undefined;
}

const ackFields = defineStructFields("SeqNo", "Payload");

export const ackLayout: MsgpackLayout<AckMessage> = {
  write(writer, { payload, seq }) {
    writer.map(2);
    writer.key("Payload").bytes(payload);
    writer.key("SeqNo").int(seq);
  },
  read(reader) {
    let seq = 0;
    let payload: Bytes | undefined;
    const struct = reader.struct();
    for (let index = 0; index < getStructFieldCount(struct); index += 1) {
      const name = reader.field(ackFields, struct, index)?.name;
      if (name === "SeqNo") seq = reader.uint(maxU32);
      else if (name === "Payload") payload = reader.bytes();
      else reader.skip();
    }
    return { kind: "ack", seq, payload };
  },
};

type NackMessage = DecodedValue<typeof nack>;
const nack = new StructLayout({ kind: "nack", seq: ["SeqNo", uint32Layout] });

/**
 * Announces that `node` is alive. It originates from the node itself and is the only membership
 * update that carries its address and metadata.
 */
export interface AliveMessage {
  readonly kind: "alive";
  readonly node: string;
  /** Incarnation number (uint32). */
  readonly incarnation: number;
  readonly ip: Bytes;
  readonly port: number;
  readonly meta: Bytes | undefined;
  /** PMin, PMax, PCur, DMin, DMax, DCur. Empty if the peer sent no versions. */
  readonly versions: Bytes;
}

const aliveFields = defineStructFields("Incarnation", "Node", "Addr", "Port", "Meta", "Vsn");

const alive: MsgpackLayout<AliveMessage> = {
  write(writer, message) {
    writer.map(6);
    writer.key("Addr").bytes(message.ip);
    writer.key("Incarnation").int(message.incarnation);
    writer.key("Meta").bytes(message.meta);
    writer.key("Node").text(message.node);
    writer.key("Port").int(message.port);
    writer.text("Vsn");
    versionVectorLayout.write(writer, message.versions);
  },
  read(reader) {
    let node = "";
    let incarnation = 0;
    let ip = emptyBytes;
    let port = 0;
    let meta: Bytes | undefined;
    let vsn = emptyBytes;
    const struct = reader.struct();
    for (let index = 0; index < getStructFieldCount(struct); index += 1) {
      const name = reader.field(aliveFields, struct, index)?.name;
      if (name === "Incarnation") incarnation = reader.uint(maxU32);
      else if (name === "Node") node = reader.text();
      else if (name === "Addr") ip = reader.internedBytes() ?? emptyBytes;
      else if (name === "Port") port = reader.uint(maxU16);
      else if (name === "Meta") meta = reader.internedBytes();
      else if (name === "Vsn") vsn = versionVectorLayout.read(reader);
      else reader.skip();
    }
    return { kind: "alive", node, incarnation, ip, port, meta, versions: vsn };
  },
};

interface SuspectOrDead<Kind> {
  readonly kind: Kind;
  readonly node: string;
  readonly incarnation: number;
  readonly from: string;
}

export type SuspectMessage = SuspectOrDead<"suspect">;

/** A dead message. If `from` equals `node`, the node left gracefully. */
export type DeadMessage = SuspectOrDead<"dead">;

const suspectOrDeadFields = defineStructFields("Incarnation", "Node", "From");

function suspectOrDeadLayout<const Kind>(kind: Kind): MsgpackLayout<SuspectOrDead<Kind>> {
  return {
    write(writer, { from, incarnation, node }) {
      writer.map(3);
      writer.key("From").text(from);
      writer.key("Incarnation").int(incarnation);
      writer.key("Node").text(node);
    },
    read(reader) {
      let node = "";
      let incarnation = 0;
      let from = "";
      const struct = reader.struct();
      for (let index = 0; index < getStructFieldCount(struct); index += 1) {
        const name = reader.field(suspectOrDeadFields, struct, index)?.name;
        if (name === "Incarnation") incarnation = reader.uint(maxU32);
        else if (name === "Node") node = reader.text();
        else if (name === "From") from = reader.text();
        else reader.skip();
      }
      return { kind, node, incarnation, from };
    },
  };
}

export type MembershipUpdate = AliveMessage | SuspectMessage | DeadMessage;

/** An opaque message for the delegate (Serf). In a packet, the payload has no length prefix. */
interface UserMessage {
  readonly kind: "user";
  /** A view into the receive buffer. Copy it to retain it. */
  readonly payload: Bytes;
}

/** Any message that can be sent in a UDP packet. */
export type PacketMessage =
  PingMessage | IndirectPingMessage | AckMessage | NackMessage | MembershipUpdate | UserMessage;

/** Codecs for all packet messages except user messages, which are opaque. */
export const packetMessageCodecs = new MessageCodecRegistry<
  Exclude<PacketMessage, { kind: "user" }>
>({
  ping: [messageTypes.ping, pingLayout],
  "indirect-ping": [messageTypes.indirectPing, indirectPing],
  ack: [messageTypes.ack, ackLayout],
  nack: [messageTypes.nack, nack],
  alive: [messageTypes.alive, alive],
  suspect: [messageTypes.suspect, suspectOrDeadLayout("suspect")],
  dead: [messageTypes.dead, suspectOrDeadLayout("dead")],
});

export interface ErrorMessage {
  readonly kind: "error";
  readonly error: string;
}

export type NodeState = "alive" | "suspect" | "dead" | "left";

/** One member's entry in a push/pull. */
export type PushNodeState = Omit<AliveMessage, "kind"> & { readonly state: NodeState };

/** A node's full state, exchanged over TCP. */
export interface PushPullMessage {
  readonly kind: "push-pull";
  readonly join: boolean;
  readonly members: readonly PushNodeState[];
  /** A view into the receive buffer. Copy it to retain it. */
  readonly userState: Bytes;
}

/** Any message that can be sent on a TCP stream. */
export type StreamMessage = PushPullMessage | PingMessage | AckMessage | UserMessage | ErrorMessage;
