import { closeSync, fstatSync, openSync, readSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { OperatorError } from "../base/errors.js";
import { systemCode, systemFault } from "../base/system-texts.js";
import { decodeAnyText, decodeFileText } from "./file-text.js";

/** Files that people write are a hundred times shorter, and what is longer would hold up the agent. */
const usualLimit = 1_048_576;

const chunkBytes = 65_536;

/**
 * The text of a file, also of a pipe, that is meant for us; see {@link decodeFileText}.
 *
 * Throws {@link OperatorError} that says why it cannot be had, but not the path; its `cause` is the error
 * of the system, if there is one.
 */
export function readTextFile(path: string, maxBytes = usualLimit): string {
  return decodeFileText(readLimited(path, maxBytes));
}

/** As {@link readTextFile}, but undefined if there is no such file. */
export function readTextIfThere(path: string, maxBytes = usualLimit): string | undefined {
  try {
    return readTextFile(path, maxBytes);
  } catch (error) {
    if (systemCode((error as OperatorError).cause) === "ENOENT") return undefined;
    throw error;
  }
}

/** The text of another program's file, in whatever encoding it was saved. Throws the system's error. */
export async function readAnyText(path: string): Promise<string> {
  return decodeAnyText(await readFile(path)).text;
}

/** Closes an open file after `use`, however that ends. */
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
    throw new OperatorError(systemFault(error), { cause: error });
  }
}

function readToEnd(file: number, maxBytes: number): Buffer {
  if (fstatSync(file).size > maxBytes) throw tooLong(maxBytes);
  // A pipe or a device does not say how long it is.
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
