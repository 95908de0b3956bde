import type { Address } from "../base/address.js";
import type { Bytes } from "../base/units.js";
import { compoundOverheadBytes, compoundPartBytes, packCompound } from "../wire/compound.js";
import { envelopeOverheadBytes, type PacketSealing, sealPacket } from "../wire/envelope.js";
import { encodePacketMessage } from "../wire/packet.js";
import type { Claim, IndirectPing, PacketMessage, Ping } from "../wire/swim-messages.js";
import type { SwimBaseContext } from "./base-context.js";
import type { SwimConfig } from "./config.js";
import { add, type PacketKind, packetKindOf } from "./counters.js";
import { type SwimMember, understands } from "./member.js";

const none: readonly Bytes[] = [];

/** memberlist protocol 5 brought the checksum. */
const checksumProtocol = 5;

/** What memberlist puts into one datagram; the checksum comes on top. */
const packetBytes = 1_400;

/** What a message of the layer above costs in a packet besides its own bytes, the type byte included. */
export const userPartBytes = compoundPartBytes + 1;

/**
 * Packs messages into datagrams.
 *
 * We add a checksum where memberlist does: to gossip and to the ping to a suspect, if the receiver
 * understands it. For all other packets memberlist does not look up the receiver, and so adds none.
 */
export class Sender {
  readonly #ctx: SwimBaseContext;
  readonly #sealing: PacketSealing;
  readonly #sealingWithChecksum: PacketSealing;

  constructor(ctx: SwimBaseContext) {
    this.#ctx = ctx;
    const { config, host } = ctx;
    const { compression, keyring, label } = config;
    const nonce = (): Bytes => host.nonce();
    this.#sealing = { compression, checksum: false, keyring, label, nonce };
    this.#sealingWithChecksum = { ...this.#sealing, checksum: true };
  }

  /** A ping with our source fields, so that the answer finds us behind whatever address it came from. */
  ping(seq: number, node: string): Ping {
    const { address, name } = this.#ctx.local;
    const { ip, port } = address;
    return { kind: "ping", seq, node, sourceIp: ip, sourcePort: port, sourceNode: name };
  }

  /** Asks a helper to ping `node` at `address` for us. */
  indirectPing(seq: number, node: string, address: Address, nack: boolean): IndirectPing {
    const { ip: targetIp, port: targetPort } = address;
    return { ...this.ping(seq, node), kind: "indirect-ping", targetIp, targetPort, nack };
  }

  /** Sends `message` and, in what room it leaves, whatever is to be gossiped. */
  send(to: Address, message: PacketMessage): void {
    const frame = encodePacketMessage(message);
    const room = packetRoom(this.#ctx.config) - frame.length;
    // Only the name in a forged indirect ping makes a message that long; we do not amplify it.
    if (room < 0) return;
    const others = this.#takeBroadcasts(room);
    const whole = others.length === 0 ? frame : packCompound([frame, ...others]);
    this.#seal(to, whole, false, packetKindOf(message));
  }

  /** Sends exactly `message`, to any program that listens there. */
  sendAlone(to: Address, message: PacketMessage): void {
    this.#seal(to, encodePacketMessage(message), false, packetKindOf(message));
  }

  /** Sends exactly `messages` to each of `members`; the first message says what the packet is for. */
  tell(members: Iterable<SwimMember>, ...messages: [PacketMessage, ...PacketMessage[]]): void {
    const frame = packCompound(messages.map(encodePacketMessage));
    for (const to of members) {
      this.#seal(to.address, frame, understands(to, checksumProtocol), packetKindOf(messages[0]));
    }
  }

  /** Sends what is to be gossiped; false if there was nothing. */
  gossip(to: SwimMember): boolean {
    const frames = this.#takeBroadcasts(packetRoom(this.#ctx.config));
    if (frames.length === 0) return false;
    this.#seal(to.address, packCompound(frames), understands(to, checksumProtocol), "gossip");
    return true;
  }

  /**
   * Lets a claim travel with what is sent from now on; it replaces the waiting one of the same name.
   * `finished` is called once, as soon as it needs no more copies or is replaced.
   */
  spread(claim: Claim, name: string, finished?: () => void): void {
    const message = encodePacketMessage(claim);
    if (message.length + compoundPartBytes > packetRoom(this.#ctx.config)) {
      // Only a claim with a forged accuser is that long. It would wait for ever.
      finished?.();
      return;
    }
    this.#ctx.queue.add(message, { name, finished });
  }

  /** Claims come first; the layer above gets the room they leave. */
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

/** What a packet can carry besides the overhead of its envelope and of a compound. */
export function packetRoom(secrets: Pick<SwimConfig, "keyring" | "label">): number {
  return packetBytes - compoundOverheadBytes - envelopeOverheadBytes(secrets);
}
