import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { trySyscall } from "../../system/paths.ts";
import type { ChangedFile, DirectorySnapshot } from "./directory-snapshot.ts";

/** A file in a watched directory that changed during the shell injection test. */
export interface WatchedFileChange {
  readonly path: string;
  readonly reason: string;
  /** True if the file's name or content contains the run's marker. */
  readonly hasTestData: boolean;
  /** A copy of the file from before the run; null if the file is new, too large or unreadable. */
  readonly backup: string | null;
}

/**
 * Describes the changes to the watched directories, and backs up the previous content of each file
 * so that the operator can restore it.
 *
 * Nothing is reverted, because another program may have made the change. Even a file that contains
 * the run's `marker` may have been written by a program that the script called, together with data
 * of its own.
 */
export function backUpChangedFiles(
  changes: readonly ChangedFile[],
  before: DirectorySnapshot,
  marker: string,
): readonly WatchedFileChange[] {
  let backupDirectory: string | undefined;
  return changes.map(({ after = "", change, path }, index) => {
    const backup = trySyscall(() => {
      const content = before.get(path)?.content;
      if (content === undefined) return undefined;
      backupDirectory ??= mkdtempSync(join(tmpdir(), "gossipd-backup-"));
      const file = join(backupDirectory, `${index}-${basename(path)}`);
      writeFileSync(file, content);
      return file;
    });
    const hasTestData = after.includes(marker) || path.includes(marker);
    const reason = hasTestData
      ? `${change}, and contains hostile test data`
      : `${change} by the script or by another program`;
    return { path, reason, hasTestData, backup: backup ?? null };
  });
}
