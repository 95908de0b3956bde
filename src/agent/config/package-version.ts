import { readFileSync } from "node:fs";
import { join } from "node:path";
import { findPackageRoot } from "../../system/package-root.ts";

/** Only the library's build defines this, because applications may bundle it. */
declare const INLINED_VERSION: string | undefined;

/**
 * The version of the running program. It is read at startup, because an upgrade may replace the
 * files later.
 */
export const packageVersion: string =
  typeof INLINED_VERSION === "string" ? INLINED_VERSION : readVersion();

function readVersion(): string {
  try {
    const file = join(findPackageRoot(), "package.json");
    return (JSON.parse(readFileSync(file, "utf8")) as { version: string }).version;
  } catch {
    return "unknown";
  }
}
