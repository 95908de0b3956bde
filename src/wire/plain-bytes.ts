import type { Bytes } from "../base/units.js";

export const noBytes: Bytes = new Uint8Array(0);

/**
 * Returns a plain Uint8Array view of `bytes`. Sockets and ciphers return Buffers, whose slice()
 * creates a view instead of a copy, so they are converted at the boundary.
 */
export function plainBytes(bytes: Bytes): Bytes {
  if (bytes.constructor === Uint8Array) return bytes;
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Returns true if `bytes` has the length of an IPv4 or IPv6 address. Peers can send any length. */
export function isIp({ length }: Bytes): boolean {
  return length === 4 || length === 16;
}

export function concat(pieces: readonly Bytes[]): Bytes {
  return plainBytes(Buffer.concat(pieces));
}

/**
 * Reads a big-endian unsigned integer of `size` bytes at `offset`. The caller must check the
 * bounds.
 */
export function readUnsigned(bytes: Bytes, at: number, size: number): number {
  let value = 0;
  for (let index = 0; index < size; index += 1) value = value * 256 + (bytes[at + index] as number);
  return value;
}

export function writeU32(bytes: Bytes, at: number, value: number): void {
  for (let index = 0; index < 4; index += 1) bytes[at + index] = value >>> (24 - 8 * index);
}

/** Compares two byte arrays natively, which is much faster than a loop when they are long. */
export function sameContents(a: Bytes, b: Bytes): boolean {
  return Buffer.compare(a, b) === 0;
}
