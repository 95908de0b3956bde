import { isUtf8 } from "node:buffer";
import { lstatSync, readdirSync, type Stats, statfsSync, statSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { OperatorError } from "../../base/errors.ts";
import { getErrnoCode } from "../../base/system-errors.ts";
import { readFileHead } from "../../doctor/host/paths.ts";
import { trySyscall } from "../../system/paths.ts";

/** Maximum number of files in a watched directory. */
export const maxWatchedFiles = 5_000;

/**
 * Maximum size of a file whose content is compared. Larger files are compared by size and mtime
 * only.
 */
export const maxComparedFileBytes = 1_048_576;

/** Maximum total size of the content that a snapshot holds for one directory. */
const maxSnapshotBytes = 32 * 1_048_576;

/** Directories that are not watched because they hold no configuration. */
const unwatchedDirectoryNames: ReadonlySet<string> = new Set([".git", "node_modules"]);

/** The statfs types of procfs and sysfs, whose files can be endless or block when read. */
const kernelFileSystems: ReadonlySet<unknown> = new Set([0x9fa0, 0x62656572]);

interface FileState extends Pick<Stats, "size" | "mtimeMs" | "mode"> {
  /** The file's content, or undefined if the file is too large or unreadable. */
  readonly content: Buffer | undefined;
}

/** The state of the files in a set of directories, keyed by path. */
export type DirectorySnapshot = ReadonlyMap<string, FileState>;

/** The difference in one file between two snapshots. */
export interface ChangedFile {
  readonly path: string;
  readonly change: "created" | "changed" | "removed" | "mode changed";
  /**
   * The file's content before and after the change. Undefined if the file did not exist, is binary
   * or is too large.
   */
  readonly before: string | undefined;
  readonly after: string | undefined;
}

interface SnapshotOptions {
  /** A directory to leave out. */
  readonly excluded?: string;
  /** Whether to fail if a directory has more than {@link maxWatchedFiles} files. */
  readonly enforceLimit?: boolean;
}

/**
 * Takes a snapshot of the files in `directories`. Throws {@link OperatorError} if one of them cannot be
 * read or, with `enforceLimit`, has too many files.
 */
export function snapshotDirectories(
  directories: readonly string[],
  { enforceLimit = false, excluded }: SnapshotOptions = {},
): DirectorySnapshot {
  const files = new Map<string, FileState>();
  for (const directory of directories) {
    // List first, so that an oversized directory is rejected before any file is read.
    const paths: string[] = [];
    for (const path of walkFiles(directory, true, excluded)) {
      paths.push(path);
      if (!enforceLimit || paths.length <= maxWatchedFiles) continue;
      throw new OperatorError(
        `${directory}: too many files to watch (limit ${maxWatchedFiles}); use a smaller directory`,
      );
    }
    for (const [path, state] of readFileStates(paths)) files.set(path, state);
  }
  return files;
}

/** Returns the files that differ between two snapshots, sorted by path. */
export function diffDirectorySnapshots(
  before: DirectorySnapshot,
  after: DirectorySnapshot,
): readonly ChangedFile[] {
  const paths = [...new Set([...before.keys(), ...after.keys()])].sort();
  return paths.flatMap((path) => diffFile(path, before.get(path), after.get(path)) ?? []);
}

/**
 * Whether a directory is watched along with its parent. Those in `/`, which is the default working
 * directory of a container, hold the whole system.
 */
export function isWatchedSubdirectory(path: string): boolean {
  if (dirname(path) === "/" || unwatchedDirectoryNames.has(basename(path))) return false;
  return !kernelFileSystems.has(trySyscall(() => statfsSync(path).type));
}

/**
 * Reads a regular file of at most `maxBytes`, and returns undefined for anything else. Reads no more
 * than the reported size, which is 0 for the files in /proc.
 */
export function readSmallFile(path: string, maxBytes: number): Buffer | undefined {
  const stats = trySyscall(() => statSync(path));
  if (!stats?.isFile() || stats.size > maxBytes) return undefined;
  const content = readFileHead(path, stats.size);
  return content.length === stats.size ? content : undefined;
}

function* walkFiles(directory: string, isRoot: boolean, excluded?: string): Generator<string> {
  try {
    for (const entry of readdirSync(directory, { withFileTypes: true })) {
      const path = join(directory, entry.name);
      if (path === excluded) continue;
      if (entry.isDirectory() && isWatchedSubdirectory(path))
        yield* walkFiles(path, false, excluded);
      if (entry.isFile()) yield path;
    }
  } catch (cause) {
    // A subdirectory may be removed concurrently or be inaccessible. Only the root must be
    // readable.
    if (!isRoot) return;
    throw new OperatorError(`${directory}: cannot read directory (${getErrnoCode(cause) ?? ""})`, {
      cause,
    });
  }
}

/**
 * Reads the smallest files first, so that configuration files fit into {@link maxSnapshotBytes}.
 * Omits files that have been removed since they were listed.
 */
function* readFileStates(paths: readonly string[]): Generator<[string, FileState]> {
  const files = paths.flatMap((path) => trySyscall(() => ({ path, stats: lstatSync(path) })) ?? []);
  let remainingBytes = maxSnapshotBytes;
  for (const { path, stats } of files.sort((a, b) => a.stats.size - b.stats.size)) {
    const content = readSmallFile(path, Math.min(remainingBytes, maxComparedFileBytes));
    remainingBytes -= content?.length ?? 0;
    yield [path, { mode: stats.mode, mtimeMs: stats.mtimeMs, size: stats.size, content }];
  }
}

function diffFile(path: string, before?: FileState, after?: FileState): ChangedFile | undefined {
  const contents = { before: decodeContent(before), after: decodeContent(after) };
  if (before === undefined) return { path, change: "created", ...contents };
  if (after === undefined) return { path, change: "removed", ...contents };
  const isSame =
    before.content !== undefined && after.content !== undefined
      ? before.content.equals(after.content)
      : before.size === after.size && before.mtimeMs === after.mtimeMs;
  if (!isSame) return { path, change: "changed", ...contents };
  return before.mode === after.mode ? undefined : { path, change: "mode changed", ...contents };
}

/** Returns undefined if the content is missing or is not valid UTF-8. */
function decodeContent(file: FileState | undefined): string | undefined {
  return file?.content && isUtf8(file.content) ? new TextDecoder().decode(file.content) : undefined;
}
