import type { Bytes } from "../base/units.ts";
import { emptyBytes } from "./bytes.ts";

/* Interning caches, so that identical bytes in different packets decode to one shared value. */

/** Number of slots in each cache. Must be a power of two. */
const cacheSlots = 4_096;

/**
 * Maximum length of an interned byte string. It is large enough for an address, a version vector or
 * a Serf intent.
 */
const maxInternedBytes = 64;

/** Direct-mapped cache of recently decoded short byte strings. */
const bytesCache: Bytes[] = [];

/**
 * Returns a copy of the `length` bytes at `start` that does not reference the packet. Short values
 * are shared between callers, because a small array's overhead is many times its contents, so the
 * result must not be mutated.
 */
export function internBytes(bytes: Bytes, start: number, length: number): Bytes {
  if (length > maxInternedBytes) return copyBytes(bytes, start, length);
  const end = start + length;
  const slot = slotIndex(bytes, start, end);
  while (bytesCache.length <= slot) bytesCache.push(emptyBytes);
  const cached = bytesCache[slot] as Bytes;
  if (bytesEqualAt(cached, bytes, start, end)) return cached;
  const copy = copyBytes(bytes, start, length);
  bytesCache[slot] = copy;
  return copy;
}

/**
 * Copies a byte range. It avoids `slice()`, which returns a view for a Buffer, and a loop is faster
 * than `set()` for short inputs.
 */
function copyBytes(bytes: Bytes, start: number, length: number): Bytes {
  const copy = new Uint8Array(length);
  for (let index = 0; index < length; index += 1) copy[index] = bytes[start + index] as number;
  return copy;
}

/** Direct-mapped cache of recently decoded strings. */
const stringCache: string[] = [];

/**
 * Decodes a short ASCII string, returning the same instance for the same bytes while it is cached.
 * Member names recur constantly, and each new string instance must be rehashed on its first Map
 * lookup.
 */
export function internString(bytes: Bytes, start: number, end: number): string {
  const slot = slotIndex(bytes, start, end);
  while (stringCache.length <= slot) stringCache.push("");
  const cached = stringCache[slot] as string;
  if (equalsAscii(cached, bytes, start, end)) return cached;
  const text = decodeAscii(bytes, start, end);
  stringCache[slot] = text;
  return text;
}

/**
 * Decodes ASCII bytes in JavaScript, because a native call costs more than it saves for short
 * strings.
 */
function decodeAscii(bytes: Bytes, start: number, end: number): string {
  let text = "";
  let offset = start;
  for (; offset + 4 <= end; offset += 4) {
    text += String.fromCharCode(
      bytes[offset] as number,
      bytes[offset + 1] as number,
      bytes[offset + 2] as number,
      bytes[offset + 3] as number,
    );
  }
  for (; offset < end; offset += 1) text += String.fromCharCode(bytes[offset] as number);
  return text;
}

function equalsAscii(text: string, bytes: Bytes, start: number, end: number): boolean {
  if (text.length !== end - start) return false;
  for (let index = 0; index < text.length; index += 1) {
    if (text.charCodeAt(index) !== bytes[start + index]) return false;
  }
  return true;
}

/**
 * Returns the FNV-1a hash of the bytes in [`start`, `end`), truncated to 30 bits so that V8 can
 * store it as a small integer.
 */
export function hashBytes(bytes: Bytes, start: number, end: number): number {
  let hash = 0x811c9dc5 | 0;
  for (let index = start; index < end; index += 1) {
    hash = Math.imul(hash ^ (bytes[index] as number), 0x01000193);
  }
  return hash & 0x3fff_ffff;
}

/** Returns the cache slot for the bytes in [`start`, `end`). */
function slotIndex(bytes: Bytes, start: number, end: number): number {
  const hash = hashBytes(bytes, start, end);
  return (hash ^ (hash >>> 15)) & (cacheSlots - 1);
}

/** Returns true if the bytes in [`start`, `end`) equal `expected`. */
export function bytesEqualAt(expected: Bytes, bytes: Bytes, start: number, end: number): boolean {
  if (expected.length !== end - start) return false;
  for (let index = 0; index < expected.length; index += 1) {
    if (expected[index] !== bytes[start + index]) return false;
  }
  return true;
}
