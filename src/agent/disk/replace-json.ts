import { tryOrUndefined } from "../../base/errors.js";
import { findTrailingData } from "../../base/json-value.js";
import { getPathKind } from "../../system/paths.js";
import { readTextFile } from "../../system/read-text.js";
import { type Permissions, replaceFile } from "../../system/replace-file.js";

/**
 * Replaces the first JSON value of a file, indented by two spaces, and keeps any trailing data.
 *
 * The agent ignores trailing data, but an operator wrote it and it may be the only copy of a key. Leaving it
 * in place also means that the next start warns about it. Throws the system's error.
 */
export function replaceJsonValue(path: string, value: unknown, permissions: Permissions): void {
  replaceFile(path, JSON.stringify(value, undefined, 2) + readTrailingData(path), permissions);
}

function readTrailingData(path: string): string {
  // Reading a named pipe would block.
  if (getPathKind(path) !== "file") return "";
  const text = tryOrUndefined(() => readTextFile(path)) ?? "";
  const trailing = findTrailingData(text);
  return trailing === undefined ? "" : text.slice(trailing.valueEnd);
}
