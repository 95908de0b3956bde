import type { PacketMessage, StreamMessage } from "../wire/swim-messages.js";

/** So many, and how many bytes they had. */
export interface Tally {
  count: number;
  bytes: number;
}

/** What a packet is for, by its first message; claims and more may travel along. */
export type PacketKind = "ping" | "indirect-ping" | "ack" | "nack" | "gossip";

/** Nothing could be read of the one that is `unreadable`. */
export type ReceivedPacketKind = PacketKind | "unreadable";

/** What went over the network by what it was for: made once, and only added to. */
export class Traffic {
  readonly sent = newPacketTallies();
  readonly received = { ...newPacketTallies(), unreadable: none() } as const;
  /** Messages over TCP; what was received of one that never got whole is not in here. */
  readonly streamed = { sent: newStreamTallies(), received: newStreamTallies() } as const;
}

/** Claims, and whatever the layer above has to say, are gossip. */
export function packetKindOf({ kind }: PacketMessage): PacketKind {
  const isClaim = kind === "alive" || kind === "suspect" || kind === "dead";
  return isClaim || kind === "user" ? "gossip" : kind;
}

export function add(tally: Tally, bytes: number): void {
  tally.count += 1;
  tally.bytes += bytes;
}

function none(): Tally {
  return { count: 0, bytes: 0 };
}

function newPacketTallies(): Readonly<Record<PacketKind, Tally>> {
  return { ping: none(), "indirect-ping": none(), ack: none(), nack: none(), gossip: none() };
}

function newStreamTallies(): Readonly<Record<StreamMessage["kind"], Tally>> {
  return { "push-pull": none(), ping: none(), ack: none(), user: none(), error: none() };
}
