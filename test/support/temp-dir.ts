import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { onTestFinished } from "vitest";
import { createTempDir, removeTempDir } from "./harness/temp-dir.ts";

/** Creates a temporary directory with the given files. It is removed when the test finishes. */
export function tempDir(files: Readonly<Record<string, string>> = {}): string {
  const directory = createTempDir();
  onTestFinished(() => removeTempDir(directory));
  for (const [name, text] of Object.entries(files)) {
    const path = join(directory, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text);
  }
  return directory;
}
