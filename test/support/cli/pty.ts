import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { gossipdBin } from "../harness/agent-process.ts";
import { createTempDir, removeTempDir } from "../harness/temp-dir.ts";
import { eventually } from "../harness/waiting.ts";
import { missingPrograms, missingVersion } from "../system/programs.ts";

/** Whether a program that {@link Pty} runs is missing. The BSD version of script(1) has other options. */
export function missingPty(): boolean {
  return missingVersion("script", "util-linux", "2.26") || missingPrograms("stty", "ps").length > 0;
}

/**
 * Runs the CLI in a pseudo-terminal created by script(1). The process is killed when the test
 * finishes.
 */
export class Pty {
  /** Everything written to the terminal so far. */
  output = "";
  readonly #child: ChildProcess;
  readonly #directory: string;
  readonly #exited: Promise<unknown>;

  /**
   * Runs gossipd with `args`, in a wrapper script that records the terminal settings before and
   * after.
   */
  static async start(
    args: readonly string[],
    env: Readonly<Record<string, string>>,
    size: { readonly columns: number; readonly rows: number },
  ): Promise<Pty> {
    const pty = new Pty(args, env, size);
    await eventually("the terminal to open", () => pty.#readRecord("tty").includes("/dev/pts/"));
    return pty;
  }

  private constructor(
    args: readonly string[],
    env: Readonly<Record<string, string>>,
    { columns, rows }: { readonly columns: number; readonly rows: number },
  ) {
    this.#directory = createTempDir();
    const scriptPath = join(this.#directory, "run");
    writeFileSync(
      scriptPath,
      `stty columns ${columns} rows ${rows}
cd "${this.#directory}"
stty -g > before
tty > tty
"${process.execPath}" "${gossipdBin}" ${args.map((arg) => `'${arg.replaceAll("'", "'\\''")}'`).join(" ")}
echo $? > code
stty -g > after
`,
    );
    const { NO_COLOR: _, ...inherited } = process.env;
    this.#child = spawn("script", ["-qfc", `sh ${scriptPath}`, "/dev/null"], {
      env: { ...inherited, TERM: "xterm-256color", ...env },
      stdio: ["pipe", "pipe", "ignore"],
    });
    this.#exited = once(this.#child, "close");
    this.#child.stdout?.setEncoding("utf8").on("data", (text: string) => {
      this.output += text;
    });
    onTestFinished(async () => {
      this.#child.kill("SIGKILL");
      await this.#exited;
      removeTempDir(this.#directory);
    });
  }

  press(keys: string): void {
    this.#child.stdin?.write(keys);
  }

  resize(columns: number, rows: number): void {
    const tty = this.#readRecord("tty").trim();
    execFileSync("stty", ["-F", tty, "columns", String(columns), "rows", String(rows)]);
  }

  /** Sends a signal to the gossipd process rather than to its wrapper. */
  signal(name: NodeJS.Signals): void {
    const tty = this.#readRecord("tty").trim().replace("/dev/", "");
    const listed = execFileSync("ps", ["-t", tty, "-o", "pid=,args="], { encoding: "utf8" });
    const processes = listed.split("\n").map((line) => line.trim().split(/ +/));
    const [pid] = processes.find(([, program]) => program === process.execPath) ?? [];
    process.kill(Number(pid), name);
  }

  /**
   * Waits for the process to exit. Returns its exit code and whether it restored the terminal
   * settings.
   */
  async waitForExit(): Promise<{ readonly code: number; readonly restored: boolean }> {
    await this.#exited;
    return {
      code: Number(this.#readRecord("code")),
      restored:
        this.#readRecord("before") !== "" &&
        this.#readRecord("before") === this.#readRecord("after"),
    };
  }

  #readRecord(name: string): string {
    try {
      return readFileSync(join(this.#directory, name), "utf8");
    } catch {
      return "";
    }
  }
}
