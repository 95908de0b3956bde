import type { Bytes } from "../base/units.ts";
import {
  boolLayout,
  internedBytesLayout,
  ipLayout,
  omitEmpty,
  stringLayout,
  uint16Layout,
  uint32Layout,
  versionVectorLayout,
  zeroCopyBytesLayout,
} from "./field-layouts.ts";
import { type DecodedValue, MessageCodecRegistry, StructLayout } from "./struct.ts";

/*
 * memberlist's messages and their MessagePack layouts. The definitions mirror the structs in
 * memberlist's net.go.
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

export type PingMessage = DecodedValue<typeof pingLayout>;
export const pingLayout = new StructLayout({
  kind: "ping",
  /** Sequence number, echoed in the ack. */
  seq: ["SeqNo", uint32Layout],
  /** Name of the intended recipient. If it is empty, any node may reply. */
  node: ["Node", stringLayout],
  /**
   * The sender's address and name, used to route the ack. All three fields are empty or 0 if the
   * sender omits them.
   */
  sourceIp: ["SourceAddr", omitEmpty(ipLayout)],
  sourcePort: ["SourcePort", omitEmpty(uint16Layout)],
  sourceNode: ["SourceNode", omitEmpty(stringLayout)],
});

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

export type AckMessage = DecodedValue<typeof ackLayout>;
export const ackLayout = new StructLayout({
  kind: "ack",
  seq: ["SeqNo", uint32Layout],
  /** A view into the receive buffer. Copy it to retain it. */
  payload: ["Payload", zeroCopyBytesLayout],
});

type NackMessage = DecodedValue<typeof nack>;
const nack = new StructLayout({ kind: "nack", seq: ["SeqNo", uint32Layout] });

/**
 * Announces that `node` is alive. It originates from the node itself and is the only membership
 * update that carries its address and metadata.
 */
export type AliveMessage = DecodedValue<typeof alive>;
const alive = new StructLayout({
  kind: "alive",
  incarnation: ["Incarnation", uint32Layout],
  node: ["Node", stringLayout],
  ip: ["Addr", ipLayout],
  port: ["Port", uint16Layout],
  meta: ["Meta", internedBytesLayout],
  /** PMin, PMax, PCur, DMin, DMax, DCur. Empty if the peer sent no versions. */
  versions: ["Vsn", versionVectorLayout],
});

const suspectOrDeadFields = {
  incarnation: ["Incarnation", uint32Layout],
  node: ["Node", stringLayout],
  from: ["From", stringLayout],
} as const;

export type SuspectMessage = DecodedValue<typeof suspect>;
const suspect = new StructLayout({ kind: "suspect", ...suspectOrDeadFields });

/** A dead message. If `from` equals `node`, the node left gracefully. */
export type DeadMessage = DecodedValue<typeof dead>;
const dead = new StructLayout({ kind: "dead", ...suspectOrDeadFields });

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
  suspect: [messageTypes.suspect, suspect],
  dead: [messageTypes.dead, dead],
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
