import { readFileSync, statSync } from "node:fs";
import { relative } from "node:path";
import { trySyscall } from "../../system/paths.js";
import { maxFileBytes } from "./directory-snapshot.js";

/** Files outside the watched directories that the script names and that changed while it ran. */
export interface OutsideChanges {
  /** The files for which there is evidence that the script wrote them. */
  readonly written: readonly string[];
  /** The others, which the script may only have read while another program wrote them. */
  readonly unattributed: readonly string[];
}

export interface OutsideSearch {
  /** The command line and the source of the script. */
  readonly sources: readonly string[];
  /** The arguments of the commands that the script called. */
  readonly commandArguments: readonly string[];
  readonly watched: readonly string[];
  /** When the test started, in milliseconds since 1970. */
  readonly startedAt: number;
  /** The marker of the hostile run, if there was one. */
  readonly marker: string | undefined;
}

const absolutePath = /(?<![\w.$}/])\/[\w.+@/-]+/g;

/** Captures the target of `> /path`, `>> /path` or `tee /path`. */
const outputTarget = /(?:>\|?|\btee(?:\s+-\S+)*\s)\s*["']?(\/[\w.+@/-]+)/g;

/** A change counts as the script's if the script redirects output to the file, or the file has the marker. */
export function findOutsideChanges(search: OutsideSearch): OutsideChanges {
  const { commandArguments, marker, sources, startedAt, watched } = search;
  const named = [...sources, ...commandArguments].flatMap((text) => text.match(absolutePath) ?? []);
  const changed = [...new Set(named)].filter(
    (path) => isOutside(path, watched) && isModifiedSince(path, startedAt),
  );
  const targets = new Set(
    sources.flatMap((text) => Array.from(text.matchAll(outputTarget), ([, path]) => path)),
  );
  const written = changed.filter(
    (path) => targets.has(path) || (marker !== undefined && contains(path, marker)),
  );
  return { written, unattributed: changed.filter((path) => !written.includes(path)) };
}

function isOutside(path: string, watched: readonly string[]): boolean {
  if (/^\/(proc|dev|sys)(\/|$)/.test(path)) return false;
  return watched.every((directory) => relative(directory, path).startsWith(".."));
}

function isModifiedSince(path: string, since: number): boolean {
  const stats = trySyscall(() => statSync(path));
  return stats?.isFile() === true && stats.mtimeMs >= since;
}

function contains(path: string, marker: string): boolean {
  const hasMarker = trySyscall(
    () => statSync(path).size <= maxFileBytes && readFileSync(path).includes(marker),
  );
  return hasMarker === true;
}
