import type { Address } from "../base/address.js";
import type { Bytes } from "../base/units.js";
import { compoundOverheadBytes, compoundPartBytes, packCompound } from "../wire/compound.js";
import { envelopeOverheadBytes, type SealOptions, sealPacket } from "../wire/envelope.js";
import { encodePacketMessage } from "../wire/packet.js";
import type { IndirectPing, MembershipUpdate, PacketMessage, Ping } from "../wire/swim-messages.js";
import type { SwimBaseContext } from "./base-context.js";
import type { SwimConfig } from "./config.js";
import { add, type PacketKind, packetKindOf } from "./counters.js";
import { type SwimMember, understands } from "./member.js";

const none: readonly Bytes[] = [];

/** The memberlist protocol version that introduced checksums. */
const checksumProtocol = 5;

/** memberlist's UDP buffer size, which does not include the checksum. */
const packetBytes = 1_400;

/** Overhead of a user message in a compound: the length prefix and the type byte. */
export const userPartBytes = compoundPartBytes + 1;

/**
 * Packs messages into datagrams.
 *
 * Like memberlist, we add a checksum only to gossip and to pings to a suspect, and only if the
 * receiver supports it. For other packets, memberlist does not look up the receiver and so adds
 * none.
 */
export class Sender {
  readonly #ctx: SwimBaseContext;
  readonly #sealing: SealOptions;
  readonly #sealingWithChecksum: SealOptions;

  constructor(ctx: SwimBaseContext) {
    this.#ctx = ctx;
    const { config, host } = ctx;
    const { compression, keyring, label } = config;
    const nonce = (): Bytes => host.nonce();
    this.#sealing = { compression, checksum: false, keyring, label, nonce };
    this.#sealingWithChecksum = { ...this.#sealing, checksum: true };
  }

  /**
   * Builds a ping that includes our advertised address, so that the ack is sent there regardless of
   * the packet's source address.
   */
  ping(seq: number, node: string): Ping {
    const { address, name } = this.#ctx.local;
    const { ip, port } = address;
    return { kind: "ping", seq, node, sourceIp: ip, sourcePort: port, sourceNode: name };
  }

  /** Builds a ping-req that asks a relay to ping `node` at `address`. */
  indirectPing(seq: number, node: string, address: Address, nack: boolean): IndirectPing {
    const { ip: targetIp, port: targetPort } = address;
    return { ...this.ping(seq, node), kind: "indirect-ping", targetIp, targetPort, nack };
  }

  /** Sends `message` and piggybacks as many broadcasts as fit. */
  send(to: Address, message: PacketMessage): void {
    const frame = encodePacketMessage(message);
    const room = packetRoom(this.#ctx.config) - frame.length;
    // Only a forged ping-req with a huge name produces such a large message. Drop it to avoid
    // amplification.
    if (room < 0) return;
    const others = this.#takeBroadcasts(room);
    const whole = others.length === 0 ? frame : packCompound([frame, ...others]);
    this.#seal(to, whole, false, packetKindOf(message));
  }

  /**
   * Sends `message` without piggybacked broadcasts. This is safe even if the recipient is not a
   * member.
   */
  sendAlone(to: Address, message: PacketMessage): void {
    this.#seal(to, encodePacketMessage(message), false, packetKindOf(message));
  }

  /**
   * Sends `messages` in one packet to each of `members`, without piggybacking. The first message
   * determines the packet kind in the traffic counters.
   */
  tell(members: Iterable<SwimMember>, ...messages: [PacketMessage, ...PacketMessage[]]): void {
    const frame = packCompound(messages.map(encodePacketMessage));
    for (const to of members) {
      this.#seal(to.address, frame, understands(to, checksumProtocol), packetKindOf(messages[0]));
    }
  }

  /** Sends a packet of queued broadcasts. Returns false if there were none. */
  gossip(to: SwimMember): boolean {
    const frames = this.#takeBroadcasts(packetRoom(this.#ctx.config));
    if (frames.length === 0) return false;
    this.#seal(to.address, packCompound(frames), understands(to, checksumProtocol), "gossip");
    return true;
  }

  /**
   * Queues a membership update for gossip and piggybacking, invalidating any queued broadcast with
   * the same `name`. `onFinished` is called once, when the update reaches its retransmit limit or
   * is invalidated.
   */
  spread(claim: MembershipUpdate, name: string, finished?: () => void): void {
    const message = encodePacketMessage(claim);
    if (message.length + compoundPartBytes > packetRoom(this.#ctx.config)) {
      // Only an update with a forged accuser name is this large. It would never fit in a packet and
      // would stay queued forever.
      finished?.();
      return;
    }
    this.#ctx.queue.add(message, { name, finished });
  }

  /** Fills `budget` with membership updates first, then with the delegate's broadcasts. */
  #takeBroadcasts(room: number): readonly Bytes[] {
    const { delegate, queue } = this.#ctx;
    if (queue.length === 0 && !delegate.broadcasts.waiting) return none;
    const frames = queue.take(compoundPartBytes, room);
    let left = room;
    for (const frame of frames) left -= frame.length + compoundPartBytes;
    if (left <= userPartBytes) return frames;
    for (const payload of delegate.broadcasts.take(userPartBytes, left)) {
      frames.push(encodePacketMessage({ kind: "user", payload }));
    }
    return frames;
  }

  #seal(to: Address, frame: Bytes, checksum: boolean, kind: PacketKind): void {
    const { counters, host, meter } = this.#ctx;
    const payload = sealPacket(frame, checksum ? this.#sealingWithChecksum : this.#sealing);
    counters.packetsSent += 1;
    counters.packetBytesSent += payload.length;
    add(counters.traffic.sent[kind], payload.length);
    meter.count("memberlist.udp.sent", payload.length);
    host.emit({ kind: "packet", to, payload });
  }
}

/**
 * Returns the number of bytes available for messages in a packet, after the envelope and compound
 * overhead.
 */
export function packetRoom(secrets: Pick<SwimConfig, "keyring" | "label">): number {
  return packetBytes - compoundOverheadBytes - envelopeOverheadBytes(secrets);
}
