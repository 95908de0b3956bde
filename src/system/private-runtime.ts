/**
 * The archive, the Debian package and the image carry their own C library, shell and basic tools
 * next to Node.js (see scripts/package/layout.ts). An npm installation has none of these.
 */
import { existsSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import type { Environment } from "./process-group.js";

const toolsDirectory = join(dirname(process.execPath), "libexec");
const hasPrivateRuntime = existsSync(join(toolsDirectory, "sh"));

/** Returns `path`, or the bundled program of the same name if the system does not have it. */
export function resolveSystemProgram(path: "/bin/sh" | "/usr/bin/env"): string {
  return hasPrivateRuntime && !existsSync(path) ? join(toolsDirectory, basename(path)) : path;
}

/** The shell that runs handlers and other command lines. */
export const shellPath = resolveSystemProgram("/bin/sh");

/** Returns the directories in which that shell finds commands, given the PATH that it inherits. */
export function getShellSearchPath(path: string): string {
  return shellPath === "/bin/sh" ? path : `${path}:${toolsDirectory}`;
}

/**
 * Returns the environment for another process of this Node.js. A library in LD_PRELOAD is built for
 * the system's C library, and may fail to load with the bundled one.
 */
export function hideSystemPreload(env: Environment): Environment {
  return hasPrivateRuntime ? { ...env, LD_PRELOAD: undefined } : env;
}
