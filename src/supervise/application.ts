import { type ChildProcess, spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { isatty } from "node:tty";
import { createDeferred } from "../base/deferred.js";
import { formatSystemError, getErrnoCode } from "../base/system-errors.js";
import { type Millis, maxTimerDelay, seconds } from "../base/units.js";
import { findInPath, getPathKind, listExecutableCandidates } from "../system/paths.js";
import {
  type Environment,
  ignoresSignal,
  signalGroup,
  signalProcess,
} from "../system/process-group.js";
import { readOwnProcessEntry } from "../system/processes.js";
import type { Watchdog } from "./watchdog.js";

/** The program to run and its arguments. They are not interpreted by a shell. */
export interface ApplicationLaunchSpec {
  readonly program: string;
  readonly args: readonly string[];
  readonly environment: Environment;
}

/** How the application exited, or why it could not be started. */
export type ApplicationExit =
  | { readonly kind: "exited"; readonly status: number }
  | { readonly kind: "signalled"; readonly signal: NodeJS.Signals }
  /** The user pressed Ctrl-C in the application's terminal. */
  | { readonly kind: "interrupted"; readonly status: number }
  | { readonly kind: "not started"; readonly status: 126 | 127; readonly reason: string };

/** The application interface that the supervisor depends on. */
export type SupervisedApplication = Pick<ApplicationProcess, keyof ApplicationProcess>;

/** Grace period for processes that remain in the group after the application has exited. */
const orphanGrace: Millis = seconds(2);

/**
 * Interval for polling whether a process group is empty. The OS provides no notification for this.
 */
const groupPollInterval: Millis = 20;

/**
 * Shell wrapper that runs the application as the terminal's foreground process group.
 *
 * Node.js can only spawn a child in the agent's process group or in a new session without a
 * terminal. A shell with job control can give it its own group in the agent's session. Ctrl-C then
 * reaches only the application, and any signal that the agent receives is meant for the agent.
 *
 * The shell writes the process group ID to fd 3 before the application starts, waits for it, and
 * reclaims the terminal. A job suspended with Ctrl-Z is resumed immediately, because no interactive
 * shell could resume it and the member would fail in the meantime. `resume` is recursive because
 * bash breaks out of a loop when the job is suspended again. A status of 128 or less from `fg`
 * means that the terminal is gone. Without the trap, shells other than bash exit when Ctrl-C kills
 * their job and leave the terminal without an owner.
 */
const jobControlScript = `[ -n "$BASH_VERSION" ] || trap : INT
set -m
/bin/sh -c 'echo "$$" >&3; exec 3>&- "$@"' "$0" "$@"
status=$?
resume() { [ "$status" -gt 128 ] && kill -s 0 %1 2>/dev/null && { fg %1 >/dev/null; status=$?; resume; }; }
resume
exit "$status"`;

/** The wrapper shell's exit status after Ctrl-C (128 + SIGINT). */
const interruptedStatus = 130;

/**
 * One run of the supervised application, from spawn until its process group is empty.
 *
 * The application inherits the agent's stdio and leads its own process group, so a signal to the
 * group reaches all its descendants and signals for the agent do not reach it. If the agent is in
 * the foreground of a terminal, the application takes over the foreground. Otherwise it runs in its
 * own session.
 */
export class ApplicationProcess {
  readonly #started = createDeferred();
  readonly #orphaned = createDeferred();
  readonly #ended = createDeferred<ApplicationExit>();
  /** Resolves when the process is running. Stays pending if the spawn fails. */
  readonly started = this.#started.promise;
  /**
   * Resolves if the main process exits while other processes remain in its group. Those are then
   * terminated.
   */
  readonly orphaned = this.#orphaned.promise;
  /** Resolves when the application and all processes in its group have exited. Never rejects. */
  readonly ended = this.#ended.promise;
  readonly #watchdog: Watchdog;
  readonly #isForeground: boolean;
  #killTimer: NodeJS.Timeout | undefined;
  /**
   * The process group ID, which is the PID of the main process. Undefined before it is known and
   * after the group is gone.
   */
  #group: number | undefined;
  #isStopping = false;
  #killedAt = Number.POSITIVE_INFINITY;

  constructor(launch: ApplicationLaunchSpec, watchdog: Watchdog) {
    this.#watchdog = watchdog;
    this.#isForeground = shouldRunInForeground(launch);
    this.#start(launch);
  }

  /** The PID of the main process, or undefined if the application is not running. */
  get pid(): number | undefined {
    return this.#group;
  }

  /** Sends a signal to the main process only. */
  signal(signal: NodeJS.Signals): void {
    this.#withGroup((group) => signalProcess(group, signal));
  }

  /**
   * Sends a signal to the process group, then SIGKILL to any process that remains after `grace`.
   */
  stop(signal: NodeJS.Signals, grace: Millis): void {
    if (this.#isStopping) return;
    this.#isStopping = true;
    this.#withGroup((group) => {
      // Interactive shells ignore the usual stop signals. They exit on SIGHUP and forward it to
      // their jobs.
      const effectiveSignal =
        this.#isForeground && ignoresSignal(group, signal) ? "SIGHUP" : signal;
      signalGroup(group, effectiveSignal);
      // A stopped process does not handle the signal until it is continued.
      signalGroup(group, "SIGCONT");
      this.#killTimer = setTimeout(() => this.kill(), Math.min(grace, maxTimerDelay));
    });
  }

  /** Sends SIGKILL to the process group. */
  kill(): void {
    this.#withGroup((group) => {
      signalGroup(group, "SIGKILL");
      this.#killedAt = Math.min(this.#killedAt, performance.now());
    });
  }

  /**
   * Calls `run` with the process group ID as soon as it is known. Does nothing if the group is
   * already gone.
   */
  #withGroup(run: (group: number) => void): void {
    if (this.#group !== undefined) run(this.#group);
    else void this.started.then(() => this.#group !== undefined && run(this.#group));
  }

  #start(launch: ApplicationLaunchSpec): void {
    const { args, environment, program } = launch;
    const env = this.#watchdog.prepareSpawn(environment);
    const fail = (error: unknown): void =>
      this.#finish(describeSpawnFailure(program, environment, error));
    let child: ChildProcess;
    try {
      child = this.#isForeground
        ? spawnInForeground({ ...launch, environment: env }, (group) => this.#onSpawned(group))
        : spawn(program, args, { env, stdio: "inherit", detached: true });
    } catch (error) {
      // `spawn` throws synchronously on errors such as a NUL in an argument or a command line that
      // is too long.
      fail(error);
      return;
    }
    if (child.pid === undefined) {
      child.once("error", fail);
      return;
    }
    child.on("error", () => {});
    child.once("close", (status, signal) =>
      this.#terminateOrphans(this.#classifyExit(status, signal)),
    );
    if (!this.#isForeground) this.#onSpawned(child.pid);
  }

  #onSpawned(group: number): void {
    this.#group = group;
    this.#watchdog.watch(group);
    this.#started.resolve();
  }

  #classifyExit(status: number | null, signal: NodeJS.Signals | null): ApplicationExit {
    if (signal !== null) return { kind: "signalled", signal };
    if (this.#isForeground && status === interruptedStatus) return { kind: "interrupted", status };
    return { kind: "exited", status: status ?? 1 };
  }

  /**
   * Terminates processes left in the group, because orphaned workers may hold ports that a restart
   * needs.
   */
  #terminateOrphans(exit: ApplicationExit): void {
    if (this.#isGroupAlive()) {
      this.#orphaned.resolve();
      this.stop("SIGTERM", orphanGrace);
    }
    const poll = (): void => {
      // A zombie that is never reaped stays in the group forever, so stop waiting some time after
      // SIGKILL.
      const isTimedOut = performance.now() - this.#killedAt > orphanGrace;
      if (this.#isGroupAlive() && !isTimedOut) setTimeout(poll, groupPollInterval);
      else this.#finish(exit);
    };
    poll();
  }

  #isGroupAlive(): boolean {
    return this.#group !== undefined && signalGroup(this.#group, 0);
  }

  #finish(exit: ApplicationExit): void {
    clearTimeout(this.#killTimer);
    this.#group = undefined;
    this.#watchdog.watch(undefined);
    this.#ended.resolve(exit);
  }
}

/**
 * Whether to run the application in the terminal's foreground. This requires that the agent is in
 * the foreground and that /bin/sh exists. In a pipeline the application stays in the background,
 * because other commands may need the terminal.
 */
function shouldRunInForeground({ environment, program }: ApplicationLaunchSpec): boolean {
  if (!isatty(0) || !isatty(1)) return false;
  // Spawn a missing program directly, so that the error is reported by us and not by the wrapper
  // shell.
  if (["/bin/sh", program].some((command) => findInPath(command, environment.PATH) === undefined))
    return false;
  // Check that the agent's group is the terminal's foreground process group.
  const self = readOwnProcessEntry();
  return self !== undefined && self.pgid === self.foregroundPgid;
}

/**
 * Spawns the application in the terminal's foreground and calls `onGroup` with its process group
 * ID.
 */
export function spawnInForeground(
  { args, environment, program }: ApplicationLaunchSpec,
  onGroup: (group: number) => void,
): ChildProcess {
  const shellArgs = [
    "-c",
    jobControlScript,
    "gossipd-terminal",
    ...buildEnvPrefix(environment),
    program,
  ];
  const child = spawn("/bin/sh", [...shellArgs, ...args], {
    env: environment,
    stdio: ["inherit", "inherit", "inherit", "pipe"],
  });
  // `stdio` is undefined if we ran out of file descriptors. The child then emits an error.
  const [, , , groupPipe] = child.stdio ?? [];
  groupPipe?.once("data", (chunk: Buffer) => onGroup(Number(chunk)));
  return child;
}

/**
 * Returns an `env` command prefix for variables that a shell would drop because their names are not
 * valid identifiers, such as `discovery.type`.
 */
function buildEnvPrefix(environment: Environment): string[] {
  const assignments = Object.entries(environment)
    .filter(([name, value]) => value !== undefined && !/^[A-Za-z_]\w*$/.test(name))
    .map(([name, value]) => `${name}=${value}`);
  return assignments.length === 0 ? [] : ["/usr/bin/env", ...assignments];
}

/**
 * Explains why `program` could not be started, with the shell's exit status: 127 if it was not
 * found, 126 if it is not executable.
 */
function describeSpawnFailure(
  program: string,
  environment: Environment,
  error: unknown,
): ApplicationExit {
  const code = getErrnoCode(error);
  const existingPath = listExecutableCandidates(program, environment.PATH).find((path) =>
    existsSync(path),
  );
  const failure = (status: 126 | 127, reason: string): ApplicationExit => ({
    kind: "not started",
    status,
    reason: `${JSON.stringify(program)}: ${reason}`,
  });
  if (code === "ENOENT" && existingPath === undefined) {
    return failure(
      127,
      program.includes("/") ? "no such file or directory" : "command not found in PATH",
    );
  }
  // ENOENT is also returned when the program exists but its interpreter or dynamic loader is
  // missing.
  if (code === "ENOENT") return failure(126, `the interpreter for ${existingPath} was not found`);
  if (code === "EACCES" && existingPath !== undefined && getPathKind(existingPath) === "folder") {
    return failure(126, "is a directory");
  }
  if (code === "EACCES")
    return failure(126, "permission denied (the file is not executable by this user)");
  return failure(126, formatSystemError(error));
}
