import { isUtf8 } from "node:buffer";
import { lstatSync, readdirSync, readFileSync, type Stats } from "node:fs";
import { join } from "node:path";
import { OperatorError } from "../../base/errors.js";
import { errnoCode } from "../../base/system-texts.js";
import { trySyscall } from "../../system/paths.js";

/** Maximum number of files in a watched directory. */
export const maxFiles = 5_000;

/** Larger files are compared by size and mtime only. */
export const maxFileBytes = 1_048_576;

/** Directories that are not watched because they hold no configuration. */
export const skippedDirectories: ReadonlySet<string> = new Set([".git", "node_modules"]);

interface FileState extends Pick<Stats, "size" | "mtimeMs" | "mode"> {
  /** Undefined if the file is too large or unreadable. */
  readonly content: Buffer | undefined;
}

/** The state of the files in a set of directories, keyed by path. */
export type FolderState = ReadonlyMap<string, FileState>;

/** The difference in one file between two snapshots. */
export interface ChangedFile {
  readonly path: string;
  readonly change: "created" | "changed" | "removed" | "mode changed";
  /** Content of the file, or undefined if it is binary or too large. */
  readonly before: string | undefined;
  readonly after: string | undefined;
}

/** Throws {@link OperatorError} if a directory cannot be read or has too many files to be watched. */
export function checkWatchable(directories: readonly string[]): void {
  for (const directory of directories) {
    let count = 0;
    for (const _path of filesIn(directory, true)) {
      count += 1;
      if (count <= maxFiles) continue;
      throw new OperatorError(
        `${directory}: has more than ${maxFiles} files, too many to see which the script changes; run it in another folder`,
      );
    }
  }
}

/**
 * Takes a snapshot of the files in `directories`, except for those in the directory `excluded`. Throws
 * {@link OperatorError} if one of `directories` cannot be read.
 */
export function folderState(directories: readonly string[], excluded?: string): FolderState {
  const files = new Map<string, FileState>();
  for (const directory of directories) {
    let count = 0;
    for (const path of filesIn(directory, true, excluded)) {
      count += 1;
      // Other programs can add files during the test. That must neither fail it nor exhaust memory.
      const state = fileState(path, count <= maxFiles);
      if (state !== undefined) files.set(path, state);
    }
  }
  return files;
}

/** Returns the files that differ between two snapshots, sorted by path. */
export function changesBetween(before: FolderState, after: FolderState): readonly ChangedFile[] {
  const paths = [...new Set([...before.keys(), ...after.keys()])].sort();
  return paths.flatMap((path) => changedFile(path, before.get(path), after.get(path)) ?? []);
}

function* filesIn(folder: string, isGiven: boolean, excluded?: string): Generator<string> {
  try {
    for (const entry of readdirSync(folder, { withFileTypes: true })) {
      const path = join(folder, entry.name);
      if (path === excluded) continue;
      if (entry.isDirectory() && !skippedDirectories.has(entry.name))
        yield* filesIn(path, false, excluded);
      if (entry.isFile()) yield path;
    }
  } catch (cause) {
    // A subdirectory may be removed concurrently or be inaccessible. Only the root must be
    // readable.
    if (!isGiven) return;
    throw new OperatorError(`${folder}: cannot be read (${errnoCode(cause) ?? ""})`, { cause });
  }
}

/** Returns undefined if the file has been removed since it was listed. */
function fileState(path: string, withContent: boolean): FileState | undefined {
  const stats = trySyscall(() => lstatSync(path));
  if (stats === undefined) return undefined;
  const { mode, mtimeMs, size } = stats;
  const isRead = withContent && size <= maxFileBytes;
  const content = isRead ? trySyscall(() => readFileSync(path)) : undefined;
  return { mode, mtimeMs, size, content };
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

/** Returns undefined if the content is missing or is not valid UTF-8. */
function utf8Content(file: FileState | undefined): string | undefined {
  return file?.content && isUtf8(file.content) ? new TextDecoder().decode(file.content) : undefined;
}
