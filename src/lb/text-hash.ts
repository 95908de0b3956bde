import { hash } from "node:crypto";
import { setNewest } from "../base/collections.js";

/** The texts that were hashed last: each look asks for those that it asked for before. */
const known = new Map<string, string>();
const mostKnown = 6;

/** For comparing texts that need not be kept. */
export function textHash(text: string): string {
  const digits = known.get(text) ?? hash("sha256", text).slice(0, 32);
  setNewest(known, text, digits, mostKnown);
  return digits;
}

/** 12 hex digits that stand for a text: in versions and names. */
export function shortHash(text: string): string {
  return hash("sha256", text).slice(0, 12);
}
