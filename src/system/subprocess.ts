import { type ChildProcess, spawn } from "node:child_process";
import type { Bytes } from "../base/units.js";
import { type Environment, signalGroup } from "./process-group.js";

export interface SubprocessOptions {
  readonly env: Environment;
  readonly cwd?: string | undefined;
  /**
   * Data for stdin, or a file descriptor to read it from. The caller must close the descriptor.
   * Default: no input.
   */
  readonly stdin?: Bytes | number;
  /** Receives the child's stdout and stderr. */
  readonly onOutput: (chunk: Bytes) => void;
  /** Receives stderr. If set, {@link onOutput} receives only stdout. */
  readonly onStderr?: (chunk: Bytes) => void;
  /**
   * Whether to kill the child when gossipd exits. Set this if gossipd enforces the child's timeout,
   * because nothing else would terminate the child afterwards.
   */
  readonly killOnExit?: boolean;
}

/** Outcome of a child process: an exit status, a signal or a spawn error. */
export interface SubprocessExit {
  readonly status: number | null;
  readonly signal: NodeJS.Signals | null;
  /** The error, if the process could not be spawned. */
  readonly spawnError?: unknown;
}

/** Running children that were started with `killOnExit`. */
const childrenToKillOnExit = new Set<Subprocess>();
process.on("exit", () => {
  for (const child of childrenToKillOnExit) child.signal("SIGKILL");
});

/**
 * A child process, spawned without a shell. The child leads its own process group and session, so a
 * signal reaches all its descendants, and a Ctrl-C aimed at gossipd reaches none of them.
 */
export class Subprocess {
  /** Resolves when the process exits or fails to spawn. Never rejects. */
  readonly exited: Promise<SubprocessExit>;
  /** Like {@link exited}, but also waits until stdout and stderr are closed. */
  readonly closed: Promise<SubprocessExit>;
  readonly #process: ChildProcess | undefined;

  constructor([program = "", ...args]: readonly string[], options: SubprocessOptions) {
    const { cwd, env, onOutput, onStderr = onOutput, killOnExit = false, stdin } = options;
    const input = stdin === undefined ? "ignore" : typeof stdin === "number" ? stdin : "pipe";
    try {
      const child: ChildProcess = spawn(program, args, {
        cwd,
        env,
        stdio: [input, "pipe", "pipe"],
        detached: true,
      });
      this.#process = child;
      this.exited = waitForChild(child, "exit");
      this.closed = waitForChild(child, "close");
      // The pipes are missing if the process has run out of file descriptors, even where the types
      // say otherwise.
      child.stdout?.on("data", onOutput);
      child.stderr?.on("data", onStderr);
      // Ignore EPIPE: the child does not have to read its input.
      child.stdin?.on("error", () => {});
      child.stdin?.end(stdin);
      if (!killOnExit) return;
      childrenToKillOnExit.add(this);
      void this.closed.then(() => childrenToKillOnExit.delete(this));
    } catch (error) {
      // spawn() throws synchronously for some errors, such as a NUL in an argument or an oversized
      // environment.
      this.exited = Promise.resolve({ status: null, signal: null, spawnError: error });
      this.closed = this.exited;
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

function waitForChild(child: ChildProcess, event: "close" | "exit"): Promise<SubprocessExit> {
  return new Promise((resolve) => {
    child.once("error", (error) => resolve({ status: null, signal: null, spawnError: error }));
    child.once(event, (status, signal) => resolve({ status, signal }));
  });
}
