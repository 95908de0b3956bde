import { compoundOverheadBytes, compoundPartOverheadBytes } from "../../wire/compound.ts";
import { checksumBytes, getEnvelopeOverheadBytes } from "../../wire/envelope.ts";
import type { SwimConfig } from "../config.ts";

/** The settings that determine how much data fits in a packet. */
export type PacketSizeConfig = Pick<SwimConfig, "keyring" | "maxPacketBytes">;

/** memberlist's UDP buffer size, which does not include the checksum. */
const udpBufferBytes = 1_400;

/** Size of the type byte that precedes a user message. */
const userMessageTypeBytes = 1;

/** Overhead of a user message in a compound message: the length prefix and the type byte. */
export const userMessageOverheadBytes = compoundPartOverheadBytes + userMessageTypeBytes;

/**
 * Returns the number of bytes available for messages in a packet, after the envelope and compound
 * overhead. A high `maxPacketBytes` does not raise it, because Serf agents could not forward a
 * broadcast that exceeds their own buffer.
 */
export function getPacketBudgetBytes(config: PacketSizeConfig): number {
  const { maxPacketBytes = Number.POSITIVE_INFINITY } = config;
  const bufferBytes = Math.min(udpBufferBytes, maxPacketBytes - checksumBytes);
  return bufferBytes - compoundOverheadBytes - getEnvelopeOverheadBytes(config);
}

/** Returns the size of the largest user message that can be gossiped. */
export function getMaxUserBroadcastBytes(config: PacketSizeConfig): number {
  return getPacketBudgetBytes(config) - userMessageOverheadBytes;
}

/**
 * Returns the size of the largest user message that can be sent in a packet of its own, or infinity
 * if no packet size limit is configured.
 */
export function getMaxDirectUserMessageBytes(config: PacketSizeConfig): number {
  const { maxPacketBytes = Number.POSITIVE_INFINITY } = config;
  return maxPacketBytes - getEnvelopeOverheadBytes(config) - userMessageTypeBytes;
}
