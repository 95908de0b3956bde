import { readFileSync } from "node:fs";

/**
 * The version of the running program. It is read at startup, because an upgrade may replace the
 * files later.
 */
export const packageVersion: string = readVersion();

function readVersion(): string {
  try {
    // This relative path holds for the sources and for both the bundled and unbundled builds.
    const file = new URL("../../../package.json", import.meta.url);
    return (JSON.parse(readFileSync(file, "utf8")) as { version: string }).version;
  } catch {
    // package.json is missing when gossipd is bundled into another program.
    return "unknown";
  }
}
