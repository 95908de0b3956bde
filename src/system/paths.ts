import { accessSync, constants, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { getErrnoCode } from "../base/system-errors.ts";

/** The type of file at a path. */
export type PathKind = "missing" | "directory" | "file" | "other";

/**
 * Runs a synchronous system call and returns undefined if it fails with any system error. Other
 * errors are rethrown.
 */
export function trySyscall<T>(call: () => T): T | undefined {
  try {
    return call();
  } catch (error) {
    if (getErrnoCode(error) === undefined) throw error;
    return undefined;
  }
}

/** Reads a small file of the operating system. Returns undefined if it is unavailable. */
export function tryReadFile(path: string): string | undefined {
  return trySyscall(() => readFileSync(path, "utf8"));
}

export function getPathKind(path: string): PathKind {
  const stats = trySyscall(() => statSync(path));
  if (stats === undefined) return "missing";
  if (stats.isDirectory()) return "directory";
  return stats.isFile() ? "file" : "other";
}

export function canAccess(path: string, mode: number): boolean {
  try {
    accessSync(path, mode);
    return true;
  } catch {
    return false;
  }
}

export function isExecutable(path: string): boolean {
  if (getPathKind(path) !== "file" || !canAccess(path, constants.X_OK)) return false;
  // Root bypasses permission checks but still cannot run a file that has no execute bit.
  return (statSync(path).mode & 0o111) !== 0;
}

/** The search path that a shell uses when PATH is not set. */
export const defaultSearchPath = "/usr/bin:/bin";

/** Returns the paths that a shell would try for `program`, in order. */
export function listExecutableCandidates(program: string, path = defaultSearchPath): string[] {
  return program.includes("/")
    ? [program]
    : path.split(":").map((directory) => join(directory, program));
}

/** Returns the file that a shell would run for `program`, or undefined if there is none. */
export function findInPath(program: string, path?: string): string | undefined {
  return listExecutableCandidates(program, path).find(isExecutable);
}
