import { close, fchmod, fstatSync, fsync, ftruncate, open, write } from "node:fs";
import { promisify } from "node:util";
import type { Bytes } from "../../base/units.ts";
import { withWriteSlot, writeSlots } from "../files/write-slots.ts";

/** A file that stays open for appending. All methods reject with system errors. */
export interface OutputFile {
  /** Resolves with the number of bytes written, which is at least one. */
  write(bytes: Bytes): Promise<number>;
  truncate(length: number): Promise<void>;
  chmod(mode: number): Promise<void>;
  /** Flushes the file to stable storage. */
  sync(): Promise<void>;
  close(): Promise<void>;
}

/** Opens a file for appending. The umask applies to `mode` if the file is created. */
export async function openOutputFile(
  path: string,
  flags: "a" | "ax",
  mode: number,
): Promise<OutputFile> {
  return toOutputFile(await withWriteSlot(path, () => promisify(open)(path, flags, mode)));
}

/** Wraps a descriptor. A `FileHandle` of Node.js cannot be created for an inherited one. */
export function toOutputFile(fd: number): OutputFile {
  const { dev } = fstatSync(fd);
  return {
    write: (bytes) => writeSlots.run(dev, () => writeOnce(fd, bytes)),
    truncate: (length) => writeSlots.run(dev, () => promisify(ftruncate)(fd, length)),
    chmod: (mode) => writeSlots.run(dev, () => promisify(fchmod)(fd, mode)),
    sync: () => writeSlots.run(dev, () => promisify(fsync)(fd)),
    close: () => writeSlots.run(dev, () => promisify(close)(fd)),
  };
}

/** Writes all of `bytes`, continuing after short writes. `onProgress` receives the total so far. */
export async function writeAllBytes(
  file: Pick<OutputFile, "write">,
  bytes: Bytes,
  onProgress?: (writtenBytes: number) => void,
): Promise<void> {
  let written = 0;
  while (written < bytes.length) {
    written += await file.write(bytes.subarray(written));
    onProgress?.(written);
  }
}

function writeOnce(fd: number, bytes: Bytes): Promise<number> {
  return new Promise((resolve, reject) => {
    write(fd, bytes, (error, written) => (error ? reject(error) : resolve(written)));
  });
}
