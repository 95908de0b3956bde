import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { unlessRefused } from "../../system/paths.js";
import type { ChangedFile, FolderState } from "./folder-state.js";

/** A file in a watched directory that changed during the hostile run. */
export interface SharedChange {
  readonly path: string;
  readonly reason: string;
  /** A copy of the file from before the run, if the file now contains test data; otherwise null. */
  readonly backup: string | null;
}

/**
 * Describes the changes to the watched directories, and saves the previous content of each file that now
 * contains the run's `marker` so that the operator can restore it.
 *
 * Nothing is reverted. Comparing two snapshots does not show who wrote a file, and neither does the marker:
 * another program may have logged it, or may be writing to the same file.
 */
export function describeSharedChanges(
  changes: readonly ChangedFile[],
  before: FolderState,
  marker: string,
): readonly SharedChange[] {
  let backupDirectory: string | undefined;
  return changes.map(({ after = "", change, path }, index) => {
    if (!after.includes(marker) && !path.includes(marker)) {
      return { path, reason: `${change} by the script or by another program`, backup: null };
    }
    const backup = unlessRefused(() => {
      const content = before.get(path)?.content;
      if (content === undefined) return undefined;
      backupDirectory ??= mkdtempSync(join(tmpdir(), "gossipd-backup-"));
      const file = join(backupDirectory, `${index}-${basename(path)}`);
      writeFileSync(file, content);
      return file;
    });
    return { path, reason: `${change}, and contains hostile test data`, backup: backup ?? null };
  });
}
