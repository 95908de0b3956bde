import { crc32 } from "node:zlib";
import type { Bytes } from "../base/units.ts";
import { decryptPayload, encryptionOverheadBytes, encryptPayload } from "./aead.ts";
import { emptyBytes, readUintBE, toUint8Array, writeUint32BE } from "./bytes.ts";
import { DecodeError, tryDecode } from "./errors.ts";
import { resemblesPlaintextFrame } from "./frame-heuristics.ts";
import type { Keyring } from "./keyring.ts";
import { maxPacketBytes } from "./limits.ts";
import { compressFrame } from "./lzw.ts";
import { messageTypes } from "./swim-messages.ts";

/** The keyring that identifies a packet as belonging to this cluster. */
export interface PacketSecurityConfig {
  /** Undefined if encryption is disabled. */
  readonly keyring: Keyring | undefined;
}

export interface PacketSealOptions extends PacketSecurityConfig {
  /** Whether to compress frames when that makes them smaller. */
  readonly compression: boolean;
  /** Whether the receiver is known to support checksums (its PMax is at least 5). */
  readonly checksum: boolean;
  /**
   * Returns a 12-byte nonce that must never repeat for the same key. Called only if there is a
   * keyring.
   */
  readonly nonce: () => Bytes;
}

/** Size of the checksum header: the type byte and a CRC-32. */
export const checksumBytes = 5;

const labelPrefixBytes = 2;

/** Returns the number of bytes that encryption adds to each packet. */
export function getEnvelopeOverheadBytes({ keyring }: PacketSecurityConfig): number {
  return keyring === undefined ? 0 : encryptionOverheadBytes;
}

/**
 * Strips the encryption and checksum from a datagram and returns the frame, which may be a
 * view into the datagram. Throws {@link DecodeError}, or {@link AuthenticationError} if the
 * datagram cannot be decrypted.
 */
export function openPacket(datagram: Bytes, secrets: PacketSecurityConfig): Bytes {
  if (datagram.length > maxPacketBytes) throw new DecodeError("limit", "packet is too large");
  if (!checkUnlabelled(datagram)) throw new DecodeError("truncated", "packet label is truncated");
  let frame = toUint8Array(datagram);
  if (secrets.keyring !== undefined) frame = decryptFrame(secrets.keyring, frame);
  if (frame[0] !== messageTypes.checksum || frame.length < checksumBytes) return frame;
  const inner = frame.subarray(checksumBytes);
  if (crc32(inner) !== readUintBE(frame, 1, 4)) {
    throw new DecodeError("checksum", "packet checksum mismatch");
  }
  return inner;
}

/**
 * Decrypts a packet, or returns it unchanged if it is plaintext and the keyring permits that. The
 * encryption versions 0 and 1 are also the types of ping and ping-req, so decryption is tried first.
 * memberlist treats every failure as plaintext, which hides a wrong key.
 */
function decryptFrame(keyring: Keyring, payload: Bytes): Bytes {
  const decrypt = (bytes: Bytes): Bytes => decryptPayload(keyring, bytes, emptyBytes);
  if (keyring.verifyIncoming) return decrypt(payload);
  if (payload[0] !== messageTypes.ping && payload[0] !== messageTypes.indirectPing) return payload;
  const frame = tryDecode(decrypt, payload);
  if (!(frame instanceof DecodeError)) return frame;
  if (resemblesPlaintextFrame(payload)) return payload;
  throw frame;
}

/**
 * Builds a datagram from a frame. Compresses it if that saves space, then adds the checksum and
 * encryption.
 */
export function sealPacket(frame: Bytes, options: PacketSealOptions): Bytes {
  let packet = frame;
  if (options.compression) {
    const compressed = compressFrame(frame);
    if (compressed.length < frame.length) packet = compressed;
  }
  if (options.checksum) packet = addChecksum(packet);
  if (options.keyring?.verifyOutgoing === true) {
    packet = encryptPayload(options.keyring, options.nonce(), packet, emptyBytes);
  }
  return packet;
}

function addChecksum(frame: Bytes): Bytes {
  const packet = new Uint8Array(checksumBytes + frame.length);
  packet[0] = messageTypes.checksum;
  writeUint32BE(packet, 1, crc32(frame));
  packet.set(frame, checksumBytes);
  return packet;
}

/**
 * Returns true if `bytes` does not start with a label header, or false if more bytes are needed.
 * Throws {@link DecodeError} once a whole header has arrived. memberlist can label the traffic of a
 * cluster, but Serf agents never do, so labelled traffic belongs to another cluster.
 */
export function checkUnlabelled(bytes: Bytes): boolean {
  if (bytes[0] !== messageTypes.label) return bytes.length > 0;
  const labelBytes = bytes[1];
  if (labelBytes === 0) throw new DecodeError("label", "label header contains an empty label");
  if (labelBytes === undefined || bytes.length < labelPrefixBytes + labelBytes) return false;
  throw new DecodeError("label", "label does not match this cluster's label");
}
