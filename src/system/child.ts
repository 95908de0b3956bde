import { type ChildProcess, spawn } from "node:child_process";
import type { Bytes } from "../base/units.js";
import { type Environment, signalGroup } from "./process-group.js";

export interface ChildOptions {
  readonly env: Environment;
  readonly cwd?: string | undefined;
  /**
   * Data for stdin, or a file descriptor to read it from. The caller must close the descriptor.
   * Default: no input.
   */
  readonly stdin?: Bytes | number;
  /** Receives the child's stdout and stderr. */
  readonly output: (chunk: Bytes) => void;
  /** Receives stderr. If set, {@link onOutput} receives only stdout. */
  readonly errors?: (chunk: Bytes) => void;
  /**
   * Whether to kill the child when gossipd exits. Set this if gossipd enforces the child's timeout,
   * because nothing else would terminate the child afterwards.
   */
  readonly isBound?: boolean;
}

/** Outcome of a child process: an exit status, a signal or a spawn error. */
export interface ChildEnd {
  readonly status: number | null;
  readonly signal: NodeJS.Signals | null;
  /** The error, if the process could not be spawned. */
  readonly fault?: unknown;
}

/** Running children that were started with `killOnExit`. */
const bound = new Set<Child>();
process.on("exit", () => {
  for (const child of bound) child.signal("SIGKILL");
});

/**
 * A child process, spawned without a shell. The child leads its own process group and session, so a
 * signal reaches all its descendants, and a Ctrl-C aimed at gossipd reaches none of them.
 */
export class Child {
  /** Resolves when the process exits or fails to spawn. Never rejects. */
  readonly exited: Promise<ChildEnd>;
  /** Like {@link exited}, but also waits until stdout and stderr are closed. */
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
      // The pipes are missing if the process has run out of file descriptors, even where the types
      // say otherwise.
      child.stdout?.on("data", output);
      child.stderr?.on("data", errors);
      // Ignore EPIPE: the child does not have to read its input.
      child.stdin?.on("error", () => {});
      child.stdin?.end(stdin);
      if (!isBound) return;
      bound.add(this);
      void this.ended.then(() => bound.delete(this));
    } catch (fault) {
      // spawn() throws synchronously for some errors, such as a NUL in an argument or an oversized
      // environment.
      this.exited = Promise.resolve({ status: null, signal: null, fault });
      this.ended = this.exited;
    }
  }

  /** PID of the process group leader, or undefined if the spawn failed. */
  get pid(): number | undefined {
    return this.#process?.pid;
  }

  /**
   * Signals the whole process group. Returns false if no process remains that gossipd is permitted
   * to signal.
   */
  signal(signal: NodeJS.Signals | 0): boolean {
    return this.pid !== undefined && signalGroup(this.pid, signal);
  }

  /**
   * Closes the output pipes, which a descendant that left the process group may be holding open.
   */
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
