import { hash } from "node:crypto";
import { setLruEntry } from "../../base/collections.ts";

/** LRU cache of recent hashes. Every poll hashes the same few texts. */
const hashCache = new Map<string, string>();
const maxCacheEntries = 6;

/** Returns a hash for comparing texts without retaining them. */
export function hashText(text: string): string {
  const digest = hashCache.get(text) ?? hash("sha256", text).slice(0, 32);
  setLruEntry(hashCache, text, digest, maxCacheEntries);
  return digest;
}

/** Returns a hash of 12 hex digits, for use in versions and names. */
export function computeShortHash(text: string): string {
  return hash("sha256", text).slice(0, 12);
}
