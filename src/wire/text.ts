import type { Bytes } from "../base/units.js";
import { plainBytes } from "./plain-bytes.js";

const replacement = "\ufffd";

/** Also matches the low half of some pairs. */
const maybeEscape = /[\udc80-\udcff]/;

/** In bytes read as Latin-1: a well-formed UTF-8 sequence beyond ASCII (Unicode, table 3-7), or else one stray byte. */
const beyondAscii = new RegExp(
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
 * The bytes of a text: UTF-8, and one byte 80..ff for each lone surrogate U+DC80..U+DCFF, so that
 * whatever {@link decodeText} gave comes back unchanged. Other lone surrogates become U+FFFD.
 */
export function encodeText(text: string): Bytes {
  if (!maybeEscape.test(text)) return plainBytes(Buffer.from(text, "utf8"));
  const bytes: number[] = [];
  for (const character of text) {
    const code = character.codePointAt(0) as number;
    if (code >= 0xdc80 && code <= 0xdcff) bytes.push(code - 0xdc00);
    else bytes.push(...Buffer.from(character, "utf8"));
  }
  return Uint8Array.from(bytes);
}

/**
 * The text of bytes that a peer calls a string. Go does not check its strings, so names and tags may
 * hold anything: bytes that are not valid UTF-8 become lone surrogates U+DC80..U+DCFF, one each
 * (Python's surrogateescape).
 */
export function decodeText(bytes: Bytes): string {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const text = buffer.toString("utf8");
  if (!text.includes(replacement)) return text;
  return buffer.toString("latin1").replace(beyondAscii, (found, at: number) => {
    if (found.length > 1) return buffer.toString("utf8", at, at + found.length);
    return String.fromCharCode(0xdc00 + found.charCodeAt(0));
  });
}
