import { execFileSync } from "node:child_process";
import { closeSync, constants, openSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { trySyscall } from "../../../src/system/paths.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { tempDir } from "../../support/temp-dir.ts";

/** An empty file for a proxy's config to include. It can hold up a reload for as long as a test needs. */
export class LoadGate {
  readonly path = join(tempDir(), "gate");

  constructor() {
    writeFileSync(this.path, "");
  }

  /** Turns the file into a FIFO, so that the next program to open it blocks. Returns the undo. */
  close(): () => Promise<void> {
    const fifo = `${this.path}.fifo`;
    execFileSync("mkfifo", [fifo]);
    execFileSync("ln", ["-f", fifo, this.path]);
    const release = (): boolean => {
      const fd = trySyscall(() => openSync(fifo, constants.O_WRONLY | constants.O_NONBLOCK));
      if (fd === undefined) return false;
      writeFileSync(`${this.path}.new`, "");
      renameSync(`${this.path}.new`, this.path);
      closeSync(fd);
      return true;
    };
    onTestFinished(() => void release());
    return async () => void (await eventually("the proxy opens the file", release));
  }
}
