import { execFileSync, type SpawnSyncReturns, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { onTestFailed, onTestFinished } from "vitest";
import { findProgram } from "../support/system/programs.ts";

export const gossipd = "/usr/local/bin/gossipd";
export const home = "/usr/local/lib/gossipd";

export interface CommandOptions {
  /** The whole environment (default: only a PATH). */
  readonly env?: Readonly<Record<string, string>>;
  /** Whether to mount /proc. The command is then PID 1 of its own namespace, as in a container. */
  readonly isContainer?: boolean;
}

/** A root file system that is deleted when the current test ends. It starts without /proc or /dev. */
export class Root {
  readonly directory: string;

  /** Creates a root in `parent`, with hard links to the files in `template` if there is one. */
  constructor(parent: string, template?: string) {
    this.directory = mkdtempSync(join(parent, "root-"));
    onTestFinished(() => rmSync(this.directory, { recursive: true }));
    if (template !== undefined) execFileSync("cp", ["-al", `${template}/.`, this.directory]);
  }

  path(file: string): string {
    return join(this.directory, file);
  }

  has(file: string): boolean {
    return existsSync(this.path(file));
  }

  /** Returns the contents of a file, or an empty string if it does not exist. */
  read(file: string): string {
    return this.has(file) ? readFileSync(this.path(file), "utf8") : "";
  }

  /** Writes an executable file and creates its directory. */
  write(file: string, contents: string | Buffer): void {
    mkdirSync(dirname(this.path(file)), { recursive: true });
    writeFileSync(this.path(file), contents, { mode: 0o755 });
  }

  /** Adds /bin/sh from a static BusyBox, and the /dev/null that shell scripts expect. */
  addShell(busybox: string): void {
    this.write("/bin/sh", readFileSync(busybox));
    mkdirSync(this.path("/dev"));
    execFileSync("mknod", ["-m", "666", this.path("/dev/null"), "c", "1", "3"]);
  }

  /** Copies this machine's loader and the libraries that `program` needs. */
  addLibrariesOf(program: string): void {
    const paths = execFileSync("ldd", [program], { encoding: "utf8" }).match(/\/\S+(?= \(0x)/g);
    for (const path of paths ?? []) this.write(path, readFileSync(path));
  }

  run(command: readonly string[], options: CommandOptions = {}): SpawnSyncReturns<string> {
    const { args, env, program } = this.#wrap(command, options);
    return spawnSync(program, args, { env, encoding: "utf8", timeout: 120_000, killSignal: 9 });
  }

  /** Starts a command that is killed when the current test ends. */
  start(command: readonly string[]): { output(): string; kill(): void } {
    const { args, env, program } = this.#wrap(command, {});
    const child = spawn(program, args, { env });
    let output = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream.on("data", (chunk) => {
        output += chunk;
      });
    }
    const kill = (): void => void child.kill("SIGKILL");
    onTestFailed(() => void process.stderr.write(output));
    const exited = once(child, "exit");
    onTestFinished(async () => {
      kill();
      await exited;
    });
    return { output: () => output, kill };
  }

  #wrap(
    command: readonly string[],
    { env = { PATH: "/usr/local/bin:/bin" }, isContainer }: CommandOptions,
  ) {
    if (isContainer) mkdirSync(this.path("/proc"), { recursive: true });
    const namespaces = isContainer ? ["--pid", "--fork", "--kill-child", "--mount-proc"] : [];
    const args = [...namespaces, `--root=${this.directory}`, ...command];
    return { program: findProgram("unshare") ?? "unshare", args, env };
  }
}
