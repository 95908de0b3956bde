import type { Bytes } from "../base/units.ts";
import { concatBytes, toUint8Array } from "./bytes.ts";

const replacement = "\ufffd";

/** Captures an escaped byte. The `u` flag excludes the low half of a valid surrogate pair. */
const escapedBytePattern = /([\udc80-\udcff])/u;

/**
 * Applied to bytes decoded as Latin-1. Matches a well-formed non-ASCII UTF-8 sequence (Unicode
 * table 3-7), or else a single invalid byte.
 */
const nonAsciiPattern = new RegExp(
  [
    "[\xc2-\xdf][\x80-\xbf]",
    "\xe0[\xa0-\xbf][\x80-\xbf]",
    "[\xe1-\xec\xee\xef][\x80-\xbf]{2}",
    "\xed[\x80-\x9f][\x80-\xbf]",
    "\xf0[\x90-\xbf][\x80-\xbf]{2}",
    "[\xf1-\xf3][\x80-\xbf]{3}",
    "\xf4[\x80-\x8f][\x80-\xbf]{2}",
    "[\x80-\xff]",
  ].join("|"),
  "g",
);

/**
 * Encodes a string as UTF-8. Lone surrogates U+DC80..U+DCFF become the bytes 0x80..0xff, so the
 * output of {@link decodeText} round-trips. Other lone surrogates become U+FFFD.
 */
export function encodeText(text: string): Bytes {
  if (!escapedBytePattern.test(text)) return toUint8Array(Buffer.from(text, "utf8"));
  // `split` places the captured bytes at the odd indexes.
  const parts = text.split(escapedBytePattern);
  return concatBytes(
    parts.map((part, index) =>
      index % 2 === 0 ? Buffer.from(part, "utf8") : Buffer.of(part.charCodeAt(0) - 0xdc00),
    ),
  );
}

/**
 * Decodes text that need not be valid UTF-8, such as a Go string from a peer or a proxy's
 * configuration file. Each invalid byte becomes a lone surrogate in U+DC80..U+DCFF, like Python's
 * surrogateescape.
 */
export function decodeText(bytes: Bytes): string {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const text = buffer.toString("utf8");
  if (!text.includes(replacement)) return text;
  return buffer.toString("latin1").replace(nonAsciiPattern, (match, offset: number) => {
    if (match.length > 1) return buffer.toString("utf8", offset, offset + match.length);
    return String.fromCharCode(0xdc00 + match.charCodeAt(0));
  });
}
