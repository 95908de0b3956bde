import fs from "node:fs/promises";
import { setImmediate } from "node:timers/promises";
import { replaceBuiltin } from "./replace-builtin.ts";

/** Node.js 26 does not list these operations among its active resources. */
const wholeFileOperations = {
  readFile: fs.readFile,
  writeFile: fs.writeFile,
  appendFile: fs.appendFile,
};

let pendingOperations = 0;

/** Call this in a test that uses the disk, so that {@link flushPendingWork} sees all of its I/O. */
export function trackFileOperations(): void {
  for (const [name, operation] of Object.entries(wholeFileOperations)) {
    replaceBuiltin(fs, name, async (...args) => {
      pendingOperations += 1;
      try {
        return await operation(...args);
      } finally {
        pendingOperations -= 1;
      }
    });
  }
}

/** Waits until pending promises and file system requests have finished. */
export async function flushPendingWork(): Promise<void> {
  do {
    await setImmediate();
  } while (pendingOperations > 0 || process.getActiveResourcesInfo().some(isFileRequest));
}

function isFileRequest(resource: string): boolean {
  return resource.startsWith("FSReq") || resource === "CloseReq";
}
