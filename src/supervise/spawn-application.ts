import { type ChildProcess, spawn } from "node:child_process";
import { isatty } from "node:tty";
import { findInPath } from "../system/paths.js";
import { resolveSystemProgram, shellPath } from "../system/private-runtime.js";
import type { Environment } from "../system/process-group.js";
import { isInTerminalForeground } from "../system/processes.js";
import { wrapWithListenPid } from "./socket-activation.js";

/** The program to run and its arguments. They are not interpreted by a shell. */
export interface ApplicationLaunchSpec {
  readonly program: string;
  readonly args: readonly string[];
  readonly environment: Environment;
  /** The descriptors from socket activation, which start at 3. */
  readonly sockets?: readonly number[];
  /** Whether the stop signal goes to the main process instead of the whole group. */
  readonly stopsMainOnly?: boolean;
}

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
${shellPath} -c 'echo "$$" >&3; exec 3>&- "$@"' "$0" "$@"
status=$?
resume() { [ "$status" -gt 128 ] && kill -s 0 %1 2>/dev/null && { fg %1 >/dev/null; status=$?; resume; }; }
resume
exit "$status"`;

/**
 * Whether to run the application in the terminal's foreground. This requires that the agent is in
 * the foreground and that a shell exists. In a pipeline the application stays in the background,
 * because other commands may need the terminal.
 */
export function shouldRunInForeground(launch: ApplicationLaunchSpec): boolean {
  // The wrapper shell uses descriptor 3, which socket activation also needs.
  if (!isatty(0) || !isatty(1) || launch.sockets?.length) return false;
  return canWrapInShell(launch) && isInTerminalForeground();
}

/**
 * Whether a wrapper shell can start the application. A missing program is spawned directly, so that
 * the error is reported by us and not by the shell.
 */
function canWrapInShell({ environment, program }: ApplicationLaunchSpec): boolean {
  return [shellPath, program].every((name) => findInPath(name, environment.PATH) !== undefined);
}

/** Spawns the application in a new session. */
export function spawnInBackground(launch: ApplicationLaunchSpec): ChildProcess {
  const { args, environment, program, sockets = [] } = launch;
  const [file = program, ...rest] =
    sockets.length > 0 && canWrapInShell(launch)
      ? wrapWithListenPid([...buildEnvPrefix(environment), program, ...args])
      : [program, ...args];
  return spawn(file, rest, { env: environment, stdio: [0, 1, 2, ...sockets], detached: true });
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
  const child = spawn(shellPath, [...shellArgs, ...args], {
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
  return assignments.length === 0 ? [] : [resolveSystemProgram("/usr/bin/env"), ...assignments];
}
