import { closeSync, fstatSync, openSync, readSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { OperatorError } from "../base/errors.js";
import { formatSystemError, getErrnoCode } from "../base/system-errors.js";
import { decodeFileLossless, decodeFileText } from "./text-encoding.js";

/**
 * Default maximum size of an input file. Hand-written files are far smaller, and a synchronous read
 * of a larger file would block the event loop.
 */
const defaultMaxBytes = 1_048_576;

const chunkBytes = 65_536;

/**
 * Reads one of gossipd's input files, which may be a pipe. See {@link decodeFileText} for the
 * accepted encodings.
 *
 * Throws {@link OperatorError} with the reason but without the path. Its `cause` is the system
 * error, if any.
 */
export function readTextFile(path: string, maxBytes = defaultMaxBytes): string {
  return decodeFileText(readWithLimit(path, maxBytes));
}

/** Like {@link readTextFile}, but returns undefined if the file does not exist. */
export function readTextFileIfExists(path: string, maxBytes = defaultMaxBytes): string | undefined {
  try {
    return readTextFile(path, maxBytes);
  } catch (error) {
    if (getErrnoCode((error as OperatorError).cause) === "ENOENT") return undefined;
    throw error;
  }
}

/** Reads another program's text file in any encoding. Throws the underlying system error. */
export async function readTextAnyEncoding(path: string): Promise<string> {
  return decodeFileLossless(await readFile(path)).text;
}

/** Calls `use` with the file descriptor and closes it afterwards, even if `use` throws. */
export function withFileDescriptor<T>(fd: number, use: (fd: number) => T): T {
  try {
    return use(fd);
  } finally {
    closeSync(fd);
  }
}

function readWithLimit(path: string, maxBytes: number): Buffer {
  try {
    return withFileDescriptor(openSync(path, "r"), (fd) => readToEnd(fd, maxBytes));
  } catch (error) {
    if (error instanceof OperatorError) throw error;
    throw new OperatorError(formatSystemError(error), { cause: error });
  }
}

function readToEnd(fd: number, maxBytes: number): Buffer {
  if (fstatSync(fd).size > maxBytes) throw fileTooLargeError(maxBytes);
  // Pipes and devices report no size, so the limit is also enforced while reading.
  const chunks: Buffer[] = [];
  let total = 0;
  for (;;) {
    const chunk = Buffer.allocUnsafe(chunkBytes);
    const length = readSync(fd, chunk);
    if (length === 0) return Buffer.concat(chunks, total);
    chunks.push(chunk.subarray(0, length));
    total += length;
    if (total > maxBytes) throw fileTooLargeError(maxBytes);
  }
}

function fileTooLargeError(maxBytes: number): OperatorError {
  return new OperatorError(`file is larger than ${maxBytes / 1_048_576} MiB`);
}
