import { findJsonLayout, formatLineAndColumn } from "./json-value.js";

/** Receives one warning for the operator. */
export type WarningCallback = (warning: string) => void;

export interface JsonFile {
  readonly path: string;
  readonly text: string;
  /**
   * The lower-case keys that may be quoted in a warning about trailing data. Any other text could
   * be a secret.
   */
  readonly knownKeys?: ReadonlySet<string>;
}

/**
 * Calls `warn` if a JSON file has data after its first value, which `parseFirstJsonValue` ignores.
 *
 * This is not an error because Serf starts with such a file. The ignored data may hold secrets, so
 * the warning quotes nothing from it except known keys.
 */
export function warnAboutTrailingData(
  { knownKeys, path, text }: JsonFile,
  warn?: WarningCallback,
): void {
  const valueEnd = findJsonLayout(text)?.valueEnd ?? text.length;
  const start = text.length - text.slice(valueEnd).trimStart().length;
  if (start === text.length) return;
  const names = Array.from(text.slice(start).matchAll(/"(\w+)"\s*:/g), ([, key = ""]) => key);
  const keys = new Set(names.map((key) => key.toLowerCase()).filter((key) => knownKeys?.has(key)));
  const including = keys.size === 0 ? "" : `, including "${[...keys].join('", "')}"`;
  warn?.(
    `Warning: ${path}: trailing data is ignored from ${formatLineAndColumn(text, start)} to the end of the file${including}. ` +
      `The JSON value ends at ${formatLineAndColumn(text, valueEnd - 1)}: ` +
      "check for an extra closing bracket, move the data into the value, or delete it.",
  );
}
