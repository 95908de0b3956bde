import { OperatorError } from "../../base/errors.ts";

/** Maximum number of quarantined copies of one file. */
const maxQuarantinedFiles = 16;

/**
 * Returns the first unused path of the form `PATH.unreadable-N`, under which a corrupt file can be
 * preserved. Throws {@link OperatorError} if there are too many such files already.
 */
export function findCorruptFileBackupPath(path: string, isFree: (name: string) => boolean): string {
  for (let suffix = 1; suffix <= maxQuarantinedFiles; suffix += 1) {
    const name = `${path}.unreadable-${suffix}`;
    if (isFree(name)) return name;
  }
  throw new OperatorError(
    `too many backup files (${maxQuarantinedFiles}) match ${path}.unreadable-*; delete the ones that are no longer needed`,
  );
}
