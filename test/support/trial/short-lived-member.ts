import type { Address } from "../../../src/base/cluster/address.ts";
import type { Bytes } from "../../../src/base/units.ts";
import { createVersionVector } from "../../../src/serf/membership-record.ts";
import { packCompound } from "../../../src/wire/compound.ts";
import { openPacket } from "../../../src/wire/envelope.ts";
import { decodePacket, encodePacketMessage } from "../../../src/wire/packet.ts";
import { encodeSerfMessage, encodeTags } from "../../../src/wire/serf-codec.ts";

/*
 * The packets of a scripted member that joins, acks pings and leaves. Such members cost almost
 * nothing to run, so tests and benchmarks can churn through hundreds of thousands of them.
 */

const versions = createVersionVector(5);
const meta = encodeTags(new Map([["role", "job"]]), 5);

export function encodeJoinPacket(node: string, { ip, port }: Address): Bytes {
  return encodePacketMessage({ kind: "alive", node, incarnation: 1, ip, port, meta, versions });
}

/** Encodes a graceful leave: Serf's leave intent followed by SWIM's dead message. */
export function encodeLeavePacket(node: string, ltime: number): Bytes {
  const payload = encodeSerfMessage({ kind: "leave", ltime, node, prune: false, reconnect: false });
  return packCompound([
    encodePacketMessage({ kind: "user", payload }),
    encodePacketMessage({ kind: "dead", node, incarnation: 1, from: node }),
  ]);
}

/** Returns the ack for an unencrypted packet, or undefined if the packet is not a ping. */
export function encodeAckFor(packet: Bytes): Bytes | undefined {
  const [first] = decodePacket(openPacket(packet, { keyring: undefined })).messages;
  if (first?.kind !== "ping") return undefined;
  return encodePacketMessage({ kind: "ack", seq: first.seq, payload: undefined });
}
