// The trust rule: gossipd never runs code, or sends a signal, on the word of a less privileged user.
// Only root and this process's own user are trusted. This file applies the rule to users and paths,
// and lb/process-locator.ts applies it to processes and PID files.
import type { Stats } from "node:fs";
import { lstat, realpath, stat } from "node:fs/promises";
import { dirname, resolve } from "node:path";
import { readProcStatusBitmask } from "./processes.js";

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
  const target = await realpath(path).catch(() => undefined);
  // The links in /proc lead wherever their process wants.
  if (target === undefined || resolve(path).startsWith("/proc/")) return false;
  const leaves = [resolve(path), target];
  for (const component of new Set(leaves.flatMap(listPathComponents))) {
    const stats = await lstat(component).catch(() => undefined);
    if (stats === undefined || !(isTrustedUser(stats.uid) || owners.includes(stats.uid)))
      return false;
    // In a sticky directory such as /tmp, others can add entries but cannot replace them.
    const isStickyParent = (stats.mode & sticky) !== 0 && !leaves.includes(component);
    if (isWorldWritable(stats) && !isStickyParent) return false;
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

/** Returns an absolute path and all its parent directories. */
function listPathComponents(path: string): readonly string[] {
  const parent = dirname(path);
  return parent === path ? [path] : [path, ...listPathComponents(parent)];
}
