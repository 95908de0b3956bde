import { quoteValue } from "../input/input-mistakes.js";
import { findJsonLayout, formatLineAndColumn } from "./json-value.js";
import { type JsonFile, type WarningCallback, warnAboutTrailingData } from "./trailing-data.js";

/** Maximum number of duplicate keys that are reported for one document. */
const maxReportedDuplicates = 20;

/**
 * Warns about the parts of a JSON document that parsing discards: all but the last value of a
 * repeated key, and trailing data. Neither is an error, because Serf starts with such a file.
 */
export function warnAboutIgnoredJson(file: JsonFile, warn?: WarningCallback): void {
  warnAboutDuplicateKeys(file, warn);
  warnAboutTrailingData(file, warn);
}

/** Warns about repeated keys in the first JSON value. Does nothing if that value is invalid. */
export function warnAboutDuplicateKeys({ path, text }: JsonFile, warn?: WarningCallback): void {
  if (warn === undefined) return;
  const duplicates = findJsonLayout(text)?.duplicates.slice(0, maxReportedDuplicates) ?? [];
  for (const { key, previous, index } of duplicates) {
    warn(
      `Warning: ${path}: duplicate key ${quoteValue(key)} at ${formatLineAndColumn(text, index)}. ` +
        `The value at ${formatLineAndColumn(text, previous)} is ignored: merge the two values, or delete one.`,
    );
  }
}
