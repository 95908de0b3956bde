import { type ChildProcess, spawn } from "node:child_process";
import type { Bytes } from "../base/units.js";
import { type Environment, signalGroup } from "./process-group.js";

export interface ChildOptions {
  readonly env: Environment;
  readonly cwd?: string | undefined;
  /** What it reads, or the descriptor from which it does, which stays the caller's to close; by default nothing. */
  readonly stdin?: Bytes | number;
  /** Takes what it writes to stdout and stderr. */
  readonly output: (chunk: Bytes) => void;
  /** Takes what it writes to stderr in place of {@link output}. */
  readonly errors?: (chunk: Bytes) => void;
  /** gossipd limits its time, so that nothing would end it afterwards: it is killed when gossipd ends. */
  readonly isBound?: boolean;
}

/** How a program ended: one of the three. */
export interface ChildEnd {
  readonly status: number | null;
  readonly signal: NodeJS.Signals | null;
  /** Why it could not be started. */
  readonly fault?: unknown;
}

/** Those that end with gossipd and are under way. */
const bound = new Set<Child>();
process.on("exit", () => {
  for (const child of bound) child.signal("SIGKILL");
});

/**
 * A program that gossipd runs, no shell in between. It leads a process group and a session of its own, so that
 * a signal reaches all that it started, and a ctrl-C that is meant for gossipd reaches none of it.
 */
export class Child {
  /** Resolves when the program itself has exited, or could not be started. Never rejects. */
  readonly exited: Promise<ChildEnd>;
  /** The same when nothing holds its output open any more. */
  readonly ended: Promise<ChildEnd>;
  readonly #process: ChildProcess | undefined;

  constructor([program = "", ...args]: readonly string[], options: ChildOptions) {
    const { cwd, env, output, errors = output, isBound = false, stdin } = options;
    const input = stdin === undefined ? "ignore" : typeof stdin === "number" ? stdin : "pipe";
    try {
      const child: ChildProcess = spawn(program, args, {
        cwd,
        env,
        stdio: [input, "pipe", "pipe"],
        detached: true,
      });
      this.#process = child;
      this.exited = endOf(child, "exit");
      this.ended = endOf(child, "close");
      // Without file descriptors left there are no pipes, whatever narrower types say.
      child.stdout?.on("data", output);
      child.stderr?.on("data", errors);
      // It need not read its input.
      child.stdin?.on("error", () => {});
      child.stdin?.end(stdin);
      if (!isBound) return;
      bound.add(this);
      void this.ended.then(() => bound.delete(this));
    } catch (fault) {
      // What execve or Node.js refuse: a NUL in an argument, too large an environment.
      this.exited = Promise.resolve({ status: null, signal: null, fault });
      this.ended = this.exited;
    }
  }

  /** Of the process that leads the group; undefined if it could not be started. */
  get pid(): number | undefined {
    return this.#process?.pid;
  }

  /** Signals the whole group; false if nothing of it is left that gossipd may signal. */
  signal(signal: NodeJS.Signals | 0): boolean {
    return this.pid !== undefined && signalGroup(this.pid, signal);
  }

  /** Takes the output from a process that left the group and holds it open. */
  closeOutput(): void {
    this.#process?.stdout?.destroy();
    this.#process?.stderr?.destroy();
  }
}

function endOf(child: ChildProcess, event: "close" | "exit"): Promise<ChildEnd> {
  return new Promise((resolve) => {
    child.once("error", (fault) => resolve({ status: null, signal: null, fault }));
    child.once(event, (status, signal) => resolve({ status, signal }));
  });
}
