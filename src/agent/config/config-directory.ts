import { readdirSync, realpathSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import type { WarningCallback } from "../../base/json/ignored-json.ts";
import { formatTruncatedList } from "../../base/text/format-text.ts";
import { getPathKind, trySyscall } from "../../system/paths.ts";
import { wrapSystemError } from "../../system/system-errors.ts";
import { getWorkingDirectory } from "../../system/working-directory.ts";
import type { PartialSettings, Settings } from "./settings.ts";

/** Matches the names of files that probably hold settings but are not loaded. */
const otherFormatPattern = /\.(ya?ml|toml|hcl|ini|jso?n|json[5c]|json\.txt)$/i;

/**
 * Matches the names of files that are expected in a configuration directory but contain no
 * settings.
 */
const auxiliaryFilePattern = /\.(env|sh|md)$/;

const maxListedFiles = 5;

/**
 * Returns the `*.json` files of a configuration directory in byte order, without recursion, or
 * undefined if `path` is not a directory. Warns about entries that were probably meant to be
 * loaded. Throws `OperatorError`.
 */
export function listConfigDirectory(path: string, warn?: WarningCallback): string[] | undefined {
  if (!isDirectory(path)) return undefined;
  const names = wrapReadError(path, () => readdirSync(path)).sort((a, b) =>
    Buffer.compare(Buffer.from(a), Buffer.from(b)),
  );
  const loaded = names.filter((name) => name.endsWith(".json") && !isDirectory(join(path, name)));
  const skipped = names.filter((name) => isProbablyConfig(path, name, loaded.length === 0));
  if (skipped.length > 0) {
    const problem = loaded.length === 0 ? "no file is loaded" : "some files are not loaded";
    warn?.(
      `Warning: ${path}: ${problem} from this directory (ignored: ${formatTruncatedList(skipped, maxListedFiles)}). ` +
        "Configuration files must be in JSON format, have names that end in .json, and not be in a subdirectory.",
    );
  }
  return loaded.map((name) => join(path, name));
}

/**
 * Whether a file in a configuration directory has another purpose according to `settings`, such as
 * the `-lb` file or the keyring. `values` are the agent settings that the file contains.
 */
export function hasOtherPurpose(
  path: string,
  values: PartialSettings,
  settings: Settings,
): boolean {
  const isFile = (other: string): boolean => other !== "" && toRealPath(other) === toRealPath(path);
  const { handlerJournal, keyringFile, lbFile, snapshotPath, tagsFile } = settings;
  // A tag can have the name of a setting, such as `role`.
  if (isFile(tagsFile)) return values.tagsFile === undefined;
  // A file with agent settings is never skipped, because that would silently drop them.
  const hasSettings = Object.keys(values).some((field) => field !== "loadBalancer");
  return !hasSettings && [handlerJournal, keyringFile, lbFile, snapshotPath].some(isFile);
}

/** Converts a failure to read a configuration file or directory into Serf's error message. */
export function wrapReadError<T>(path: string, read: () => T): T {
  return wrapSystemError(`Error reading '${path}': open ${path}`, read);
}

function isProbablyConfig(directory: string, name: string, isNothingLoaded: boolean): boolean {
  if (name.startsWith(".") || name.endsWith(".json")) return false;
  if (otherFormatPattern.test(name)) return true;
  if (!isNothingLoaded || auxiliaryFilePattern.test(name)) return false;
  return name.endsWith(".d") || getPathKind(join(directory, name)) === "file";
}

function isDirectory(path: string): boolean {
  return wrapReadError(path, () => statSync(path).isDirectory());
}

function toRealPath(path: string): string {
  return trySyscall(() => realpathSync(path)) ?? resolve(getWorkingDirectory(), path);
}
