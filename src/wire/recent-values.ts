import type { Bytes } from "../base/units.js";
import { noBytes } from "./plain-bytes.js";

/* Interning caches, so that identical bytes in different packets decode to one shared value. */

/** Number of slots in each cache. Must be a power of two. */
const slots = 4_096;

/** Large enough for an address, a version vector or an intent. */
const longest = 64;

/** Direct-mapped cache of recently decoded short byte strings. */
const recent: Bytes[] = [];

/**
 * Returns a copy of the `length` bytes at `start` that does not reference the packet. Short values
 * are shared between callers, because a small array's overhead is many times its contents, so the
 * result must not be mutated.
 */
export function recentBytes(bytes: Bytes, start: number, length: number): Bytes {
  if (length > longest) return copyOf(bytes, start, length);
  const end = start + length;
  const slot = slotOf(bytes, start, end);
  while (recent.length <= slot) recent.push(noBytes);
  const known = recent[slot] as Bytes;
  if (matchesAt(known, bytes, start, end)) return known;
  const own = copyOf(bytes, start, length);
  recent[slot] = own;
  return own;
}

/**
 * Avoids slice(), which returns a view for a Buffer. A loop is also faster than set() for short
 * inputs.
 */
function copyOf(bytes: Bytes, start: number, length: number): Bytes {
  const own = new Uint8Array(length);
  for (let index = 0; index < length; index += 1) own[index] = bytes[start + index] as number;
  return own;
}

/** Direct-mapped cache of recently decoded strings. */
const texts: string[] = [];

/**
 * Decodes a short ASCII string, returning the same instance for the same bytes while it is cached.
 * Member names recur constantly, and each new string instance must be rehashed on its first Map
 * lookup.
 */
export function recentText(bytes: Bytes, start: number, end: number): string {
  const slot = slotOf(bytes, start, end);
  while (texts.length <= slot) texts.push("");
  const known = texts[slot] as string;
  if (spells(known, bytes, start, end)) return known;
  const text = asciiText(bytes, start, end);
  texts[slot] = text;
  return text;
}

/** Implemented in JavaScript to avoid the cost of a native call for short strings. */
function asciiText(bytes: Bytes, start: number, end: number): string {
  let text = "";
  let at = start;
  for (; at + 4 <= end; at += 4) {
    text += String.fromCharCode(
      bytes[at] as number,
      bytes[at + 1] as number,
      bytes[at + 2] as number,
      bytes[at + 3] as number,
    );
  }
  for (; at < end; at += 1) text += String.fromCharCode(bytes[at] as number);
  return text;
}

function spells(text: string, bytes: Bytes, start: number, end: number): boolean {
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
function slotOf(bytes: Bytes, start: number, end: number): number {
  const hash = hashBytes(bytes, start, end);
  return (hash ^ (hash >>> 15)) & (slots - 1);
}

/** Returns true if the bytes in [`start`, `end`) equal `expected`. */
export function matchesAt(known: Bytes, bytes: Bytes, start: number, end: number): boolean {
  if (known.length !== end - start) return false;
  for (let index = 0; index < known.length; index += 1) {
    if (known[index] !== bytes[start + index]) return false;
  }
  return true;
}
