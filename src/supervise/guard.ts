import { type ChildProcess, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import type { Environment } from "../system/process-group.js";

/** Marks the processes of one start of the application in their environment. */
const markName = "RUN_BY_GOSSIPD";

/**
 * Reads what there is of the application, each time that this changes: the number of its process group,
 * nothing, or, while it is being started and has no number yet, its mark. Ends the last of them when its
 * input ends: then the agent is gone, however it died. Signals that are meant for all of a session or
 * a service leave the guard be. HUP is what interactive shells end by, and pass on to all they have started.
 */
const script = `trap '' HUP INT QUIT TERM USR1 USR2
application=
while read -r next; do application=$next; done
reach() {
  signal=$1
  case $application in
    '') return 1 ;;
    *=*) set -- $(grep -ls "$application" /proc/[0-9]*/environ | tr -dc '0-9\\n') ;;
    *) set -- "-$application" ;;
  esac
  [ "$#" -gt 0 ] && kill -s "$signal" -- "$@" 2>/dev/null
}
reach TERM || exit 0
left=20
while [ "$left" -gt 0 ] && reach 0; do sleep 0.1; left=$((left - 1)); done
reach HUP && sleep 0.1
reach KILL
exit 0`;

/** A shell that ends the application should the agent die without having done so. */
export class Guard {
  readonly #child: ChildProcess;

  constructor() {
    this.#child = spawn("/bin/sh", ["-c", script, "gossipd-guard"], {
      stdio: ["pipe", "ignore", "ignore"],
      detached: true,
    });
    this.#child.unref();
    // Without a shell there is no guard.
    this.#child.on("error", () => {});
    this.#child.stdin?.on("error", () => {});
  }

  /** Told before each start of the application; returns the environment that it needs for that. */
  expect(environment: Environment): Environment {
    const mark = randomUUID();
    this.#tell(`${markName}=${mark}`);
    return { ...environment, [markName]: mark };
  }

  /** The process group that has begun; undefined when it is gone. */
  watch(group: number | undefined): void {
    this.#tell(group === undefined ? "" : String(group));
  }

  /** What is watched then is left alone. */
  end(): void {
    this.watch(undefined);
    this.#child.stdin?.end();
  }

  #tell(line: string): void {
    this.#child.stdin?.write(`${line}\n`);
  }
}
