import { type ChildProcess, spawn } from "node:child_process";
import { tmpdir } from "node:os";
import { createInterface } from "node:readline";
import { OperatorError } from "../../../src/base/errors.ts";
import type { Millis } from "../../../src/base/units.ts";
import { type Environment, signalGroup } from "../../../src/system/processes/process-group.ts";
import { readChildPids } from "./child-pids.ts";
import { defaultWaitTimeout, pollUntil, withDeadline } from "./waiting.ts";

/** Maximum captured output in characters. Beyond it, the older half is dropped. */
const maxOutputChars = 16_000_000;

/** Number of trailing output lines included in a startup error. */
const errorTailLines = 12;

export interface ManagedProcessOptions {
  /** Variables added to the current environment. */
  readonly env?: Environment;
  /**
   * Working directory. Defaults to the system's temporary directory, so that relative writes cannot
   * land in the source tree.
   */
  readonly cwd?: string;
  /** Use `pipe` to be able to write to the process. */
  readonly stdin?: "ignore" | "pipe";
  /**
   * Benchmarks use `ignore`, because reading the output takes CPU time from the measured process.
   */
  readonly stdout?: "ignore" | "pipe";
  /** A wrapper command such as `ip netns exec NAME`. It must `exec` the program. */
  readonly within?: readonly string[];
  /**
   * Whether to run in its own process group. Ctrl-C at the terminal then does not reach it, and
   * SIGKILL also kills its children.
   */
  readonly detached?: boolean;
  readonly onLine?: (line: string) => void;
}

const running = new Set<ManagedProcess>();

process.once("exit", killAll);

/**
 * A child process of the demo, a test or a benchmark. Its output is captured, it can be paused or
 * killed, and it is killed when the parent exits.
 */
export class ManagedProcess {
  readonly title: string;
  /**
   * Resolves when the process exits, with a description such as `exit status 1` or `signal
   * SIGKILL`.
   */
  readonly ended: Promise<string>;
  /**
   * Resolves once the output has been read too, with the exit code, or null if a signal ended the
   * process.
   */
  readonly exited: Promise<number | null>;
  /** Captured stdout, stderr, and both interleaved in order of arrival. */
  stdout = "";
  stderr = "";
  combinedOutput = "";
  readonly #process: ChildProcess;
  readonly #detached: boolean;

  constructor(title: string, command: readonly string[], options: ManagedProcessOptions = {}) {
    const { cwd = tmpdir(), env, onLine, stdin = "ignore", stdout = "pipe" } = options;
    const [program = "", ...args] = [...(options.within ?? []), ...command];
    this.title = title;
    this.#detached = options.detached ?? false;
    const child = spawn(program, args, {
      cwd,
      env: { ...process.env, ...env },
      stdio: [stdin, stdout, "pipe"],
      detached: this.#detached,
    });
    this.#process = child;
    running.add(this);
    // Ignore EPIPE, because the process need not read its stdin.
    child.stdin?.on("error", () => {});
    for (const name of ["stdout", "stderr"] as const) {
      const input = child[name]?.setEncoding("utf8").on("data", (text: string) => {
        this[name] = truncateOutput(this[name] + text);
        this.combinedOutput = truncateOutput(this.combinedOutput + text);
      });
      if (input && onLine) createInterface({ input }).on("line", onLine);
    }
    this.exited = new Promise((resolve) => child.once("close", resolve));
    this.ended = new Promise((resolve) => {
      const end = (reason: string): void => {
        running.delete(this);
        resolve(reason);
      };
      child.once("error", ({ message }) => end(message));
      child.once("exit", (code, signal) =>
        end(signal ? `signal ${signal}` : `exit status ${code}`),
      );
    });
  }

  get isRunning(): boolean {
    return running.has(this);
  }

  /** The process ID, or NaN if spawning failed. */
  get pid(): number {
    return this.#process.pid ?? Number.NaN;
  }

  /** The PIDs of the process's children. Requires Linux. */
  get childPids(): string[] {
    return readChildPids(this.pid);
  }

  /**
   * Waits until `condition` holds. If the process exits first or the timeout expires, stops the
   * process and throws an error that includes its last output.
   */
  async waitFor(
    description: string,
    condition: () => boolean | Promise<boolean>,
    timeout: Millis = defaultWaitTimeout,
  ): Promise<void> {
    if ((await pollUntil(() => !this.isRunning || condition(), timeout, 10)) && this.isRunning)
      return;
    const message = this.isRunning
      ? `waited ${timeout} ms in vain: ${this.title} ${description}`
      : `${this.title} ended with ${await this.ended}`;
    // Try SIGTERM first, because a proxy that gets SIGKILL orphans its workers.
    await this.stop(1_000);
    await this.end();
    const lastLines = this.combinedOutput.split("\n").filter(Boolean).slice(-errorTailLines);
    throw new OperatorError([message, ...lastLines].join("\n    "));
  }

  write(text: string): void {
    this.#process.stdin?.write(text);
  }

  endInput(text: string): void {
    this.#process.stdin?.end(text);
  }

  /** Sends a signal if the process is still running. After it exits, its PID may be reused. */
  signal(signal: NodeJS.Signals): void {
    if (!this.isRunning || Number.isNaN(this.pid)) return;
    if (signal === "SIGKILL" && this.#detached) signalGroup(this.pid, signal);
    else this.#process.kill(signal);
  }

  /** Pauses the process with SIGSTOP, as if its host had frozen. Its sockets stay open. */
  freeze(): void {
    this.signal("SIGSTOP");
  }

  thaw(): void {
    this.signal("SIGCONT");
  }

  async kill(): Promise<void> {
    this.signal("SIGKILL");
    await this.ended;
  }

  /**
   * Kills the process and waits for its remaining output, for at most 5 s in case a child keeps the
   * pipes open.
   */
  async end(): Promise<void> {
    await this.kill();
    await withDeadline("its output", 5_000, this.exited).catch(() => {});
  }

  /**
   * Sends `signal`, then SIGKILL if the process has not exited within `grace`. Resolves with how it
   * exited.
   */
  async stop(grace: Millis = 15_000, signal: NodeJS.Signals = "SIGTERM"): Promise<string> {
    this.signal(signal);
    const timer = setTimeout(() => this.signal("SIGKILL"), grace);
    return await this.ended.finally(() => clearTimeout(timer));
  }
}

export async function stopAll(grace: Millis): Promise<void> {
  await Promise.all([...running].map((program) => program.stop(grace)));
}

export function killAll(): void {
  for (const program of running) program.signal("SIGKILL");
}

/**
 * Turns termination signals into a normal exit. Otherwise the exit hook would not run and child
 * processes would be orphaned.
 */
export function exitOnSignals(): void {
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.once(signal, () => process.exit(1));
}

function truncateOutput(text: string): string {
  return text.length > maxOutputChars ? text.slice(-maxOutputChars / 2) : text;
}
