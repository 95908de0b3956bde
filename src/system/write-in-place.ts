import { constants, type FileHandle, open } from "node:fs/promises";
import { OperatorError } from "../base/errors.js";
import type { Bytes } from "../base/units.js";
import { withWriteSlot } from "./write-slots.js";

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
 * Overwrites or creates a file in place; see {@link planInPlaceWrites}. Rejects with the underlying
 * system error, or {@link OperatorError} for a pipe.
 */
export function writeFileInPlace(path: string, bytes: Bytes): Promise<void> {
  return withWriteSlot(path, async () => {
    const file = await open(path, constants.O_RDWR | constants.O_CREAT);
    try {
      // Reading a FIFO would block.
      if ((await file.stat()).isFIFO()) throw new OperatorError("not a regular file");
      const original = await file.readFile();
      await overwrite(file, bytes, original.length).catch(async (error: unknown) => {
        await overwrite(file, original, original.length);
        throw error;
      });
    } finally {
      await file.close();
    }
  });
}

/** Replaces the contents of an open file of `oldLength` bytes; see {@link planInPlaceWrites}. */
export async function overwrite(
  file: FileHandle,
  content: Bytes,
  oldLength: number,
): Promise<void> {
  for (const { bytes, position } of planInPlaceWrites(content, oldLength)) {
    for (let offset = 0; offset < bytes.length; ) {
      offset += (await file.write(bytes, offset, bytes.length - offset, position + offset))
        .bytesWritten;
    }
    await file.sync();
  }
  await file.truncate(content.length);
  await file.sync();
}

function newlines(count: number): Buffer {
  return Buffer.alloc(Math.max(0, count), "\n");
}
