import type { Bytes } from "../base/units.ts";
import { messageTypes } from "./swim-messages.ts";

/*
 * Distinguishes a member with other encryption settings from a health check or a port scan by the
 * first bytes of the input. While encryption is enforced, the result affects only diagnostics.
 */

/** Returns true if `frame` starts like an unencrypted packet or stream message. */
export function resemblesPlaintextFrame(frame: Bytes): boolean {
  // Skip a checksum header (type and CRC-32) and a compound header (type, count and lengths).
  let offset = frame[0] === messageTypes.checksum ? 5 : 0;
  if (frame[offset] === messageTypes.compound) offset += 2 + 2 * (frame[offset + 1] ?? 0);
  const type = frame[offset];
  if (type === undefined || type > messageTypes.error) return false;
  // In a packet, a user message has Serf's own type byte before its body.
  return isFixmap(frame[offset + 1]) || (type === messageTypes.user && isFixmap(frame[offset + 2]));
}

/**
 * Returns true if `frame` starts like an encrypted stream message. The type byte alone is a line
 * feed, so this also checks the high byte of the length, which is at most 20 MiB.
 */
export function resemblesEncryptedStream(frame: Bytes): boolean {
  return frame[0] === messageTypes.encrypted && (frame[1] === 0 || frame[1] === 1);
}

/** Every message body is a MessagePack map with fewer than 16 entries. */
function isFixmap(byte = 0): boolean {
  return (byte & 0xf0) === 0x80;
}
