import { isUtf8 } from "node:buffer";
import { OperatorError } from "../../base/errors.js";

/**
 * The encoding of a text file. A `bom` suffix means that the file starts with a byte-order mark,
 * which is not part of the text. `bytes` is the lossless fallback for invalid UTF-8 and maps each
 * byte to one character (Latin-1).
 */
export type FileEncoding = "utf8" | "utf8 bom" | "utf16le bom" | "utf16be bom" | "bytes";

export interface DecodedFile {
  readonly text: string;
  readonly encoding: FileEncoding;
}

const utf8Bom = Buffer.of(0xef, 0xbb, 0xbf);
const utf16leBom = Buffer.of(0xff, 0xfe);
const utf16beBom = Buffer.of(0xfe, 0xff);

/**
 * Decodes a file in any encoding without loss, so that {@link encodeFileText} reproduces every
 * unedited byte.
 */
export function decodeFileLossless(bytes: Buffer): DecodedFile {
  if (startsWith(bytes, utf8Bom) && isUtf8(bytes)) {
    return { text: bytes.toString("utf8", utf8Bom.length), encoding: "utf8 bom" };
  }
  const hasEvenLength = bytes.length % 2 === 0;
  if (startsWith(bytes, utf16leBom) && hasEvenLength) {
    return { text: bytes.toString("utf16le", utf16leBom.length), encoding: "utf16le bom" };
  }
  if (startsWith(bytes, utf16beBom) && hasEvenLength) {
    return { text: swapByteOrder(bytes).toString("utf16le", 2), encoding: "utf16be bom" };
  }
  if (isUtf8(bytes)) return { text: bytes.toString("utf8"), encoding: "utf8" };
  return { text: bytes.toString("latin1"), encoding: "bytes" };
}

/**
 * Inverse of {@link decodeFileLossless}. If the encoding is `bytes` but the text contains
 * characters outside Latin-1, it is encoded as UTF-8.
 */
export function encodeFileText({ text, encoding }: DecodedFile): Buffer {
  switch (encoding) {
    case "utf8":
      return Buffer.from(text);
    case "utf8 bom":
      return Buffer.concat([utf8Bom, Buffer.from(text)]);
    case "utf16le bom":
      return Buffer.concat([utf16leBom, Buffer.from(text, "utf16le")]);
    case "utf16be bom":
      return swapByteOrder(Buffer.concat([utf16leBom, Buffer.from(text, "utf16le")]));
    case "bytes":
      return Buffer.from(text, /[^\0-\xff]/.test(text) ? "utf8" : "latin1");
  }
}

/**
 * Decodes one of gossipd's input files, which must be UTF-8, or UTF-16 with a byte-order mark.
 * Throws {@link OperatorError} if the encoding is ambiguous. The message never includes file
 * content.
 */
export function decodeFileText(bytes: Buffer): string {
  const { text, encoding } = decodeFileLossless(bytes);
  if (text.includes("\0")) throw new OperatorError(`${describeNulBytes(bytes)}; save it as UTF-8`);
  if (encoding !== "bytes") return text;
  throw new OperatorError(
    `line ${findFirstInvalidLine(bytes)} is not valid UTF-8 (possibly Windows-1252 or Latin-1); save the file as UTF-8`,
  );
}

/**
 * Converts a file with a byte-order mark to plain UTF-8. gossipd writes its own files without one,
 * but an editor may have added it. Invalid UTF-8, for example from a truncated write, is returned
 * unchanged.
 */
export function stripBom(bytes: Buffer): Buffer {
  // Fast path for large snapshots: every BOM starts with a byte of at least 0xef.
  if ((bytes[0] ?? 0) < 0xef) return bytes;
  const { text, encoding } = decodeFileLossless(bytes);
  return encoding.endsWith("bom") ? Buffer.from(text) : bytes;
}

function startsWith(bytes: Buffer, prefix: Buffer): boolean {
  return bytes.subarray(0, prefix.length).equals(prefix);
}

function swapByteOrder(bytes: Buffer): Buffer {
  return Buffer.from(bytes).swap16();
}

/** Explains why a file contains NUL bytes. In UTF-16, every ASCII character is paired with one. */
function describeNulBytes([first, second]: Buffer): string {
  const isUtf16 = (first === 0) !== (second === 0);
  return isUtf16
    ? "file appears to be UTF-16 without a byte-order mark"
    : "file contains NUL bytes";
}

/**
 * Returns the number of the first line with invalid UTF-8. Decoding replaces invalid bytes with
 * U+FFFD, so the first byte that changes in a round trip locates the error.
 */
function findFirstInvalidLine(bytes: Buffer): number {
  const roundTripped = Buffer.from(bytes.toString("utf8"));
  const offset = bytes.findIndex((byte, index) => byte !== roundTripped[index]);
  return bytes.toString("latin1", 0, offset).split("\n").length;
}
