import { type ChildProcess, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import type { Environment } from "../system/processes/process-group.ts";
import { shellPath } from "../system/subprocess/private-runtime.ts";

/** Environment variable that identifies the processes of one application run. */
const markerVariable = "RUN_BY_GOSSIPD";

/**
 * The watchdog's shell script. Each line on stdin replaces its target: a process group ID, an empty
 * line for none, or the marker variable while the application is starting and has no PID yet.
 *
 * EOF on stdin means that the agent has died, and the script then terminates the current target. It
 * ignores signals that are sent to a whole session or service. SIGHUP precedes SIGKILL because
 * interactive shells exit on it and forward it to their jobs. The `kill` of BusyBox does not accept `--`.
 * Each target gets its own `kill`, because in dash and BusyBox, a `kill` with several targets fails if
 * any of them has exited.
 *
 * A process has no readable environment while it is in `execve`, which can still be in progress when
 * `spawn` returns. A search for the marker is therefore repeated for up to a second, until it finds a
 * process that can be signalled.
 */
const watchdogScript = `trap '' HUP INT QUIT TERM USR1 USR2
application=
while read -r next; do application=$next; done
signal_each() {
  reached=false
  for target; do kill "-$signal" "$target" 2>/dev/null && reached=true; done
  $reached
}
signal_marked() {
  for attempt in 1 2 3 4 5 6 7 8 9 10; do
    signal_each $(grep -ls "$application" /proc/[0-9]*/environ | tr -dc '0-9\\n') && return
    sleep 0.1
  done
  return 1
}
reach() {
  signal=$1
  case $application in
    '') return 1 ;;
    *=*) signal_marked ;;
    *) signal_each "-$application" ;;
  esac
}
reach TERM || exit 0
left=20
while [ "$left" -gt 0 ] && reach 0; do sleep 0.1; left=$((left - 1)); done
reach HUP && sleep 0.1
reach KILL
exit 0`;

/**
 * A detached shell process that terminates the application if the agent dies without stopping it.
 */
export class Watchdog {
  readonly #child: ChildProcess;

  constructor() {
    this.#child = spawn(shellPath, ["-c", watchdogScript, "gossipd-guard"], {
      stdio: ["pipe", "ignore", "ignore"],
      detached: true,
    });
    this.#child.unref();
    // If the shell cannot be spawned, run without a watchdog.
    this.#child.on("error", () => {});
    this.#child.stdin?.on("error", () => {});
  }

  /**
   * Returns `environment` plus a marker variable by which the watchdog can find the process before
   * its PID is known. Must be called before each spawn.
   */
  prepareSpawn(environment: Environment): Environment {
    const marker = randomUUID();
    this.#send(`${markerVariable}=${marker}`);
    return { ...environment, [markerVariable]: marker };
  }

  /**
   * Sets the process group to terminate if the agent dies. Pass undefined when the group has
   * exited.
   */
  watch(group: number | undefined): void {
    this.#send(group === undefined ? "" : String(group));
  }

  /** Shuts down the watchdog without terminating the watched process group. */
  close(): void {
    this.watch(undefined);
    this.#child.stdin?.end();
  }

  #send(line: string): void {
    this.#child.stdin?.write(`${line}\n`);
  }
}
