import { statSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { trySyscall } from "../../system/paths.ts";
import {
  isWatchedSubdirectory,
  maxComparedFileBytes,
  readSmallFile,
} from "./directory-snapshot.ts";

/**
 * Files outside the watched directories that the script refers to and that changed while it ran.
 */
export interface UnwatchedFileChanges {
  /** Changed files that the script is known to have written. */
  readonly written: readonly string[];
  /**
   * Changed files with an unknown writer. The script may only have read them while another program
   * wrote them.
   */
  readonly unattributed: readonly string[];
}

export interface UnwatchedFileSearchOptions {
  /** The command line and the source of the script. */
  readonly sources: readonly string[];
  /** The arguments of the commands that the script called. */
  readonly commandArguments: readonly string[];
  readonly watched: readonly string[];
  /** Unix time in milliseconds at which the test started. */
  readonly startedAt: number;
  /**
   * The random string in the test data of the hostile run, or undefined if that run was skipped.
   */
  readonly marker: string | undefined;
}

const absolutePath = /(?<![\w.$}/])\/[\w.+@/-]+/g;

/** Captures the target of `> /path`, `>> /path` or `tee /path`. */
const outputTarget = /(?:>\|?|\btee(?:\s+-\S+)*\s)\s*["']?(\/[\w.+@/-]+)/g;

/**
 * Finds files outside the watched directories that the script refers to and that changed during the
 * test. A change is attributed to the script if it redirects output to the file, or if the file
 * contains the marker of the shell injection test.
 */
export function findUnwatchedFileChanges(search: UnwatchedFileSearchOptions): UnwatchedFileChanges {
  const { commandArguments, marker, sources, startedAt, watched } = search;
  const named = [...sources, ...commandArguments].flatMap((text) => text.match(absolutePath) ?? []);
  const changed = [...new Set(named)].filter(
    (path) => isOutside(path, watched) && isModifiedSince(path, startedAt),
  );
  const targets = new Set(
    sources.flatMap((text) => Array.from(text.matchAll(outputTarget), ([, path]) => path)),
  );
  const written = changed.filter(
    (path) => targets.has(path) || (marker !== undefined && fileContains(path, marker)),
  );
  return { written, unattributed: changed.filter((path) => !written.includes(path)) };
}

function isOutside(path: string, watched: readonly string[]): boolean {
  if (/^\/(proc|dev|sys)(\/|$)/.test(path)) return false;
  let directory = dirname(resolve(path));
  while (!watched.includes(directory) && isWatchedSubdirectory(directory))
    directory = dirname(directory);
  return !watched.includes(directory);
}

function isModifiedSince(path: string, since: number): boolean {
  const stats = trySyscall(() => statSync(path));
  return stats?.isFile() === true && stats.mtimeMs >= since;
}

function fileContains(path: string, marker: string): boolean {
  return readSmallFile(path, maxComparedFileBytes)?.includes(marker) === true;
}
