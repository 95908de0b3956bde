import { spawnSync } from "node:child_process";
import { type FSWatcher, readFileSync, watch, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";

/** Returns the command that validates a copy of an HAProxy config. */
function haproxyValidateCommand(copy: string): readonly [string, ...string[]] {
  return ["haproxy", "-c", "-f", copy];
}

/**
 * Records every version of a config file, so that each can be validated with the proxy's binary
 * afterwards.
 */
export class ConfigWatcher {
  readonly #file: string;
  readonly #validateCommand: typeof haproxyValidateCommand;
  readonly #watcher: FSWatcher;
  readonly #versions = new Set<string>();
  /** Validation failures, and read errors for moments when the file was missing. */
  readonly errors: string[] = [];

  /** `validateCommand` returns the command that validates a copy of the file. */
  constructor(file: string, validateCommand = haproxyValidateCommand) {
    this.#file = file;
    this.#validateCommand = validateCommand;
    this.#capture();
    const name = basename(file);
    this.#watcher = watch(dirname(file), (_, changed) => {
      if (changed === name) this.#capture();
    });
  }

  /** Number of distinct versions seen so far. */
  get count(): number {
    return this.#versions.size;
  }

  /** Contents of every version seen so far. */
  get versions(): readonly string[] {
    return [...this.#versions];
  }

  /**
   * Stops watching and validates every recorded version. Validation is deferred so that it cannot
   * make the watcher miss a version.
   */
  stopAndValidate(): void {
    this.#watcher.close();
    const copy = join(dirname(this.#file), "watched.cfg");
    for (const text of this.#versions) {
      writeFileSync(copy, text);
      const [program, ...args] = this.#validateCommand(copy);
      const { status, stderr, error } = spawnSync(program, args, {
        encoding: "utf8",
        env: { ...process.env, PATH: `${process.env.PATH}:/usr/sbin:/sbin` },
      });
      if (error !== undefined) throw error;
      if (status !== 0) this.errors.push(`${stderr}\n${text}`);
    }
  }

  #capture(): void {
    try {
      this.#versions.add(readFileSync(this.#file, "utf8"));
    } catch (error) {
      // The file is replaced by an atomic rename, so it must always exist.
      this.errors.push(`no file: ${(error as Error).message}`);
    }
  }
}
