import type { Bytes } from "../base/units.js";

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

/** The member that asks, so that the answer finds its way; all three are empty in a ping without source fields. */
export interface PingSource {
  /** Empty if absent. */
  readonly sourceIp: Bytes;
  /** 0 if absent. */
  readonly sourcePort: number;
  /** Empty if absent. */
  readonly sourceNode: string;
}

export interface Ping extends PingSource {
  readonly kind: "ping";
  /** u32. */
  readonly seq: number;
  /** The member that is meant; empty means any that listens. */
  readonly node: string;
}

export interface IndirectPing extends PingSource {
  readonly kind: "indirect-ping";
  readonly seq: number;
  readonly node: string;
  readonly targetIp: Bytes;
  /** 0 means the helper's own bind port. */
  readonly targetPort: number;
  /** True if the asker understands nacks. */
  readonly nack: boolean;
}

export interface Ack {
  readonly kind: "ack";
  readonly seq: number;
  /** A view into what was received: copy it to keep it. */
  readonly payload: Bytes | undefined;
}

export interface Nack {
  readonly kind: "nack";
  readonly seq: number;
}

/** A claim that `node` is there, made by itself; the only one that carries its data. */
export interface Alive {
  readonly kind: "alive";
  readonly node: string;
  /** u32. */
  readonly incarnation: number;
  readonly ip: Bytes;
  readonly port: number;
  readonly meta: Bytes | undefined;
  /** PMin, PMax, PCur, DMin, DMax, DCur; none from a peer that names none. */
  readonly versions: Bytes;
}

export interface Suspect {
  readonly kind: "suspect";
  readonly node: string;
  readonly incarnation: number;
  readonly from: string;
}

/** `from` equal to `node` means that it left on purpose. */
export type Dead = Omit<Suspect, "kind"> & { readonly kind: "dead" };

export type Claim = Alive | Suspect | Dead;

/** A message of the layer above; in a packet the payload has no length of its own. */
interface UserMessage {
  readonly kind: "user";
  /** A view into what was received: copy it to keep it. */
  readonly payload: Bytes;
}

export interface ErrorMessage {
  readonly kind: "error";
  readonly error: string;
}

export type RemoteState = "alive" | "suspect" | "dead" | "left";

/** One member as a push/pull describes it. */
export type PushedMember = Omit<Alive, "kind"> & { readonly state: RemoteState };

/** The whole of what a member knows, exchanged over a stream. */
export interface PushPullMessage {
  readonly kind: "push-pull";
  readonly join: boolean;
  readonly members: readonly PushedMember[];
  /** A view into what was received: copy it to keep it. */
  readonly userState: Bytes;
}

/** A {@link PushPullMessage} whose members are encoded already; as it is sent, never as it is read. */
export interface EncodedPushPull {
  readonly kind: "encoded-push-pull";
  readonly join: boolean;
  /** How many {@link states} has. */
  readonly members: number;
  /** In pieces, each of any length. */
  readonly states: readonly Bytes[];
  readonly userState: Bytes;
}

/** What a packet may carry. */
export type PacketMessage = Ping | IndirectPing | Ack | Nack | Claim | UserMessage;

/** What a stream may carry. */
export type StreamMessage = PushPullMessage | Ping | Ack | UserMessage | ErrorMessage;

/** What can be sent over a stream. */
export type SentStreamMessage = StreamMessage | EncodedPushPull;
