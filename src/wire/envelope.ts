import { crc32 } from "node:zlib";
import { assert } from "../base/errors.js";
import type { Bytes } from "../base/units.js";
import { boxOverheadBytes, openBox, sealBox } from "./aead.js";
import { DecodeError } from "./errors.js";
import type { Keyring } from "./keyring.js";
import { maxLabelBytes, maxPacketBytes } from "./limits.js";
import { deflateFrame } from "./lzw.js";
import { concat, noBytes, plainBytes, readUnsigned, writeU32 } from "./plain-bytes.js";
import { messageTypes } from "./swim-messages.js";
import { decodeText, encodeText } from "./text.js";

/** What makes a packet one of our own cluster. */
export interface PacketSecrets {
  /** Present if and only if the cluster is encrypted. */
  readonly keyring: Keyring | undefined;
  /** Empty for none; at most 255 bytes. */
  readonly label: string;
}

export interface PacketSealing extends PacketSecrets {
  /** Whether to compress what becomes shorter by it. */
  readonly compression: boolean;
  /** True if the receiver is known to understand checksums (its PMax is at least 5). */
  readonly checksum: boolean;
  /** 12 bytes, never the same twice with one key; called only if there is a keyring. */
  readonly nonce: () => Bytes;
}

const checksumBytes = 5;

const headBytes = 2;

/** What label and encryption add to each packet. */
export function envelopeOverheadBytes({ keyring, label }: PacketSecrets): number {
  return addLabel(label, noBytes).length + (keyring === undefined ? 0 : boxOverheadBytes);
}

/**
 * Takes label, encryption and checksum off a datagram: what is left is a frame, maybe a view into
 * the datagram. Throws {@link DecodeError}, {@link AuthenticationError} if it is not of our cluster.
 */
export function openPacket(datagram: Bytes, secrets: PacketSecrets): Bytes {
  if (datagram.length > maxPacketBytes) throw new DecodeError("limit", "datagram is too large");
  const start = labelHeaderBytes(datagram, secrets.label);
  if (start === undefined) throw new DecodeError("truncated", "datagram ends in its label");
  let frame = plainBytes(datagram).subarray(start);
  if (secrets.keyring !== undefined) {
    frame = openBox(secrets.keyring, frame, encodeText(secrets.label));
  }
  if (frame[0] !== messageTypes.checksum || frame.length < checksumBytes) return frame;
  const inner = frame.subarray(checksumBytes);
  if (crc32(inner) !== readUnsigned(frame, 1, 4)) {
    throw new DecodeError("checksum", "checksum of the packet does not match");
  }
  return inner;
}

/** Makes a datagram of a frame: compressed if that is shorter, then checksum, encryption, label. */
export function sealPacket(frame: Bytes, sealing: PacketSealing): Bytes {
  let packet = frame;
  if (sealing.compression) {
    const deflated = deflateFrame(frame);
    if (deflated.length < frame.length) packet = deflated;
  }
  if (sealing.checksum) packet = addChecksum(packet);
  if (sealing.keyring !== undefined) {
    packet = sealBox(sealing.keyring, sealing.nonce(), packet, encodeText(sealing.label));
  }
  return addLabel(sealing.label, packet);
}

function addChecksum(frame: Bytes): Bytes {
  const packet = new Uint8Array(checksumBytes + frame.length);
  packet[0] = messageTypes.checksum;
  writeU32(packet, 1, crc32(frame));
  packet.set(frame, checksumBytes);
  return packet;
}

/** `payload` behind the header for `label` (1 to 255 bytes); alone if that is empty. */
export function addLabel(label: string, payload: Bytes): Bytes {
  if (label === "") return payload;
  const text = encodeText(label);
  assert(text.length <= maxLabelBytes, "a label has at most 255 bytes");
  return concat([Uint8Array.of(messageTypes.label, text.length), text, payload]);
}

/**
 * How long the label header at the beginning of `bytes` is, 0 if there is none; undefined while the
 * bytes do not tell. Throws {@link DecodeError} if the label is not `expected` (empty for none).
 */
export function labelHeaderBytes(bytes: Bytes, expected: string): number | undefined {
  if (bytes[0] === undefined) return undefined;
  let label = "";
  let length = 0;
  if (bytes[0] === messageTypes.label) {
    if (bytes[1] === undefined) return undefined;
    if (bytes[1] === 0) throw new DecodeError("label", "label header without a label");
    length = headBytes + bytes[1];
    if (bytes.length < length) return undefined;
    label = decodeText(bytes.subarray(headBytes, length));
  }
  if (label !== expected) throw new DecodeError("label", "label is not the one of this cluster");
  return length;
}
