/**
 * The text form of DNS names. A label may contain any byte (RFC 2181 section 11), so the conversion
 * is lossless: bytes that are not valid UTF-8 are preserved as in member names, and a dot or
 * backslash inside a label is written as a decimal escape (RFC 4343 section 2.1). Every dot in the
 * text therefore separates two labels.
 */
import { maxDnsNameLength } from "../base/text/dns-name.ts";
import type { Bytes } from "../base/units.ts";
import { decodeText, encodeText } from "../wire/text.ts";

const nonAsciiPattern = /[\u0080-\uffff]/;

export function decodeLabel(bytes: Bytes): string {
  return escapeBackslashes(decodeText(bytes)).replaceAll(".", "\\046");
}

export function encodeLabel(label: string): Bytes {
  return encodeText(label.replaceAll("\\046", ".").replaceAll("\\092", "\\"));
}

/** Converts a member name or tag to a name. Its dots separate labels. */
export function escapeBackslashes(text: string): string {
  return text.replaceAll("\\", "\\092");
}

/** Converts a name to lower case. Only ASCII letters have a case in DNS (RFC 4343 section 3). */
export function foldCase(name: string): string {
  if (!nonAsciiPattern.test(name)) return name.toLowerCase();
  return name.replace(/[A-Z]+/g, (letters) => letters.toLowerCase());
}

/** Returns the key under which a member name or tag is looked up. */
export function toLookupKey(text: string): string {
  return foldCase(escapeBackslashes(text));
}

/**
 * Returns the parent domains of all `names`: `b.c` and `c` for `a.b.c`. Names that are too long to
 * be queried are skipped.
 */
export function collectParentNames(names: Iterable<string>): ReadonlySet<string> {
  const parents = new Set<string>();
  for (const name of names) {
    if (name.length > maxDnsNameLength) continue;
    for (let dot = name.indexOf("."); dot >= 0; dot = name.indexOf(".", dot + 1)) {
      parents.add(name.slice(dot + 1));
    }
  }
  return parents;
}
