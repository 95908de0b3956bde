import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

/**
 * Creates a temporary directory that the caller must remove. For a directory that lasts as long as
 * one test, use `tempDir` in test/support/temp-dir.ts.
 */
export function createTempDir(label = "test"): string {
  return mkdtempSync(join(tmpdir(), `gossipd-${label}-`));
}

/** Removes a directory, with retries because a process that is exiting may still write to it. */
export function removeTempDir(directory: string): void {
  rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
}
