import { constants, fstatSync } from "node:fs";
import { OperatorError } from "../../base/errors.ts";
import type { Bytes } from "../../base/units.ts";
import { type FileCalls, threadPoolCalls, type WriteRange } from "./file-calls.ts";
import { type Awaitable, type FileSteps, getResult, runSteps } from "./file-steps.ts";

/** The methods of a `FileHandle` that overwrite a file. */
interface WritableFile {
  write(...range: WriteRange): ReturnType<FileCalls["write"]>;
  truncate(length: number): Awaitable<void>;
  sync(): Awaitable<void>;
}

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
export async function writeFileInPlace(path: string, bytes: Bytes): Promise<void> {
  await threadPoolCalls.withSlot(path, rewriteFile(threadPoolCalls, path, bytes));
}

/** The steps of {@link writeFileInPlace}. They restore the old contents if a write fails. */
export function* rewriteFile(disk: FileCalls, path: string, bytes: Bytes): FileSteps {
  const fd = yield* getResult(disk.open(path, constants.O_RDWR | constants.O_CREAT));
  const file: WritableFile = {
    write: (...range) => disk.write(fd, ...range),
    truncate: (length) => disk.truncate(fd, length),
    sync: () => disk.sync(fd),
  };
  try {
    // Reading a FIFO would block.
    if (fstatSync(fd).isFIFO()) throw new OperatorError("not a regular file");
    const original = yield* getResult(disk.readFile(fd));
    try {
      yield* writeContents(file, bytes, original.length);
    } catch (error) {
      yield* writeContents(file, original, original.length);
      throw error;
    }
  } finally {
    yield disk.close(fd);
  }
}

/** Replaces the contents of an open file of `oldLength` bytes; see {@link planInPlaceWrites}. */
export function overwrite(file: WritableFile, content: Bytes, oldLength: number): Promise<void> {
  return runSteps(writeContents(file, content, oldLength));
}

function* writeContents(file: WritableFile, content: Bytes, oldLength: number): FileSteps {
  for (const { bytes, position } of planInPlaceWrites(content, oldLength)) {
    for (let offset = 0; offset < bytes.length;) {
      const write = file.write(bytes, offset, bytes.length - offset, position + offset);
      offset += (yield* getResult(write)).bytesWritten;
    }
    yield file.sync();
  }
  yield file.truncate(content.length);
  yield file.sync();
}

function newlines(count: number): Buffer {
  return Buffer.alloc(Math.max(0, count), "\n");
}
