import {
  copyFileSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readlinkSync,
  rmSync,
  type Stats,
  symlinkSync,
  utimesSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { isExecutable, trySyscall } from "../../system/paths.ts";
import {
  isWatchedSubdirectory,
  maxComparedFileBytes,
  maxWatchedFiles,
} from "./directory-snapshot.ts";

/**
 * Copies the directory `source` into `root` and returns the path of the copy. The copy is private,
 * so a script that runs in it can write to relative paths without affecting the real files.
 *
 * Relative paths that work in `source` should also work in the copy. Entries that are not copied
 * (large or unreadable files, sockets, `node_modules`, and everything reached through `..`) are
 * therefore symbolic links to the originals. `excluded` is the scratch directory, which may lie
 * inside `source`.
 */
export function createPrivateDirectoryCopy(source: string, root: string, excluded: string): string {
  const copy = join(root, source);
  mkdirSync(copy, { recursive: true });
  if (existsSync(source)) copyEntries(source, copy, excluded);
  for (let path = source; path !== dirname(path); path = dirname(path)) {
    linkSiblings(path, root);
  }
  return copy;
}

function copyEntries(source: string, copy: string, excluded: string): void {
  for (const name of readdirSync(source)) {
    const [from, to] = [join(source, name), join(copy, name)];
    if (from === excluded) continue;
    if (trySyscall(() => copyEntry(from, to, excluded)) === true) continue;
    rmSync(to, { recursive: true, force: true });
    symlinkSync(from, to);
  }
}

/**
 * Copies one directory entry. Returns false if it cannot be copied, in which case the caller
 * creates a symbolic link to it.
 */
function copyEntry(from: string, to: string, excluded: string): boolean {
  const stats = lstatSync(from, { throwIfNoEntry: false });
  // Another program may have removed the entry since it was listed.
  if (stats === undefined) return true;
  if (stats.isSymbolicLink()) {
    symlinkSync(readlinkSync(from), to);
    return true;
  }
  if (stats.isDirectory() && isWatchedSubdirectory(from)) {
    mkdirSync(to);
    copyEntries(from, to, excluded);
    return true;
  }
  return stats.isFile() && stats.size <= maxComparedFileBytes && copyFile(from, to, stats);
}

/**
 * Copies a file with its timestamps. Returns false if the original is executable but the copy is
 * not, as on a `noexec` mount.
 */
function copyFile(from: string, to: string, { atime, mtime }: Stats): boolean {
  copyFileSync(from, to);
  utimesSync(to, atime, mtime);
  return isExecutable(to) || !isExecutable(from);
}

function linkSiblings(path: string, root: string): void {
  const parent = dirname(path);
  const names = trySyscall(() => readdirSync(parent)) ?? [];
  for (const name of names.slice(0, maxWatchedFiles)) {
    const sibling = join(parent, name);
    if (sibling !== path) trySyscall(() => symlinkSync(sibling, join(root, sibling)));
  }
}
