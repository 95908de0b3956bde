import { accessSync, constants, statSync } from "node:fs";
import { join } from "node:path";
import { errnoCode } from "../base/system-texts.js";

/** The type of file at a path. */
export type PathKind = "missing" | "folder" | "file" | "other";

/**
 * Runs a synchronous system call and returns undefined if it fails with any system error. Other
 * errors are rethrown.
 */
export function unlessRefused<T>(call: () => T): T | undefined {
  try {
    return call();
  } catch (thrown) {
    if (errnoCode(thrown) === undefined) throw thrown;
    return undefined;
  }
}

export function kindOfPath(path: string): PathKind {
  const stats = unlessRefused(() => statSync(path));
  if (stats === undefined) return "missing";
  if (stats.isDirectory()) return "folder";
  return stats.isFile() ? "file" : "other";
}

export function isAllowed(path: string, mode: number): boolean {
  try {
    accessSync(path, mode);
    return true;
  } catch {
    return false;
  }
}

export function isExecutable(path: string): boolean {
  if (kindOfPath(path) !== "file" || !isAllowed(path, constants.X_OK)) return false;
  // Root bypasses permission checks but still cannot run a file that has no execute bit.
  return (statSync(path).mode & 0o111) !== 0;
}

/** The search path that a shell uses when PATH is not set. */
export const defaultPath = "/usr/bin:/bin";

/** Returns the paths that a shell would try for `program`, in order. */
export function placesOf(program: string, path = defaultPath): string[] {
  return program.includes("/") ? [program] : path.split(":").map((folder) => join(folder, program));
}

/** Returns the file that a shell would run for `program`, or undefined if there is none. */
export function findInPath(program: string, path?: string): string | undefined {
  return placesOf(program, path).find(isExecutable);
}
