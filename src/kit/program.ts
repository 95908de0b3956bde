import { type ChildProcess, spawn } from "node:child_process";
import { tmpdir } from "node:os";
import { createInterface } from "node:readline";
import { OperatorError } from "../base/errors.js";
import type { Millis } from "../base/units.js";
import { type Environment, signalGroup } from "../system/process-group.js";
import { holds, patience, within } from "./waiting.js";

/** Characters of output; beyond that the older half is dropped. */
const keptOutput = 16_000_000;

/** So many of its last lines are quoted when a program does not start. */
const quotedLines = 12;

export interface ProgramOptions {
  /** Added to our own. */
  readonly env?: Environment;
  /** By default the system's temporary folder: what it writes by a relative name must not land in the sources. */
  readonly cwd?: string;
  /** With a pipe it can be written to. */
  readonly stdin?: "ignore" | "pipe";
  /** A bench ignores it, because reading takes processor time from what is measured. */
  readonly stdout?: "ignore" | "pipe";
  /** Goes in front of the program, such as `ip netns exec NAME`; it must become the program. */
  readonly within?: readonly string[];
  /** A ctrl-C at our terminal does not reach it, and what it started is killed with it. */
  readonly leadsGroup?: boolean;
  readonly onLine?: (line: string) => void;
}

const running = new Set<Program>();

process.once("exit", killAll);

/** A process of the demo, a test or a bench. It can be frozen, killed and asked what it said; it ends when we exit. */
export class Program {
  readonly title: string;
  /** Resolves when it is gone, with how: `exit status 1`, `signal SIGKILL`. */
  readonly ended: Promise<string>;
  /** Resolves when all its output is read as well, with its exit status; null after a signal. */
  readonly exited: Promise<number | null>;
  /** What it wrote to stdout, to stderr, and to both in the order in which it came. */
  stdout = "";
  stderr = "";
  said = "";
  readonly #process: ChildProcess;
  readonly #leadsGroup: boolean;

  constructor(title: string, command: readonly string[], options: ProgramOptions = {}) {
    const { cwd = tmpdir(), env, onLine, stdin = "ignore", stdout = "pipe" } = options;
    const [program = "", ...args] = [...(options.within ?? []), ...command];
    this.title = title;
    this.#leadsGroup = options.leadsGroup ?? false;
    const child = spawn(program, args, {
      cwd,
      env: { ...process.env, ...env },
      stdio: [stdin, stdout, "pipe"],
      detached: this.#leadsGroup,
    });
    this.#process = child;
    running.add(this);
    // It need not read its input.
    child.stdin?.on("error", () => {});
    for (const name of ["stdout", "stderr"] as const) {
      const input = child[name]?.setEncoding("utf8").on("data", (text: string) => {
        this[name] = newest(this[name] + text);
        this.said = newest(this.said + text);
      });
      if (input && onLine) createInterface({ input }).on("line", onLine);
    }
    this.exited = new Promise((resolve) => child.once("close", resolve));
    this.ended = new Promise((resolve) => {
      const end = (how: string): void => {
        running.delete(this);
        resolve(how);
      };
      child.once("error", ({ message }) => end(message));
      child.once("exit", (code, signal) =>
        end(signal ? `signal ${signal}` : `exit status ${code}`),
      );
    });
  }

  get runs(): boolean {
    return running.has(this);
  }

  /** Not a number if it could not be started. */
  get pid(): number {
    return this.#process.pid ?? Number.NaN;
  }

  /** Waits until `isSo`. If the program ends before, or takes too long and is ended, the error quotes it. */
  async becomes(
    what: string,
    isSo: () => boolean | Promise<boolean>,
    limit: Millis = patience,
  ): Promise<void> {
    if ((await holds(() => !this.runs || isSo(), limit, 10)) && this.runs) return;
    const fault = this.runs
      ? `waited ${limit} ms in vain: ${this.title} ${what}`
      : `${this.title} ended with ${await this.ended}`;
    // Gently first: a proxy that is killed leaves its workers behind.
    await this.stop(1_000);
    await this.end();
    const lastLines = this.said.split("\n").filter(Boolean).slice(-quotedLines);
    throw new OperatorError([fault, ...lastLines].join("\n    "));
  }

  write(text: string): void {
    this.#process.stdin?.write(text);
  }

  endInput(text: string): void {
    this.#process.stdin?.end(text);
  }

  /** Only while it runs, for only then its id is its own. */
  signal(signal: NodeJS.Signals): void {
    if (!this.runs || Number.isNaN(this.pid)) return;
    if (signal === "SIGKILL" && this.#leadsGroup) signalGroup(this.pid, signal);
    else this.#process.kill(signal);
  }

  /** It stands still, as if its machine did, and keeps all that it holds. */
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

  /** Kills it and reads its last words, unless a process that it started holds its output open for long. */
  async end(): Promise<void> {
    await this.kill();
    await within("its output", 5_000, this.exited).catch(() => {});
  }

  /** Sends `signal`, and SIGKILL if that did not end it within `grace`. Resolves with how it ended. */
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

/** A signal would end us without an exit, and leave the programs behind. */
export function exitAtSignals(): void {
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.once(signal, () => process.exit(1));
}

function newest(text: string): string {
  return text.length > keptOutput ? text.slice(-keptOutput / 2) : text;
}
