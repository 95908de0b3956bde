import type { Bytes } from "../base/units.js";
import { noBytes } from "./plain-bytes.js";

/*
 * What was read last, so that equal bytes become one value, however many packets bring them.
 */

/** Of each kind so many are remembered; a power of two. */
const slots = 4_096;

/** More than an address, versions or the intent of a member have. */
const longest = 64;

/** The short byte strings that were read last: each hash has place for one. */
const recent: Bytes[] = [];

/**
 * The `length` bytes from `start` on, apart from the packet they came in. They must not be written to:
 * as long as they are remembered, all readers of the same bytes share them. A short array of its own would
 * take many times what is in it.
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

/** Not slice(): of a Buffer that is a view. And for few bytes a loop is faster than set(). */
function copyOf(bytes: Bytes, start: number, length: number): Bytes {
  const own = new Uint8Array(length);
  for (let index = 0; index < length; index += 1) own[index] = bytes[start + index] as number;
  return own;
}

/** The texts that were read last: each hash has place for one. */
const texts: string[] = [];

/**
 * Short ASCII text, and the same string for the same bytes as long as it is remembered: names come again
 * and again, and a string that is looked up in a table for the first time has to be hashed.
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

/** Without a call into the runtime. */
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

/** FNV-1a of the bytes from `start` to `end`: 30 bits, which V8 keeps without an object of their own. */
export function hashBytes(bytes: Bytes, start: number, end: number): number {
  let hash = 0x811c9dc5 | 0;
  for (let index = start; index < end; index += 1) {
    hash = Math.imul(hash ^ (bytes[index] as number), 0x01000193);
  }
  return hash & 0x3fff_ffff;
}

/** Which of the {@link slots} belongs to the bytes from `start` to `end`. */
function slotOf(bytes: Bytes, start: number, end: number): number {
  const hash = hashBytes(bytes, start, end);
  return (hash ^ (hash >>> 15)) & (slots - 1);
}

/** True if the bytes from `start` to `end` are those of `known`. */
export function matchesAt(known: Bytes, bytes: Bytes, start: number, end: number): boolean {
  if (known.length !== end - start) return false;
  for (let index = 0; index < known.length; index += 1) {
    if (known[index] !== bytes[start + index]) return false;
  }
  return true;
}
