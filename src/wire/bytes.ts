import type { Bytes } from "../base/units.ts";

export const emptyBytes: Bytes = new Uint8Array(0);

/**
 * Returns a plain Uint8Array view of `bytes`. Sockets and ciphers return Buffers, whose slice()
 * creates a view instead of a copy, so they are converted at the boundary.
 */
export function toUint8Array(bytes: Bytes): Bytes {
  if (bytes.constructor === Uint8Array) return bytes;
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Returns true if `bytes` has the length of an IPv4 or IPv6 address. Peers can send any length. */
export function isValidIpLength({ length }: Bytes): boolean {
  return length === 4 || length === 16;
}

export function concatBytes(chunks: readonly Bytes[]): Bytes {
  return toUint8Array(Buffer.concat(chunks));
}

/**
 * Reads a big-endian unsigned integer of `size` bytes at `offset`. The caller must check the
 * bounds.
 */
export function readUintBE(bytes: Bytes, offset: number, size: number): number {
  let value = 0;
  for (let index = 0; index < size; index += 1)
    value = value * 256 + (bytes[offset + index] as number);
  return value;
}

export function writeUint32BE(bytes: Bytes, offset: number, value: number): void {
  for (let index = 0; index < 4; index += 1) bytes[offset + index] = value >>> (24 - 8 * index);
}

/**
 * Compares two byte arrays with a native call, which is much faster than a JavaScript loop for long
 * arrays.
 */
export function bytesEqualNative(a: Bytes, b: Bytes): boolean {
  return Buffer.compare(a, b) === 0;
}
