import { isUtf8 } from "node:buffer";
import { lstatSync, readdirSync, readFileSync, type Stats } from "node:fs";
import { join } from "node:path";
import { OperatorError } from "../../base/errors.js";
import { systemCode } from "../../base/system-texts.js";

/** Files of one folder that are watched; in one with more no change can be told. */
const maxFiles = 5_000;

/** A larger file is only known by its size and time. */
const maxFileBytes = 1_048_576;

/** Folders that hold no configuration. */
const skipped: ReadonlySet<string> = new Set([".git", "node_modules"]);

/** They tell which file it is and when it was touched. Every change moves `ctimeMs`, and no program can set it. */
const stampFields = ["ino", "size", "mtimeMs", "ctimeMs"] as const;

export interface FileState extends Pick<Stats, (typeof stampFields)[number] | "mode"> {
  /** Undefined if it is too large or cannot be read. */
  readonly content: Buffer | undefined;
}

/** The files of some folders at one moment, by path. */
export type FolderState = ReadonlyMap<string, FileState>;

/** What happened to a file between two moments. */
export interface ChangedFile {
  readonly path: string;
  readonly change: "created" | "changed" | "removed" | "mode changed";
  /** Undefined where that is no text, or too large. */
  readonly before: string | undefined;
  readonly after: string | undefined;
}

/** Throws {@link OperatorError} if a folder cannot be read or has too many files. */
export function folderState(folders: readonly string[]): FolderState {
  const files = new Map<string, FileState>();
  for (const folder of folders) {
    const before = files.size;
    for (const path of filesIn(folder, true)) {
      files.set(path, fileState(path));
      if (files.size - before > maxFiles) {
        throw new OperatorError(
          `${folder}: has more than ${maxFiles} files, too many to see which the script changes; run it in another folder`,
        );
      }
    }
  }
  return files;
}

/** Sorted by path. */
export function changesBetween(before: FolderState, after: FolderState): readonly ChangedFile[] {
  const paths = [...new Set([...before.keys(), ...after.keys()])].sort();
  return paths.flatMap((path) => changedFile(path, before.get(path), after.get(path)) ?? []);
}

/** True if the file at `path` is still as `seen`, or still missing. One that we may not see counts as missing. */
export function isUntouched(path: string, seen: FileState | undefined): boolean {
  try {
    const now = lstatSync(path);
    return stampFields.every((field) => now[field] === seen?.[field]);
  } catch {
    return seen === undefined;
  }
}

function* filesIn(folder: string, isGiven: boolean): Generator<string> {
  try {
    for (const entry of readdirSync(folder, { withFileTypes: true })) {
      const path = join(folder, entry.name);
      if (entry.isDirectory() && !skipped.has(entry.name)) yield* filesIn(path, false);
      if (entry.isFile()) yield path;
    }
  } catch (cause) {
    // One below may vanish at any time, or be closed to us.
    if (!isGiven) return;
    throw new OperatorError(`${folder}: cannot be read (${systemCode(cause) ?? ""})`, { cause });
  }
}

function fileState(path: string): FileState {
  try {
    const stats = lstatSync(path);
    return { ...stats, content: stats.size <= maxFileBytes ? readFileSync(path) : undefined };
  } catch {
    return { mode: 0, size: 0, ino: 0, mtimeMs: 0, ctimeMs: 0, content: undefined };
  }
}

function changedFile(path: string, before?: FileState, after?: FileState): ChangedFile | undefined {
  const texts = { before: utf8Content(before), after: utf8Content(after) };
  if (before === undefined) return { path, change: "created", ...texts };
  if (after === undefined) return { path, change: "removed", ...texts };
  const isSame =
    before.content !== undefined && after.content !== undefined
      ? before.content.equals(after.content)
      : before.size === after.size && before.mtimeMs === after.mtimeMs;
  if (!isSame) return { path, change: "changed", ...texts };
  return before.mode === after.mode ? undefined : { path, change: "mode changed", ...texts };
}

/** Undefined for what is no UTF-8. */
function utf8Content(file: FileState | undefined): string | undefined {
  return file?.content && isUtf8(file.content) ? new TextDecoder().decode(file.content) : undefined;
}
