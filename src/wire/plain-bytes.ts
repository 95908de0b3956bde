import type { Bytes } from "../base/units.js";

export const noBytes: Bytes = new Uint8Array(0);

/**
 * The same bytes as an array that is no Buffer. Sockets and ciphers give Buffers, whose slice() is a
 * view where that of all others is a copy; none of them gets past the layer that calls this.
 */
export function plainBytes(bytes: Bytes): Bytes {
  if (bytes.constructor === Uint8Array) return bytes;
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** False for bytes that a peer calls an address, and that are neither IPv4 nor IPv6. */
export function isIp({ length }: Bytes): boolean {
  return length === 4 || length === 16;
}

export function concat(pieces: readonly Bytes[]): Bytes {
  return plainBytes(Buffer.concat(pieces));
}

/** The big-endian number in the `size` bytes from `at` on, which must be there. */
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
