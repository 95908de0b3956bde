import { dirname } from "node:path";
import { findInPath, getPathKind } from "../../system/paths.ts";
import { type FindingCollector, quotePath } from "../finding.ts";
import { explainMissingPath } from "./paths.ts";

/** The working directory and PATH with which a command runs. */
export interface ExecutionEnvironment {
  readonly cwd: string;
  readonly path: string;
}

/** System program directories, which an unprivileged user's PATH may omit. */
export const systemSearchPath = "/usr/local/sbin:/usr/sbin:/sbin:/usr/local/bin:/usr/bin:/bin";

/** Like {@link findInPath}, but also searches the system directories. */
export function findInPathOrSystemDirectories(name: string, path: string): string | undefined {
  return findInPath(name, `${path}:${systemSearchPath}`);
}

/** Returns the dynamic loader (PT_INTERP) of an ELF executable, or undefined if it has none. */
export function readElfInterpreter(program: Buffer): string | undefined {
  const isElf = program.length >= 64 && program.toString("latin1", 0, 4) === "\x7fELF";
  // Only 64-bit little-endian executables are supported.
  if (!isElf || program[4] !== 2 || program[5] !== 1) return undefined;
  const offset = Number(program.readBigUInt64LE(32));
  const size = program.readUInt16LE(54);
  const count = program.readUInt16LE(56);
  for (let index = 0; index < count; index += 1) {
    const headerOffset = offset + index * size;
    if (headerOffset + 40 > program.length) return undefined;
    if (program.readUInt32LE(headerOffset) !== 3) continue;
    const start = Number(program.readBigUInt64LE(headerOffset + 8));
    const length = Number(program.readBigUInt64LE(headerOffset + 32));
    return program.toString("latin1", start, start + length).replace(/\0.*$/s, "");
  }
  return undefined;
}

/** Returns an install command for a missing program. */
export function formatInstallHint(name: string): string {
  if (!["haproxy", "keepalived", "nginx"].includes(name)) return `install ${name}`;
  return `apt-get install ${name}   (or: apk add ${name}, dnf install ${name})`;
}

/**
 * Returns the path of a proxy's executable. If it is not found, adds a failure to `findings` and
 * returns undefined.
 */
export function findProxyExecutable(
  binary: string,
  path: string,
  findings: FindingCollector,
): string | undefined {
  const resolved = findInPath(binary, path);
  if (resolved !== undefined) return resolved;
  if (binary.includes("/")) {
    const cause =
      getPathKind(binary) === "missing" ? explainMissingPath(binary) : "the file is not executable";
    findings.fail(`cannot execute ${binary}`, {
      cause,
      remedy: [
        'set the balancer\'s "binary" to the path of the executable',
        `or, if the path is correct: chmod +x ${quotePath(binary)}`,
      ],
    });
    return undefined;
  }
  const systemPath = findInPath(binary, systemSearchPath);
  if (systemPath !== undefined) {
    findings.warn(
      `${binary} is installed at ${systemPath} but is not in the agent's PATH (${path})`,
      {
        remedy: `start the agent with PATH=$PATH:${dirname(systemPath)}, or set "binary": "${systemPath}"`,
      },
    );
    return systemPath;
  }
  findings.fail(`${binary} is not installed`, {
    cause: "the executable is required to validate the configuration and serve traffic",
    remedy: [
      formatInstallHint(binary),
      'or, if it is installed elsewhere, set "binary" to its path',
    ],
  });
  return undefined;
}
