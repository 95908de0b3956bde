import { constants, fsyncSync, ftruncateSync, openSync, readFileSync, writeSync } from "node:fs";
import type { Bytes } from "../base/units.js";
import { withFile } from "./read-text.js";

/**
 * Error codes that mean a file cannot be replaced by a rename: the directory is read-only or not
 * writable by this user, or the file is a bind mount, as is common in containers.
 */
const onlyInPlace: ReadonlySet<string> = new Set(["EACCES", "EBUSY", "EPERM", "EROFS", "EXDEV"]);

/**
 * Whether the error code rules out an atomic replace, so that the file must be overwritten in
 * place.
 */
export function isOnlyInPlace(code: string | undefined): boolean {
  return code !== undefined && onlyInPlace.has(code);
}

/**
 * Returns the writes that replace a file of `oldLength` bytes with `bytes`. The caller performs and
 * fsyncs them in order, then truncates the file.
 *
 * The first write reserves space by appending newlines, which are harmless at the end of a text
 * file, so a full disk fails before any content is lost. After each write the file holds either the
 * complete old text or the complete new text.
 */
export function writesInPlace(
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
 * system error.
 */
export function rewriteFile(path: string, bytes: Bytes): void {
  withFile(openSync(path, constants.O_RDWR | constants.O_CREAT), (file) => {
    const before = readFileSync(file);
    try {
      overwrite(file, bytes, before.length);
    } catch (error) {
      overwrite(file, before, before.length);
      throw error;
    }
  });
}

function overwrite(file: number, bytes: Bytes, oldLength: number): void {
  for (const one of writesInPlace(bytes, oldLength)) {
    for (let done = 0; done < one.bytes.length; ) {
      done += writeSync(file, one.bytes, done, undefined, one.position + done);
    }
    fsyncSync(file);
  }
  ftruncateSync(file, bytes.length);
  fsyncSync(file);
}

function newlines(count: number): Buffer {
  return Buffer.alloc(Math.max(0, count), "\n");
}
