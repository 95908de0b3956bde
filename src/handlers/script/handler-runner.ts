import { constants } from "node:os";
import { reasonOf } from "../../base/errors.js";
import { OutputTail } from "../../base/output-tail.js";
import { type Bytes, type Millis, seconds } from "../../base/units.js";
import { Child } from "../../system/child.js";
import type { Environment } from "../../system/process-group.js";
import { type Schedule, schedule } from "../../system/timers.js";

/** How much of a script's output is kept, counted from its end. */
const outputBytes = 8 * 1024;

/** A script that takes longer counts as slow. */
export const slowAfter: Millis = seconds(1);

/** How long a script that was told to end has to do so, before it is killed. */
const usualGrace: Millis = seconds(5);

export interface RunOptions {
  /** A command line for /bin/sh. */
  readonly script: string;
  /** What it reads, or the descriptor from which it does; that stays the caller's to close. */
  readonly stdin: Bytes | number;
  readonly environment: Environment;
  /** The working directory (default: that of this process). */
  readonly cwd?: string;
  /** How long it may run before it is told to end (SIGTERM); 0 means as long as it likes. */
  readonly timeout: Millis;
  /** The clock of the limits, by default the real one. */
  readonly schedule?: Schedule;
  /** The time is over and the script is told to end. */
  readonly onTimeout?: () => void;
}

export interface ScriptResult {
  /** stdout and stderr as they were written, the last {@link outputBytes} of them. */
  readonly output: Bytes;
  /** How many bytes were written in all. */
  readonly writtenBytes: number;
  /** Why the run counts as failed, in the words of Go (`exit status 3`, `signal: killed`). */
  readonly failure: string | undefined;
  /** Null if it did not exit by itself. */
  readonly exitStatus: number | null;
}

/** How long after SIGKILL the pipes may take to close by themselves. */
const pipeGrace: Millis = seconds(1);

/**
 * The first shell does nothing but give its place to the second with stderr joined to stdout. One
 * pipe for both keeps what a script writes in the order in which it was written, as Serf does; two
 * pipes have no order.
 */
const joined = 'exec /bin/sh -c "$0" 2>&1';

/**
 * One run of a script, from its start until it exited and nothing holds its output open any more. What it
 * leaves behind on purpose, with its output redirected, is not touched.
 */
export class ScriptRun {
  /** Never rejects. */
  readonly result: Promise<ScriptResult>;
  /** The script's own process. What it started may hold the output open after it has exited. */
  readonly child: Child;
  isTimedOut = false;
  readonly #schedule: Schedule;
  readonly #tail = new OutputTail(outputBytes);
  readonly #cancels: (() => void)[] = [];
  #isOver = false;
  /** Resolves at SIGKILL; undefined unless the run was told to end. */
  #killed: Promise<void> | undefined;

  constructor(options: RunOptions) {
    const { cwd, environment, onTimeout, script, stdin, timeout } = options;
    this.#schedule = options.schedule ?? schedule;
    this.child = new Child(["/bin/sh", "-c", joined, script], {
      cwd,
      env: environment,
      stdin,
      output: (chunk) => this.#tail.write(chunk),
    });
    this.result = this.#toTheEnd();
    if (timeout === 0) return;
    this.#after(timeout, () => {
      this.isTimedOut = true;
      onTimeout?.();
      this.stop();
    });
  }

  /**
   * Ends the run: SIGTERM, after the grace SIGKILL, both to the whole group, for all of which the run
   * waits then. A process that left the group and holds the output open loses it. Calling it again
   * changes nothing.
   */
  stop(killGrace = usualGrace): void {
    if (this.#isOver || this.#killed !== undefined) return;
    this.child.signal("SIGTERM");
    this.#killed = new Promise((resolve) => {
      this.#after(killGrace, () => {
        this.child.signal("SIGKILL");
        resolve();
        this.#after(pipeGrace, () => this.child.closeOutput());
      });
    });
  }

  async #toTheEnd(): Promise<ScriptResult> {
    const { fault, signal, status } = await this.child.ended;
    if (this.#killed !== undefined && this.child.signal(0)) await this.#killed;
    this.#isOver = true;
    for (const cancel of this.#cancels) cancel();
    const told = this.#killed !== undefined ? "told to end" : undefined;
    return {
      output: this.#tail.bytes(),
      writtenBytes: this.#tail.total,
      failure: fault === undefined ? (failureOf(status, signal) ?? told) : reasonOf(fault),
      exitStatus: status,
    };
  }

  #after(delay: Millis, run: () => void): void {
    this.#cancels.push(this.#schedule(delay, run));
  }
}

function failureOf(code: number | null, signal: NodeJS.Signals | null): string | undefined {
  if (code === 0) return undefined;
  if (signal === null) return `exit status ${code}`;
  return `signal: ${signalWords[signal] ?? `signal ${constants.signals[signal]}`}`;
}

/** How Go spells the signals that end scripts. */
const signalWords: Partial<Record<NodeJS.Signals, string>> = {
  SIGHUP: "hangup",
  SIGINT: "interrupt",
  SIGQUIT: "quit",
  SIGABRT: "aborted",
  SIGKILL: "killed",
  SIGSEGV: "segmentation fault",
  SIGPIPE: "broken pipe",
  SIGALRM: "alarm clock",
  SIGTERM: "terminated",
};
