import { hash } from "node:crypto";
import { lruSet } from "../base/collections.js";

/** LRU cache of recent hashes. Every poll hashes the same few texts. */
const known = new Map<string, string>();
const mostKnown = 6;

/** Returns a hash for comparing texts without retaining them. */
export function textHash(text: string): string {
  const digits = known.get(text) ?? hash("sha256", text).slice(0, 32);
  lruSet(known, text, digits, mostKnown);
  return digits;
}

/** Returns a hash of 12 hex digits, for use in versions and names. */
export function shortHash(text: string): string {
  return hash("sha256", text).slice(0, 12);
}
