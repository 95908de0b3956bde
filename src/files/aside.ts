import { OperatorError } from "../base/errors.js";

/** Maximum number of quarantined copies of one file. */
const maxKept = 16;

/**
 * Returns the first unused path of the form `PATH.unreadable-N`, under which a corrupt file can be
 * preserved. Throws {@link OperatorError} if there are too many such files already.
 */
export function asideName(path: string, isFree: (name: string) => boolean): string {
  for (let number = 1; number <= maxKept; number += 1) {
    const name = `${path}.unreadable-${number}`;
    if (isFree(name)) return name;
  }
  throw new OperatorError(`there are ${maxKept} files ${path}.unreadable-* already`);
}
