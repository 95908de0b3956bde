import {
  constants,
  fstatSync,
  fsyncSync,
  ftruncateSync,
  openSync,
  readFileSync,
  writeSync,
} from "node:fs";
import { OperatorError } from "../base/errors.js";
import type { Bytes } from "../base/units.js";
import { withFileDescriptor } from "./read-text.js";

/**
 * Error codes that mean a file cannot be replaced by a rename: the directory is read-only or not
 * writable by this user, or the file is a bind mount, as is common in containers.
 */
const inPlaceErrorCodes: ReadonlySet<string> = new Set([
  "EACCES",
  "EBUSY",
  "EPERM",
  "EROFS",
  "EXDEV",
]);

/**
 * Whether the error code rules out an atomic replace, so that the file must be overwritten in
 * place.
 */
export function requiresInPlaceWrite(code: string | undefined): boolean {
  return code !== undefined && inPlaceErrorCodes.has(code);
}

/**
 * Returns the writes that replace a file of `oldLength` bytes with `bytes`. The caller performs and
 * fsyncs them in order, then truncates the file.
 *
 * The first write reserves space by appending newlines, which are harmless at the end of a text
 * file, so a full disk fails before any content is lost. After each write the file holds either the
 * complete old text or the complete new text.
 */
export function planInPlaceWrites(
  bytes: Bytes,
  oldLength: number,
): readonly { readonly bytes: Bytes; readonly position: number }[] {
  return [
    { bytes: newlines(bytes.length - oldLength), position: oldLength },
    { bytes: Buffer.concat([bytes, newlines(oldLength - bytes.length)]), position: 0 },
  ];
}

/**
 * Overwrites or creates a file in place; see {@link planInPlaceWrites}. Throws the underlying
 * system error, or {@link OperatorError} for a pipe.
 */
export function writeFileInPlace(path: string, bytes: Bytes): void {
  withFileDescriptor(openSync(path, constants.O_RDWR | constants.O_CREAT), (fd) => {
    // Reading a FIFO would block.
    if (fstatSync(fd).isFIFO()) throw new OperatorError("not a regular file");
    const original = readFileSync(fd);
    try {
      overwrite(fd, bytes, original.length);
    } catch (error) {
      overwrite(fd, original, original.length);
      throw error;
    }
  });
}

function overwrite(fd: number, bytes: Bytes, oldLength: number): void {
  for (const write of planInPlaceWrites(bytes, oldLength)) {
    for (let written = 0; written < write.bytes.length; ) {
      written += writeSync(fd, write.bytes, written, undefined, write.position + written);
    }
    fsyncSync(fd);
  }
  ftruncateSync(fd, bytes.length);
  fsyncSync(fd);
}

function newlines(count: number): Buffer {
  return Buffer.alloc(Math.max(0, count), "\n");
}
