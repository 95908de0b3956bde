import { accessSync, constants, statSync } from "node:fs";
import { join } from "node:path";
import { systemCode } from "../base/system-texts.js";

/** What a path leads to. */
export type PathKind = "missing" | "folder" | "file" | "other";

/** What a blocking call of the system gives; undefined if the system refuses it, for whatever reason. */
export function unlessRefused<T>(call: () => T): T | undefined {
  try {
    return call();
  } catch (thrown) {
    if (systemCode(thrown) === undefined) throw thrown;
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
  // Root may do everything, except run a file that has no execute bit.
  return (statSync(path).mode & 0o111) !== 0;
}

/** What a shell searches when it has no PATH. */
export const defaultPath = "/usr/bin:/bin";

/** Where a shell looks for `program`, in order. */
export function placesOf(program: string, path = defaultPath): string[] {
  return program.includes("/") ? [program] : path.split(":").map((folder) => join(folder, program));
}

/** The file that a shell runs for `program`; undefined: none. */
export function findInPath(program: string, path?: string): string | undefined {
  return placesOf(program, path).find(isExecutable);
}
