import fs, { type Stats } from "node:fs";
import { rename, rm, stat } from "node:fs/promises";
import { promisify } from "node:util";
import { ignoreMissingFile } from "../../base/system-errors.ts";
import type { Bytes } from "../../base/units.ts";
import { type Awaitable, type FileSteps, runSteps, runStepsSync } from "./file-steps.ts";
import { withWriteSlot } from "./write-slots.ts";

/** The system calls of {@link FileSteps} that can wait for a disk. Each must be yielded. */
export interface FileCalls {
  /** Runs steps that change `path` or its directory. See {@link withWriteSlot}. */
  withSlot(path: string, steps: FileSteps): Awaitable<void>;
  /** Takes its own slot, unlike the calls below. */
  statIfExists(path: string): Awaitable<Stats | undefined>;
  open(path: string, flags: string | number, mode?: number): Awaitable<number>;
  close(fd: number): Awaitable<void>;
  readFile(fd: number): Awaitable<Bytes>;
  writeFile(fd: number, text: string): Awaitable<void>;
  write(fd: number, ...range: WriteRange): Awaitable<{ readonly bytesWritten: number }>;
  truncate(fd: number, length: number): Awaitable<void>;
  chown(fd: number, uid: number, gid: number): Awaitable<void>;
  chmod(fd: number, mode: number): Awaitable<void>;
  sync(fd: number): Awaitable<void>;
  rename(from: string, to: string): Awaitable<void>;
  remove(path: string): Awaitable<void>;
}

export type WriteRange = [bytes: Bytes, offset: number, length: number, position: number];

/** The calls for {@link runSteps}. */
export const threadPoolCalls: FileCalls = {
  withSlot: (path, steps) => withWriteSlot(path, () => runSteps(steps)),
  statIfExists: (path) => withWriteSlot(path, () => stat(path)).catch(ignoreMissingFile),
  open: (path, flags, mode) => promisify(fs.open)(path, flags, mode),
  close: (fd) => promisify(fs.close)(fd),
  readFile: (fd) => promisify(fs.readFile)(fd),
  writeFile: (fd, text) => promisify(fs.writeFile)(fd, text),
  write: (fd, ...range) => promisify(fs.write)(fd, ...range),
  truncate: (fd, length) => promisify(fs.ftruncate)(fd, length),
  chown: (fd, uid, gid) => promisify(fs.fchown)(fd, uid, gid),
  chmod: (fd, mode) => promisify(fs.fchmod)(fd, mode),
  sync: (fd) => promisify(fs.fsync)(fd),
  rename: (from, to) => rename(from, to),
  remove: (path) => rm(path, { force: true }),
};

/** The calls for {@link runStepsSync}. They occupy no thread of the pool, so they need no slot. */
export const blockingCalls: FileCalls = {
  withSlot: (_path, steps) => runStepsSync(steps),
  statIfExists: (path) => fs.statSync(path, { throwIfNoEntry: false }),
  open: (path, flags, mode) => fs.openSync(path, flags, mode),
  close: (fd) => fs.closeSync(fd),
  readFile: (fd) => fs.readFileSync(fd),
  writeFile: (fd, text) => fs.writeFileSync(fd, text),
  write: (fd, ...range) => ({ bytesWritten: fs.writeSync(fd, ...range) }),
  truncate: (fd, length) => fs.ftruncateSync(fd, length),
  chown: (fd, uid, gid) => fs.fchownSync(fd, uid, gid),
  chmod: (fd, mode) => fs.fchmodSync(fd, mode),
  sync: (fd) => fs.fsyncSync(fd),
  rename: (from, to) => fs.renameSync(from, to),
  remove: (path) => fs.rmSync(path, { force: true }),
};
