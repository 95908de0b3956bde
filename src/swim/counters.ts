import { minutes } from "../base/units.ts";
import { initialDecodeErrorCounts } from "../wire/errors.ts";
import type { PacketMessage, StreamMessage } from "../wire/swim-messages.ts";
import { RecentCounter } from "./recent-counter.ts";

/** Monotonic counters of SWIM activity since startup. */
export class SwimCounters {
  packetsSent = 0;
  packetBytesSent = 0;
  packetsReceived = 0;
  packetBytesReceived = 0;
  /** Packets and complete stream messages, broken down by message kind. */
  readonly traffic = new TrafficStats();

  streamsDialled = 0;
  streamsAccepted = 0;
  /** Inbound streams that were rejected or closed because of the connection or buffer limits. */
  streamsRefused = 0;
  streamBytesSent = 0;
  streamBytesReceived = 0;

  /**
   * Numbers of alive, suspect and dead messages that were applied, whether or not they changed
   * anything. Refuted messages are not counted.
   */
  aliveClaims = 0;
  suspectClaims = 0;
  deadClaims = 0;
  /** Alive messages that were rejected because they were invalid or the member table was full. */
  claimsRefused = 0;
  conflicts = 0;
  /** Address changes that triggered a verification. */
  inquiries = 0;
  refutations = 0;

  probes = 0;
  probesFailed = 0;
  /** Probes whose interval was extended because of degraded local health. */
  probesDegraded = 0;
  /** Suspicions that timed out before all expected confirmations arrived. */
  suspicionsDegraded = 0;
  /** Members that crash detection declared dead without waiting for the suspicion timeout. */
  suspicionsShortened = 0;
  /** TCP pings that failed with "connection refused". */
  refusalsSeen = 0;
  /** Indirect pings relayed for other members, whether or not they were acked. */
  pingsRelayed = 0;
  relaysRefused = 0;

  pushPulls = 0;
  pushPullsFailed = 0;

  /** Decode errors by reason. */
  readonly decodeErrors = { ...initialDecodeErrorCounts };
  /** Gossip that could not be decrypted. Unlike the other counters, this one expires. */
  readonly recentKeyMismatches = new RecentCounter(minutes(5));
}

/** A number of packets or messages and their total size. */
export interface TrafficCounter {
  count: number;
  bytes: number;
}

/** The kind of a packet, determined by its first message. Other messages may be piggybacked. */
export type PacketKind = "ping" | "indirect-ping" | "ack" | "nack" | "gossip";

/** The kind of a received packet. `unreadable` means that no message could be decoded. */
export type ReceivedPacketKind = PacketKind | "unreadable";

/** Cumulative network traffic by message kind. */
export class TrafficStats {
  readonly sent = newPacketCounters();
  readonly received = { ...newPacketCounters(), unreadable: newTrafficCounter() } as const;
  /** Messages over TCP. Partially received messages are not counted. */
  readonly streamed = { sent: newStreamCounters(), received: newStreamCounters() } as const;
}

/**
 * Classifies a packet by its first message. Membership updates and user messages count as gossip.
 */
export function classifyPacket({ kind }: PacketMessage): PacketKind {
  const isMembershipUpdate = kind === "alive" || kind === "suspect" || kind === "dead";
  return isMembershipUpdate || kind === "user" ? "gossip" : kind;
}

export function recordTraffic(counter: TrafficCounter, bytes: number): void {
  counter.count += 1;
  counter.bytes += bytes;
}

function newTrafficCounter(): TrafficCounter {
  return { count: 0, bytes: 0 };
}

function newPacketCounters(): Readonly<Record<PacketKind, TrafficCounter>> {
  return {
    ping: newTrafficCounter(),
    "indirect-ping": newTrafficCounter(),
    ack: newTrafficCounter(),
    nack: newTrafficCounter(),
    gossip: newTrafficCounter(),
  };
}

function newStreamCounters(): Readonly<Record<StreamMessage["kind"], TrafficCounter>> {
  return {
    "push-pull": newTrafficCounter(),
    ping: newTrafficCounter(),
    ack: newTrafficCounter(),
    user: newTrafficCounter(),
    error: newTrafficCounter(),
  };
}
