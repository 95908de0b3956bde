import { constants, fsyncSync, ftruncateSync, openSync, readFileSync, writeSync } from "node:fs";
import type { Bytes } from "../base/units.js";
import { withFile } from "./read-text.js";

/**
 * What the system says where no new file can take the place of an old one: the folder is read-only or not
 * ours, or the file is mounted by itself, as containers have it.
 */
const onlyInPlace: ReadonlySet<string> = new Set(["EACCES", "EBUSY", "EPERM", "EROFS", "EXDEV"]);

/** Whether an error with this code leaves no other way than to rewrite the file that is there. */
export function isOnlyInPlace(code: string | undefined): boolean {
  return code !== undefined && onlyInPlace.has(code);
}

/**
 * What to write, and to sync, one after the other, until a file of `oldLength` bytes can be cut to the length
 * of `bytes` and is the new one. Room is made first, by newlines, which mean nothing at the end of a text: a
 * full disk refuses that, and costs nothing. After each write the file is the whole old text or the whole new one.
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

/** Replaces the content of a file, or makes one, see {@link writesInPlace}. Throws the error of the system. */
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
