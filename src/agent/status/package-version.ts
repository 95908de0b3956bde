import { readFileSync } from "node:fs";

/** The version of this program: of what runs, though an upgrade may have replaced its files since. */
export const packageVersion: string = readVersion();

function readVersion(): string {
  try {
    // As deep as this in the sources and in what is built of them, bundled or not.
    const file = new URL("../../../package.json", import.meta.url);
    return (JSON.parse(readFileSync(file, "utf8")) as { version: string }).version;
  } catch {
    // In a program that was made one file with gossipd.
    return "unknown";
  }
}
