import { createHash } from "node:crypto";

/** The texts that were hashed last, the newest first: each look asks for those that it asked for before. */
let known: readonly { readonly text: string; readonly hash: string }[] = [];
const mostKnown = 6;

/** For comparing texts that need not be kept. */
export function textHash(text: string): string {
  const before = known.find((one) => one.text === text);
  if (before !== undefined) return before.hash;
  const hash = createHash("sha256").update(text).digest("hex").slice(0, 32);
  known = [{ text, hash }, ...known].slice(0, mostKnown);
  return hash;
}

/** 12 hex digits that stand for a text: in versions and names. */
export function shortHash(text: string): string {
  return createHash("sha256").update(text).digest("hex").slice(0, 12);
}
