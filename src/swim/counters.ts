import { noFaults } from "../wire/errors.js";
import type { PacketMessage, StreamMessage } from "../wire/swim-messages.js";

/** What happened since the start; plain numbers that only grow. */
export class SwimCounters {
  packetsSent = 0;
  packetBytesSent = 0;
  packetsReceived = 0;
  packetBytesReceived = 0;
  /** The same, and what is whole of the streams, by what it was for. */
  readonly traffic = new Traffic();

  streamsDialled = 0;
  streamsAccepted = 0;
  /** Refused or cut because too many were open or held too many bytes. */
  streamsRefused = 0;
  streamBytesSent = 0;
  streamBytesReceived = 0;

  /** Claims that were believed, news or not; those about ourselves that we refuted are not among them. */
  aliveClaims = 0;
  suspectClaims = 0;
  deadClaims = 0;
  /** Alive claims that no member could have made, and names the full table had no place for. */
  claimsRefused = 0;
  conflicts = 0;
  /** Claims that put a member elsewhere and made us ask for it. */
  inquiries = 0;
  refutations = 0;

  probes = 0;
  probesFailed = 0;
  /** Probes with an interval stretched by our own bad health. */
  probesDegraded = 0;
  /** Suspicions that ran out before all the confirmations came that were hoped for. */
  suspicionsDegraded = 0;
  /** Suspicions that we ended early, because the suspect's host refused connections. */
  suspicionsShortened = 0;
  /** Connections to members that did not answer a ping which their hosts refused. */
  refusalsSeen = 0;
  /** Indirect pings of others, answered or not. */
  pingsRelayed = 0;
  relaysRefused = 0;

  pushPulls = 0;
  pushPullsFailed = 0;

  /** Bytes that were no message, by what was wrong with them. */
  readonly faults = { ...noFaults };
}

/** How many packets or messages there were, and how many bytes they had. */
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
