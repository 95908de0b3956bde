// The trust rule: gossipd never runs code, or sends a signal, on the word of a less privileged user.
// Only root and this process's own user are trusted. This file applies the rule to users and paths,
// and proxies/shared/process-locator.ts applies it to processes and PID files.
import type { Stats } from "node:fs";
import { lstat, readlink, stat } from "node:fs/promises";
import { dirname, isAbsolute, join, resolve } from "node:path";
import { getWorkingDirectory } from "../working-directory.ts";
import { readProcStatusBitmask } from "./processes.ts";

/** The identity with which a program runs. */
export interface Credentials {
  readonly uid: number;
  readonly gid: number;
  /** Supplementary groups. */
  readonly groups: readonly number[];
}

/** CAP_CHOWN, CAP_SETGID and CAP_SETUID (see capabilities(7)). */
const switchUserCapabilities = (1n << 0n) | (1n << 6n) | (1n << 7n);

/** The group `nogroup`, which grants nothing. */
const overflowGid = 65_534;

const worldWritable = 0o002;
const sticky = 0o1000;

/** The number of symlinks after which Linux gives up on a path (see path_resolution(7)). */
const maxSymlinks = 40;

export function isTrustedUser(uid: number): boolean {
  return uid === 0 || uid === process.geteuid?.();
}

/** Whether this process can give files to another user and run programs as that user. */
export function canSwitchUser(): boolean {
  const capabilities = readProcStatusBitmask(process.pid, "CapEff") ?? 0n;
  return (capabilities & switchUserCapabilities) === switchUserCapabilities;
}

/**
 * Whether `path` exists and only trusted users and `owners` can change what it refers to. Write
 * access for a group is accepted, because only the owner can have granted it.
 */
export async function isProtectedPath(
  path: string,
  owners: readonly number[] = [],
): Promise<boolean> {
  const absolute = isAbsolute(path) ? path : `${getWorkingDirectory()}/${path}`;
  // With `link/..`, the path and its normalized form are different files. A caller may use either.
  const forms = new Set([absolute, resolve(absolute)]);
  for (const form of forms) if (!(await hasProtectedComponents(form, owners))) return false;
  return true;
}

/**
 * Checks each component of an absolute path in the order in which the kernel resolves them.
 * realpath(3) would hide the symlinks on the way.
 */
async function hasProtectedComponents(path: string, owners: readonly number[]): Promise<boolean> {
  const pending = path.split("/");
  let directory = "/";
  let symlinks = 0;
  for (let name = pending.shift(); name !== undefined; name = pending.shift()) {
    // `directory` contains no symlinks, so `..` can be applied to it lexically.
    const current = join(directory, name);
    // The links in /proc lead wherever their process wants.
    if (current === "/proc") return false;
    const stats = await lstat(current).catch(() => undefined);
    if (stats === undefined || !(isTrustedUser(stats.uid) || owners.includes(stats.uid)))
      return false;
    if (stats.isSymbolicLink()) {
      const target = await readlink(current).catch(() => undefined);
      if (target === undefined || ++symlinks > maxSymlinks) return false;
      pending.unshift(...target.split("/"));
      if (isAbsolute(target)) directory = "/";
      continue;
    }
    const isParent = pending.length > 0;
    if (isParent && !stats.isDirectory()) return false;
    // In a sticky directory such as /tmp, others can add entries but cannot replace them.
    if (isWorldWritable(stats) && !(isParent && (stats.mode & sticky) !== 0)) return false;
    directory = current;
  }
  return true;
}

export function isWorldWritable(stats: Stats): boolean {
  return !stats.isSymbolicLink() && (stats.mode & worldWritable) !== 0;
}

/**
 * Returns the user as whom a program must read `files`, because that untrusted user owns one of
 * them or its directory. Returns undefined if there is none, or if this process cannot switch users.
 */
export async function findUntrustedOwner(
  files: readonly string[],
): Promise<Credentials | undefined> {
  if (!canSwitchUser()) return undefined;
  for (const path of files.flatMap((file) => [file, dirname(file)])) {
    const stats = await stat(path).catch(() => undefined);
    if (stats !== undefined && !isTrustedUser(stats.uid))
      return { uid: stats.uid, gid: stats.gid === 0 ? overflowGid : stats.gid, groups: [] };
  }
  return undefined;
}
