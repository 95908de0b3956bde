import { lstatSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { unlessRefused } from "../../system/paths.js";
import type { ChangedFile, FolderState } from "./folder-state.js";

/** A file in a watched directory that changed during the hostile run and was not reverted. */
export interface SharedChange {
  readonly path: string;
  readonly reason: string;
  /** True if the file's name or content contains the run's marker. */
  readonly hasTestData: boolean;
  /** A copy of the file from before the run; null if the file is new, too large or unreadable. */
  readonly backup: string | null;
}

export interface SharedChanges {
  /** The files from which the test data was removed. */
  readonly cleaned: readonly string[];
  readonly left: readonly SharedChange[];
}

/**
 * Removes the hostile run's test data from the watched directories where that undoes nothing else, and
 * describes every other change with a backup of the file's previous content.
 *
 * Comparing two snapshots does not show who wrote a file. The only evidence is `marker`, a random string
 * that no program but the script was given.
 */
export function cleanUpSharedChanges(
  changes: readonly ChangedFile[],
  before: FolderState,
  marker: string,
): SharedChanges {
  const cleaned: string[] = [];
  const left: SharedChange[] = [];
  let backupDirectory: string | undefined;
  for (const file of changes) {
    const { after = "", change, path } = file;
    const content = before.get(path)?.content;
    if (isOnlyTestData(file, marker) && unlessRefused(() => revert(file, content)) === true) {
      cleaned.push(path);
      continue;
    }
    const backup = unlessRefused(() => {
      if (content === undefined) return undefined;
      backupDirectory ??= mkdtempSync(join(tmpdir(), "gossipd-backup-"));
      const copy = join(backupDirectory, `${left.length}-${basename(path)}`);
      writeFileSync(copy, content);
      return copy;
    });
    const hasTestData = after.includes(marker) || path.includes(marker);
    const reason = hasTestData
      ? `${change}, and contains hostile test data`
      : `${change} by the script or by another program`;
    left.push({ path, reason, hasTestData, backup: backup ?? null });
  }
  return { cleaned, left };
}

/** Returns true if the change is a new file named after test data, or only adds lines of test data. */
function isOnlyTestData({ after, before, change, path }: ChangedFile, marker: string): boolean {
  if (after === undefined) return false;
  if (change === "created" && path.includes(marker)) return true;
  const otherLines = after.split(/(?<=\n)/).filter((line) => !line.includes(marker));
  return after.includes(marker) && otherLines.join("") === (change === "created" ? "" : before);
}

/** Returns false, and changes nothing, if the file has changed again since it was compared. */
function revert({ after, change, path }: ChangedFile, content: Uint8Array | undefined): boolean {
  if (!lstatSync(path).isFile() || readFileSync(path, "utf8") !== after) return false;
  if (change === "created") rmSync(path);
  else if (content === undefined) return false;
  else writeFileSync(path, content);
  return true;
}
