import { closeSync, fstatSync, openSync, readSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { OperatorError } from "../base/errors.js";
import { errnoCode, formatSystemError } from "../base/system-texts.js";
import { decodeAnyText, decodeFileText } from "./file-text.js";

/**
 * Default size limit. Hand-written files are about a hundred times smaller, and reading more would
 * block the agent.
 */
const usualLimit = 1_048_576;

const chunkBytes = 65_536;

/**
 * Reads one of gossipd's input files, which may be a pipe. See {@link decodeFileText} for the
 * accepted encodings.
 *
 * Throws {@link OperatorError} with the reason but without the path. Its `cause` is the system
 * error, if any.
 */
export function readTextFile(path: string, maxBytes = usualLimit): string {
  return decodeFileText(readLimited(path, maxBytes));
}

/** Like {@link readTextFile}, but returns undefined if the file does not exist. */
export function readTextIfThere(path: string, maxBytes = usualLimit): string | undefined {
  try {
    return readTextFile(path, maxBytes);
  } catch (error) {
    if (errnoCode((error as OperatorError).cause) === "ENOENT") return undefined;
    throw error;
  }
}

/** Reads another program's text file in any encoding. Throws the underlying system error. */
export async function readAnyText(path: string): Promise<string> {
  return decodeAnyText(await readFile(path)).text;
}

/** Calls `use` with the file descriptor and closes it afterwards, even if `use` throws. */
export function withFile<T>(file: number, use: (file: number) => T): T {
  try {
    return use(file);
  } finally {
    closeSync(file);
  }
}

function readLimited(path: string, maxBytes: number): Buffer {
  try {
    return withFile(openSync(path, "r"), (file) => readToEnd(file, maxBytes));
  } catch (error) {
    if (error instanceof OperatorError) throw error;
    throw new OperatorError(formatSystemError(error), { cause: error });
  }
}

function readToEnd(file: number, maxBytes: number): Buffer {
  if (fstatSync(file).size > maxBytes) throw tooLong(maxBytes);
  // Pipes and devices report no size, so the limit is also enforced while reading.
  const chunks: Buffer[] = [];
  let total = 0;
  for (;;) {
    const chunk = Buffer.allocUnsafe(chunkBytes);
    const length = readSync(file, chunk);
    if (length === 0) return Buffer.concat(chunks, total);
    chunks.push(chunk.subarray(0, length));
    total += length;
    if (total > maxBytes) throw tooLong(maxBytes);
  }
}

function tooLong(maxBytes: number): OperatorError {
  return new OperatorError(`it is longer than ${maxBytes / 1_048_576} MiB`);
}
