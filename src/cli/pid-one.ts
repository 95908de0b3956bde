import { constants as system } from "node:os";
import { dirname, join } from "node:path";
import { isExecutable } from "../system/paths.js";

/** Small programs that are made to be a container's first process; all of them take `-- PROGRAM ARGS...`. */
const inits = [
  join(dirname(process.execPath), "tini"),
  "/usr/bin/tini-static",
  "/usr/bin/tini",
  "/sbin/tini",
  "/usr/bin/catatonit",
  "/usr/bin/dumb-init",
];

/**
 * The same in the shell's words. What runs in the background has no standard input there unless it is
 * given one by another number; `wait` ends with each signal, and reaps whatever has ended meanwhile. A
 * signal that comes before there is a child is kept for it.
 */
const shellInit = `pass() { [ -n "$child" ] && kill -s "$1" "$child" 2>/dev/null || told=$1; }
for signal in HUP INT QUIT USR1 USR2 ALRM TERM CONT WINCH; do
  trap "pass $signal" "$signal"
done
child= told=
exec 3<&0
"$@" <&3 3<&- &
child=$!
exec 3<&-
[ -z "$told" ] || kill -s "$told" "$child"
while :; do
  wait "$child"
  status=$?
  kill -s 0 "$child" 2>/dev/null || break
done
exit "$status"`;

/**
 * The first process of a container inherits all that lose their parents there, and Node.js waits for none
 * but its own children: they would stay as zombies. So where the program is the first, another takes its
 * place and starts it again: at once, since until then the system drops signals that have no handler.
 */
export function leavePidOne(): void {
  if (process.platform !== "linux") return;
  const self = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
  const init = inits.find(isExecutable);
  const program = init ?? "/bin/sh";
  const args = init === undefined ? ["sh", "-c", shellInit, "gossipd-init"] : [init, "--"];
  // Node.js has this from 22.15 on.
  const { execve } = process as { execve?: (file: string, args: readonly string[]) => never };
  // An argument that is not UTF-8 has lost its bytes to Node.js, and has them in this process alone.
  const isWhole = self.every((text) => !text.includes("\ufffd"));
  if (execve !== undefined && isWhole && isExecutable(program)) {
    execve.call(process, program, [...args, ...self]);
  }
  endBySignals();
}

/** Elsewhere the system does so while nothing else listens. */
function endBySignals(): void {
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    process.on(signal, () => {
      if (process.listenerCount(signal) === 1) process.exit(128 + system.signals[signal]);
    });
  }
}

/** Says so if the program is the first process all the same. */
export function warnAsPidOne(warn: (text: string) => void): void {
  if (process.pid !== 1) return;
  warn(
    "==> Warning: nobody reaps zombies here, as this is process 1 of its container: start it with an init such as tini, or by docker run --init\n",
  );
}
