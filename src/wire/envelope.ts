import { crc32 } from "node:zlib";
import { assert } from "../base/errors.js";
import type { Bytes } from "../base/units.js";
import { decryptPayload, encryptionOverheadBytes, encryptPayload } from "./aead.js";
import { concatBytes, emptyBytes, readUintBE, toUint8Array, writeUint32BE } from "./bytes.js";
import { DecodeError, tryDecode } from "./errors.js";
import { resemblesPlaintextFrame } from "./frame-heuristics.js";
import type { Keyring } from "./keyring.js";
import { maxLabelBytes, maxPacketBytes } from "./limits.js";
import { compressFrame } from "./lzw.js";
import { messageTypes } from "./swim-messages.js";
import { decodeText, encodeText } from "./text.js";

/** The keyring and label that identify a packet as belonging to this cluster. */
export interface PacketSecurityConfig {
  /** Undefined if encryption is disabled. */
  readonly keyring: Keyring | undefined;
  /** The cluster label, at most 255 bytes. Empty if no label is configured. */
  readonly label: string;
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

/** Returns the number of bytes that the label and encryption add to each packet. */
export function getEnvelopeOverheadBytes({ keyring, label }: PacketSecurityConfig): number {
  return (
    prependLabelHeader(label, emptyBytes).length +
    (keyring === undefined ? 0 : encryptionOverheadBytes)
  );
}

/**
 * Strips the label, encryption and checksum from a datagram and returns the frame, which may be a
 * view into the datagram. Throws {@link DecodeError}, or {@link AuthenticationError} if the
 * datagram cannot be decrypted.
 */
export function openPacket(datagram: Bytes, secrets: PacketSecurityConfig): Bytes {
  if (datagram.length > maxPacketBytes) throw new DecodeError("limit", "packet is too large");
  const start = parseLabelHeader(datagram, secrets.label);
  if (start === undefined) throw new DecodeError("truncated", "packet label is truncated");
  let frame = toUint8Array(datagram).subarray(start);
  if (secrets.keyring !== undefined) frame = decryptFrame(secrets.keyring, frame, secrets.label);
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
function decryptFrame(keyring: Keyring, payload: Bytes, label: string): Bytes {
  const decrypt = (bytes: Bytes): Bytes => decryptPayload(keyring, bytes, encodeText(label));
  if (keyring.verifyIncoming) return decrypt(payload);
  if (payload[0] !== messageTypes.ping && payload[0] !== messageTypes.indirectPing) return payload;
  const frame = tryDecode(decrypt, payload);
  if (!(frame instanceof DecodeError)) return frame;
  if (resemblesPlaintextFrame(payload)) return payload;
  throw frame;
}

/**
 * Builds a datagram from a frame. Compresses it if that saves space, then adds the checksum,
 * encryption and label.
 */
export function sealPacket(frame: Bytes, options: PacketSealOptions): Bytes {
  let packet = frame;
  if (options.compression) {
    const compressed = compressFrame(frame);
    if (compressed.length < frame.length) packet = compressed;
  }
  if (options.checksum) packet = addChecksum(packet);
  if (options.keyring?.verifyOutgoing === true) {
    packet = encryptPayload(options.keyring, options.nonce(), packet, encodeText(options.label));
  }
  return prependLabelHeader(options.label, packet);
}

function addChecksum(frame: Bytes): Bytes {
  const packet = new Uint8Array(checksumBytes + frame.length);
  packet[0] = messageTypes.checksum;
  writeUint32BE(packet, 1, crc32(frame));
  packet.set(frame, checksumBytes);
  return packet;
}

/**
 * Prepends the header for `label` (at most 255 bytes) to `payload`. An empty label adds no header.
 */
export function prependLabelHeader(label: string, payload: Bytes): Bytes {
  if (label === "") return payload;
  const text = encodeText(label);
  assert(text.length <= maxLabelBytes, "a label must be at most 255 bytes long");
  return concatBytes([Uint8Array.of(messageTypes.label, text.length), text, payload]);
}

/**
 * Returns the size of the label header at the start of `bytes`: 0 if there is none, or undefined if
 * more bytes are needed. Throws {@link DecodeError} if the label differs from `expected`, which is
 * empty for no label.
 */
export function parseLabelHeader(bytes: Bytes, expected: string): number | undefined {
  if (bytes[0] === undefined) return undefined;
  let label = "";
  let length = 0;
  if (bytes[0] === messageTypes.label) {
    if (bytes[1] === undefined) return undefined;
    if (bytes[1] === 0) throw new DecodeError("label", "label header contains an empty label");
    length = labelPrefixBytes + bytes[1];
    if (bytes.length < length) return undefined;
    label = decodeText(bytes.subarray(labelPrefixBytes, length));
  }
  if (label !== expected)
    throw new DecodeError("label", "label does not match this cluster's label");
  return length;
}
