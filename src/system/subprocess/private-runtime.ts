/**
 * The archive and the image carry their own C library, shell and basic tools next to Node.js (see
 * scripts/package/layout.ts). The Debian package and an npm installation use those of the system.
 */
import { existsSync, readFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import type { Environment } from "../processes/process-group.ts";

/** The archive's launcher starts Node.js through a dynamic loader, which is then `process.execPath`. */
const isStartedByLoader = /^ld(64|-.*)?\.so/.test(basename(process.execPath));

/** The path of the running Node.js. To start it again, use {@link getNodeCommand}. */
export const nodePath: string = isStartedByLoader ? process.argv0 : process.execPath;

/** The loader's options, followed by the path of Node.js. Empty if `--title` has overwritten them. */
const loaderArguments = isStartedByLoader ? readLoaderArguments() : [];

const toolsDirectory = join(dirname(nodePath), "libexec");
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

/** Returns the command that starts another process of this Node.js, with the same C library. */
export function getNodeCommand(...args: readonly string[]): [string, ...string[]] {
  return [loaderArguments.length > 0 ? process.execPath : nodePath, ...loaderArguments, ...args];
}

/**
 * Returns the environment for another process of this Node.js. A library in LD_PRELOAD is built for
 * the system's C library, and may fail to load with the bundled one.
 */
export function hideSystemPreload(env: Environment): Environment {
  return hasPrivateRuntime ? { ...env, LD_PRELOAD: undefined } : env;
}

function readLoaderArguments(): string[] {
  const args = readFileSync("/proc/self/cmdline", "utf8").split("\0");
  return args.slice(1, args.indexOf(nodePath) + 1);
}
