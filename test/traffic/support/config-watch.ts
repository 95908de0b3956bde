import { spawnSync } from "node:child_process";
import { type FSWatcher, readFileSync, watch, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";

/** Returns the command that validates a copy of an HAProxy config. */
function haproxyCheck(copy: string): readonly [string, ...string[]] {
  return ["haproxy", "-c", "-f", copy];
}

/**
 * Records every version of a config file, so that each can be validated with the proxy's binary
 * afterwards.
 */
export class ConfigWatch {
  readonly #file: string;
  readonly #check: typeof haproxyCheck;
  readonly #watcher: FSWatcher;
  readonly #seen = new Set<string>();
  /** Validation failures, and read errors for moments when the file was missing. */
  readonly faults: string[] = [];

  /** `validateCommand` returns the command that validates a copy of the file. */
  constructor(file: string, check = haproxyCheck) {
    this.#file = file;
    this.#check = check;
    this.#look();
    const name = basename(file);
    this.#watcher = watch(dirname(file), (_, changed) => {
      if (changed === name) this.#look();
    });
  }

  /** Number of distinct versions seen so far. */
  get count(): number {
    return this.#seen.size;
  }

  /** Contents of every version seen so far. */
  get texts(): readonly string[] {
    return [...this.#seen];
  }

  /**
   * Stops watching and validates every recorded version. Validation is deferred so that it cannot
   * make the watcher miss a version.
   */
  end(): void {
    this.#watcher.close();
    const copy = join(dirname(this.#file), "watched.cfg");
    for (const text of this.#seen) {
      writeFileSync(copy, text);
      const [program, ...args] = this.#check(copy);
      const { status, stderr, error } = spawnSync(program, args, {
        encoding: "utf8",
        env: { ...process.env, PATH: `${process.env.PATH}:/usr/sbin:/sbin` },
      });
      if (error !== undefined) throw error;
      if (status !== 0) this.faults.push(`${stderr}\n${text}`);
    }
  }

  #look(): void {
    try {
      this.#seen.add(readFileSync(this.#file, "utf8"));
    } catch (error) {
      // The file is replaced by an atomic rename, so it must always exist.
      this.faults.push(`no file: ${(error as Error).message}`);
    }
  }
}
