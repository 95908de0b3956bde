import { fstatSync } from "node:fs";
import type { StructuredLogger } from "../base/log.ts";
import { isExecutable, trySyscall } from "../system/paths.ts";
import type { Environment } from "../system/processes/process-group.ts";
import { shellPath } from "../system/subprocess/private-runtime.ts";

/** The descriptors that the application inherits, and the environment that describes them. */
export interface SocketActivation {
  readonly sockets: readonly number[];
  readonly environment: Environment;
}

const firstDescriptor = 3;

/**
 * Finds the descriptors that the service manager passed to gossipd (see sd_listen_fds(3)). The agent
 * keeps them open, so that connections wait in the backlog while the application restarts.
 */
export function resolveSocketActivation(
  environment: Environment,
  { pid, ppid }: Pick<NodeJS.Process, "pid" | "ppid">,
  log: StructuredLogger,
): SocketActivation {
  const { LISTEN_FDS: count, LISTEN_PID: owner } = environment;
  if (count === undefined) return { sockets: [], environment };
  const ignore = (reason: string): SocketActivation => {
    log.warn({ reason }, "not passing the sockets in LISTEN_FDS to the application");
    return { sockets: [], environment };
  };
  // In a container, LISTEN_PID refers to the init process that starts gossipd.
  const isOwner = owner === undefined || owner === String(pid) || (owner === "1" && ppid === 1);
  if (!isOwner) return ignore(`LISTEN_PID is ${owner}, but the PID of gossipd is ${pid}`);
  if (!/^\d{1,4}$/.test(count)) return ignore("LISTEN_FDS is not a valid number of descriptors");
  const sockets = Array.from({ length: Number(count) }, (_, index) => firstDescriptor + index);
  const missing = sockets.find((fd) => !isInherited(fd));
  if (missing !== undefined) return ignore(`file descriptor ${missing} was not inherited`);
  if (!isExecutable(shellPath)) return ignore("/bin/sh is required to set LISTEN_PID");
  // LISTEN_PIDFDID is a second identifier of the process, which the application would not match.
  return { sockets, environment: { ...environment, LISTEN_PIDFDID: undefined } };
}

/** The first descriptor that was not inherited is Node's own event poll, which has no file type. */
function isInherited(fd: number): boolean {
  const stats = trySyscall(() => fstatSync(fd));
  if (stats === undefined) return false;
  return stats.isSocket() || stats.isFIFO() || stats.isFile() || stats.isCharacterDevice();
}
