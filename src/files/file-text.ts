import { isUtf8 } from "node:buffer";
import { OperatorError } from "../base/errors.js";

/**
 * How the bytes of a file are text. `bom` stands for a byte-order mark, which is no part of the text;
 * without one it is UTF-8, or else `bytes`: each is a character, so that none is lost.
 */
export type Encoding = "utf8" | "utf8 bom" | "utf16le bom" | "utf16be bom" | "bytes";

export interface FileText {
  readonly text: string;
  readonly encoding: Encoding;
}

const utf8Mark = Buffer.of(0xef, 0xbb, 0xbf);
const utf16leMark = Buffer.of(0xff, 0xfe);
const utf16beMark = Buffer.of(0xfe, 0xff);

/** The text of any file, for {@link encodeFileText} to turn back: every byte that is not changed stays as it was. */
export function decodeAnyText(bytes: Buffer): FileText {
  if (startsWith(bytes, utf8Mark) && isUtf8(bytes)) {
    return { text: bytes.toString("utf8", utf8Mark.length), encoding: "utf8 bom" };
  }
  const isWhole = bytes.length % 2 === 0;
  if (startsWith(bytes, utf16leMark) && isWhole) {
    return { text: bytes.toString("utf16le", utf16leMark.length), encoding: "utf16le bom" };
  }
  if (startsWith(bytes, utf16beMark) && isWhole) {
    return { text: swapped(bytes).toString("utf16le", 2), encoding: "utf16be bom" };
  }
  if (isUtf8(bytes)) return { text: bytes.toString("utf8"), encoding: "utf8" };
  return { text: bytes.toString("latin1"), encoding: "bytes" };
}

/** The opposite of {@link decodeAnyText}. A text with characters that no single byte stands for becomes UTF-8. */
export function encodeFileText({ text, encoding }: FileText): Buffer {
  switch (encoding) {
    case "utf8":
      return Buffer.from(text);
    case "utf8 bom":
      return Buffer.concat([utf8Mark, Buffer.from(text)]);
    case "utf16le bom":
      return Buffer.concat([utf16leMark, Buffer.from(text, "utf16le")]);
    case "utf16be bom":
      return swapped(Buffer.concat([utf16leMark, Buffer.from(text, "utf16le")]));
    case "bytes":
      return Buffer.from(text, /[^\0-\xff]/.test(text) ? "utf8" : "latin1");
  }
}

/**
 * The text of a file that is meant for us: UTF-8, or UTF-16 with a byte-order mark. Throws
 * {@link OperatorError} for what could be read in several ways, with nothing of what the file says.
 */
export function decodeFileText(bytes: Buffer): string {
  const { text, encoding } = decodeAnyText(bytes);
  if (text.includes("\0")) throw new OperatorError(`${nulFault(bytes)}; save it as UTF-8`);
  if (encoding !== "bytes") return text;
  throw new OperatorError(
    `line ${firstForeignLine(bytes)} is not UTF-8, it may be Windows-1252 or Latin-1; save the file as UTF-8`,
  );
}

/**
 * A file of our own, which may have passed through an editor, as it was written: UTF-8 without a mark. Bytes
 * that are not UTF-8, as where a write was cut off, stay as they are.
 */
export function withoutMark(bytes: Buffer): Buffer {
  // No mark begins with less, and a snapshot may be long.
  if ((bytes[0] ?? 0) < 0xef) return bytes;
  const { text, encoding } = decodeAnyText(bytes);
  return encoding.endsWith("bom") ? Buffer.from(text) : bytes;
}

function startsWith(bytes: Buffer, mark: Buffer): boolean {
  return bytes.subarray(0, mark.length).equals(mark);
}

function swapped(bytes: Buffer): Buffer {
  return Buffer.from(bytes).swap16();
}

/** ASCII in UTF-16 has a NUL beside each character, and no text has any. */
function nulFault([first, second]: Buffer): string {
  const isUtf16 = (first === 0) !== (second === 0);
  return isUtf16
    ? "it is UTF-16 without a byte-order mark"
    : "it holds NUL characters, as no text does";
}

/** Where the text that UTF-8 makes of the bytes, which puts U+FFFD for what is wrong, differs from them. */
function firstForeignLine(bytes: Buffer): number {
  const repaired = Buffer.from(bytes.toString("utf8"));
  const at = bytes.findIndex((byte, index) => byte !== repaired[index]);
  return bytes.toString("latin1", 0, at).split("\n").length;
}
