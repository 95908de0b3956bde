import { type ChildProcess, spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { isatty } from "node:tty";
import { deferred } from "../base/deferred.js";
import { systemCode, systemFault } from "../base/system-texts.js";
import { longestTimer, type Millis, seconds } from "../base/units.js";
import { findInPath, kindOfPath, placesOf } from "../system/paths.js";
import { type Environment, ignores, signalGroup, signalProcess } from "../system/process-group.js";
import { ownEntry } from "../system/processes.js";
import type { Guard } from "./guard.js";

/** What is run: the program and its arguments, no shell in between. */
export interface Launch {
  readonly program: string;
  readonly args: readonly string[];
  readonly environment: Environment;
}

/** How an application ended, or why it never began. */
export type Ending =
  | { readonly kind: "exited"; readonly status: number }
  | { readonly kind: "signalled"; readonly signal: NodeJS.Signals }
  /** By a person, who typed ctrl-C at its terminal. */
  | { readonly kind: "interrupted"; readonly status: number }
  | { readonly kind: "not started"; readonly status: 126 | 127; readonly reason: string };

/** What a supervisor needs of an application. */
export type Application = Pick<ProcessApplication, keyof ProcessApplication>;

/** How long what an application leaves behind has to end, once it has ended itself. */
const remnantGrace: Millis = seconds(2);

/** How often the agent looks whether a group is gone: the system does not tell. */
const groupInterval: Millis = 20;

/**
 * Node.js gives a child process the agent's process group, or a session without the terminal. A shell with job
 * control gives the application what it needs: a group of its own in the agent's session, in front of the terminal.
 * So a ctrl-C reaches the application alone, and a signal that reaches the agent is meant for the agent.
 *
 * The shell tells the group before the application begins, waits for it, and takes the terminal back. What
 * ctrl-Z suspends goes on at once: no shell could bring it back, and its member would fail meanwhile. A loop
 * would end in bash when its job is suspended again. A lower status means that the terminal is gone. Without
 * a trap all shells but bash end when a ctrl-C ends their job, and leave the terminal without an owner.
 */
const script = `[ -n "$BASH_VERSION" ] || trap : INT
set -m
/bin/sh -c 'echo "$$" >&3; exec 3>&- "$@"' "$0" "$@"
status=$?
resume() { [ "$status" -gt 128 ] && kill -s 0 %1 2>/dev/null && { fg %1 >/dev/null; status=$?; resume; }; }
resume
exit "$status"`;

/** The status by which that shell tells of a ctrl-C. */
const interruptedStatus = 130;

/**
 * One life of the application, from its start until nothing of it is left. It has the agent's standard input,
 * output and error, and leads a process group of its own: a signal reaches all that it started, and none that is
 * meant for the agent. In front of a terminal it takes the agent's place there, and gets what a person types;
 * elsewhere its session is its own as well.
 */
export class ProcessApplication {
  readonly #started = deferred();
  readonly #outlived = deferred();
  readonly #ended = deferred<Ending>();
  /** Resolves once it runs; never if it cannot be started. */
  readonly started = this.#started.promise;
  /** Resolves if it has ended itself while others of its process group are left, which are being ended then. */
  readonly outlived = this.#outlived.promise;
  /** Resolves when it and all that stayed in its process group are gone. Never rejects. */
  readonly ended = this.#ended.promise;
  readonly #guard: Guard;
  readonly #isAtTerminal: boolean;
  #limit: NodeJS.Timeout | undefined;
  /** Has the number of its first process; undefined until that is known, and when nothing is left of it. */
  #group: number | undefined;
  #isStopping = false;
  #killedAt = Number.POSITIVE_INFINITY;

  constructor(launch: Launch, guard: Guard) {
    this.#guard = guard;
    this.#isAtTerminal = isForTerminal(launch);
    this.#start(launch);
  }

  /** undefined if it could not be started. */
  get pid(): number | undefined {
    return this.#group;
  }

  /** Sends a signal to the application itself. */
  signal(signal: NodeJS.Signals): void {
    this.#withGroup((group) => signalProcess(group, signal));
  }

  /** Sends a signal to its whole group, and SIGKILL to what is left after `grace`. */
  stop(signal: NodeJS.Signals, grace: Millis): void {
    if (this.#isStopping) return;
    this.#isStopping = true;
    this.#withGroup((group) => {
      // Interactive shells heed only the end of their terminal, and pass that on to all they have started.
      const heeded = this.#isAtTerminal && ignores(group, signal) ? "SIGHUP" : signal;
      signalGroup(group, heeded);
      // One that was suspended hears nothing else.
      signalGroup(group, "SIGCONT");
      this.#limit = setTimeout(() => this.kill(), Math.min(grace, longestTimer));
    });
  }

  /** Sends SIGKILL to its whole group. */
  kill(): void {
    this.#withGroup((group) => {
      signalGroup(group, "SIGKILL");
      this.#killedAt = Math.min(this.#killedAt, performance.now());
    });
  }

  /** Calls `run` at once, or as soon as the application runs; never if nothing is left of it. */
  #withGroup(run: (group: number) => void): void {
    if (this.#group !== undefined) run(this.#group);
    else void this.started.then(() => this.#group !== undefined && run(this.#group));
  }

  #start(launch: Launch): void {
    const { args, environment, program } = launch;
    const env = this.#guard.expect(environment);
    const fail = (thrown: unknown): void =>
      this.#conclude(notStarted(program, environment, thrown));
    let child: ChildProcess;
    try {
      child = this.#isAtTerminal
        ? spawnAtTerminal({ ...launch, environment: env }, (group) => this.#lead(group))
        : spawn(program, args, { env, stdio: "inherit", detached: true });
    } catch (thrown) {
      // What execve or Node itself refuse: a NUL in an argument, too long a command line.
      fail(thrown);
      return;
    }
    if (child.pid === undefined) {
      child.once("error", fail);
      return;
    }
    child.on("error", () => {});
    child.once("close", (status, signal) => this.#endRemnants(this.#endingOf(status, signal)));
    if (!this.#isAtTerminal) this.#lead(child.pid);
  }

  #lead(group: number): void {
    this.#group = group;
    this.#guard.watch(group);
    this.#started.resolve();
  }

  #endingOf(status: number | null, signal: NodeJS.Signals | null): Ending {
    if (signal !== null) return { kind: "signalled", signal };
    if (this.#isAtTerminal && status === interruptedStatus) return { kind: "interrupted", status };
    return { kind: "exited", status: status ?? 1 };
  }

  /** Workers that outlive their master hold ports that a restart needs. */
  #endRemnants(ending: Ending): void {
    if (this.#isLeft()) {
      this.#outlived.resolve();
      this.stop("SIGTERM", remnantGrace);
    }
    const look = (): void => {
      // A process that is never reaped stays in its group for ever.
      const isHopeless = performance.now() - this.#killedAt > remnantGrace;
      if (this.#isLeft() && !isHopeless) setTimeout(look, groupInterval);
      else this.#conclude(ending);
    };
    look();
  }

  #isLeft(): boolean {
    return this.#group !== undefined && signalGroup(this.#group, 0);
  }

  #conclude(ending: Ending): void {
    clearTimeout(this.#limit);
    this.#group = undefined;
    this.#guard.watch(undefined);
    this.#ended.resolve(ending);
  }
}

/**
 * Whether `launch` is to run in front of a terminal, where a person may sit: the agent does, and there is a
 * shell. What is part of a pipeline stays behind: others in it may need the terminal.
 */
function isForTerminal({ environment, program }: Launch): boolean {
  if (!isatty(0) || !isatty(1)) return false;
  // What cannot be started is found out, and told, without a shell in between.
  if (["/bin/sh", program].some((one) => findInPath(one, environment.PATH) === undefined))
    return false;
  // The group in front is the one that gets what is typed.
  const own = ownEntry();
  return own !== undefined && own.group === own.front;
}

/** Starts it there; `tell` hears which process group it leads. */
export function spawnAtTerminal(
  { args, environment, program }: Launch,
  tell: (group: number) => void,
): ChildProcess {
  const words = ["-c", script, "gossipd-terminal", ...hiddenVariables(environment), program];
  const child = spawn("/bin/sh", [...words, ...args], {
    env: environment,
    stdio: ["inherit", "inherit", "inherit", "pipe"],
  });
  // There are no pipes if no file descriptor was left for them; the child's error says so.
  const [, , , teller] = child.stdio ?? [];
  teller?.once("data", (text: Buffer) => tell(Number(text)));
  return child;
}

/** A shell passes no variables on whose names it could not use itself, such as `discovery.type`: env does. */
function hiddenVariables(environment: Environment): string[] {
  const hidden = Object.entries(environment)
    .filter(([name, value]) => value !== undefined && !/^[A-Za-z_]\w*$/.test(name))
    .map(([name, value]) => `${name}=${value}`);
  return hidden.length === 0 ? [] : ["/usr/bin/env", ...hidden];
}

/** Why `program` could not be started, with a shell's status: 127 if there is none, 126 if it is none. */
function notStarted(program: string, environment: Environment, thrown: unknown): Ending {
  const code = systemCode(thrown);
  const found = placesOf(program, environment.PATH).find((path) => existsSync(path));
  const because = (status: 126 | 127, reason: string): Ending => ({
    kind: "not started",
    status,
    reason: `${JSON.stringify(program)}: ${reason}`,
  });
  if (code === "ENOENT" && found === undefined) {
    return because(127, program.includes("/") ? "no such file" : "no such program in PATH");
  }
  // The system says the same of a program whose interpreter or loader is missing.
  if (code === "ENOENT") return because(126, `the interpreter that ${found} needs is missing`);
  if (code === "EACCES" && found !== undefined && kindOfPath(found) === "folder") {
    return because(126, "is a directory");
  }
  if (code === "EACCES") return because(126, "permission denied: it is not executable for us");
  return because(126, systemFault(thrown));
}
