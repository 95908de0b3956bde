import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { onTestFinished } from "vitest";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { eventually } from "../../support/harness/waiting.ts";

export interface ProxyLaunch {
  /** The contents of the files, by path relative to the working directory. */
  readonly files: Readonly<Record<string, string>>;
  readonly command: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
}

/** A master process and its workers in a temporary directory, which end with the current test. */
export class ProxyProcess {
  readonly directory = createTempDir("differential");
  readonly master: ManagedProcess;

  constructor(describeLaunch: (directory: string) => ProxyLaunch) {
    const { files, command, env } = describeLaunch(this.directory);
    for (const [name, text] of Object.entries(files)) {
      const path = join(this.directory, name);
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, text);
    }
    this.master = new ManagedProcess(command.join(" "), command, {
      cwd: this.directory,
      env: { PATH: `${process.env.PATH}:/usr/sbin`, ...env },
    });
    onTestFinished(() => this.stop());
  }

  get workers(): string[] {
    return this.master.childPids;
  }

  /** Sends the reload signal and waits until only new workers are left. */
  async reload(signal: NodeJS.Signals): Promise<void> {
    const before = this.workers;
    this.master.signal(signal);
    await eventually("the workers are replaced", () => {
      const after = this.workers;
      return after.length > 0 && !after.some((pid) => before.includes(pid));
    });
  }

  async stop(): Promise<void> {
    await this.master.stop(3_000);
    removeTempDir(this.directory);
  }
}
