import { basename } from "node:path";
import { formatSystemError, getErrnoCode } from "../base/system-errors.ts";
import { stripEscapeSequences } from "../base/text/escape-sequences.ts";
import { pluralize } from "../base/text/format-text.ts";
import { formatDuration } from "../base/time/duration.ts";
import type { Bytes, Millis } from "../base/units.ts";
import { defaultSearchPath, findInPath } from "../system/paths.ts";
import type { Environment } from "../system/processes/process-group.ts";
import type { Credentials } from "../system/processes/trust.ts";
import { OutputTailBuffer } from "../system/subprocess/output-tail.ts";
import { getNodeCommand } from "../system/subprocess/private-runtime.ts";
import { Subprocess, type SubprocessExit } from "../system/subprocess/subprocess.ts";
import { raceTimeout } from "../system/timers.ts";
import { omitDeletedDirectory } from "../system/working-directory.ts";
import { sanitizeLine } from "./model/validation.ts";

export interface RunProgramOptions {
  /** Time after which the program's whole process group is killed with SIGKILL. */
  readonly timeout: Millis;
  readonly cwd?: string | undefined;
  /**
   * The program's complete environment. PATH is set separately (see {@link buildSearchPath}).
   * Defaults to the environment of this process.
   */
  readonly env?: Environment;
  /**
   * The user as whom to run the program. The environment then defaults to an empty one, because
   * ours may contain secrets.
   */
  readonly user?: Credentials | undefined;
  /** Receives all of stdout. If set, {@link ProgramResult.output} contains only stderr. */
  readonly onStdout?: (chunk: Bytes) => void;
}

export interface ProgramResult {
  /** Exit code, or undefined if the program did not start or was killed by a signal. */
  readonly code: number | undefined;
  readonly signal: NodeJS.Signals | undefined;
  readonly timedOut: boolean;
  /** Combined stdout and stderr, or the spawn error. */
  readonly output: string;
  /** Whether the executable was not found. */
  readonly missing: boolean;
  /**
   * One-line failure description that includes the program's output, or undefined if it exited with
   * 0.
   */
  readonly failure: string | undefined;
}

/** Number of bytes kept from each end of a program's output. */
const outputLimitBytes = 8 * 1024;

/**
 * How long the pipes may stay open after the program exits. Its child processes may still hold
 * them.
 */
const pipeGrace: Millis = 250;

/**
 * A Node.js script that switches to another user and runs a program. The `uid` option of `spawn`
 * would drop the supplementary groups, through which a proxy may read its keys. The program's
 * environment arrives on stdin, so that it has no effect while the script is still privileged.
 */
const switchUserScript = `
const { argv, cwd, env, user } = JSON.parse(require("node:fs").readFileSync(0, "utf8"));
process.setgroups(user.groups);
process.setgid(user.gid);
process.setuid(user.uid);
const { error, signal, status } = require("node:child_process").spawnSync(argv[0], argv.slice(1), {
  cwd,
  env,
  stdio: ["ignore", 1, 2],
});
if (error) console.error(error.message);
if (signal) process.kill(process.pid, signal);
process.exitCode = status ?? 126;
`;

/**
 * Runs a program to completion, without a shell and with an empty stdin. Never rejects. Processes
 * that it leaves behind, such as a daemonised proxy, are killed only on timeout.
 */
export async function runProgram(
  argv: readonly string[],
  { cwd, user, env = user ? {} : process.env, onStdout, timeout }: RunProgramOptions,
): Promise<ProgramResult> {
  const output = new CappedOutput();
  const PATH = buildSearchPath();
  const launch = { cwd: omitDeletedDirectory(cwd), env: { ...env, PATH } };
  const [program = ""] = argv;
  const finish = (exit: SubprocessExit, timedOut = false): ProgramResult => {
    const result = {
      code: exit.status ?? undefined,
      signal: exit.signal ?? undefined,
      timedOut,
      output: exit.spawnError === undefined ? output.text() : formatSystemError(exit.spawnError),
      missing: getErrnoCode(exit.spawnError) === "ENOENT",
    };
    return { ...result, failure: describeFailure(program, timeout, result) };
  };
  // The script that switches users would report a missing program as a failure of its own.
  if (user !== undefined && findInPath(program, PATH) === undefined) {
    const spawnError = Object.assign(new Error("not found"), { code: "ENOENT" });
    return finish({ status: null, signal: null, spawnError });
  }
  const stdin = user && Buffer.from(JSON.stringify({ ...launch, argv, user }));
  const child = new Subprocess(stdin ? getNodeCommand("-e", switchUserScript) : argv, {
    ...(stdin ? { cwd: "/", env: {}, stdin } : launch),
    onOutput: onStdout ?? ((chunk) => output.write(chunk)),
    onStderr: (chunk) => output.write(chunk),
  });
  void child.exited.then(() => setTimeout(() => child.closeOutput(), pipeGrace).unref());
  const exit = await raceTimeout(timeout, child.closed);
  if (exit !== undefined) return finish(exit);
  child.signal("SIGKILL");
  // Wait only briefly, because a process in uninterruptible sleep does not exit.
  const killed = await raceTimeout(pipeGrace, child.closed);
  child.closeOutput();
  return finish(killed ?? { status: null, signal: null }, true);
}

/**
 * Returns PATH with the sbin directories appended. Proxies are installed there, but an unprivileged
 * user's PATH usually omits them.
 */
export function buildSearchPath(): string {
  return [process.env.PATH ?? defaultSearchPath, "/usr/local/sbin", "/usr/sbin"].join(":");
}

/**
 * Keeps the head and the tail of a program's output. The first error is usually in the head and the
 * summary in the tail.
 */
class CappedOutput {
  readonly #head = new OutputTailBuffer(outputLimitBytes);
  readonly #tail = new OutputTailBuffer(outputLimitBytes);

  write(chunk: Bytes): void {
    const remaining = outputLimitBytes - this.#head.total;
    this.#head.write(chunk.subarray(0, remaining));
    this.#tail.write(chunk.subarray(remaining));
  }

  text(): string {
    const omitted = this.#tail.total - outputLimitBytes;
    const parts = [this.#head, this.#tail].map((part) => Buffer.from(part.bytes()).toString());
    return parts.join(omitted > 0 ? `\n[${pluralize(omitted, "byte")} omitted]\n` : "");
  }
}

function describeFailure(program: string, timeout: Millis, result: Omit<ProgramResult, "failure">) {
  if (result.code === 0 && !result.timedOut) return undefined;
  const name = sanitizeLine(basename(program), 60);
  if (result.missing) return `command not found: ${sanitizeLine(program)}`;
  const summary = summarizeOutput(result.output);
  const suffix = summary === "" ? "" : `: ${summary}`;
  if (result.timedOut)
    return `${name} timed out after ${formatDuration(timeout)} and was killed${suffix}`;
  if (result.signal !== undefined) return `${name} was killed by ${result.signal}${suffix}`;
  if (result.code === undefined) return `${name} could not be started${suffix}`;
  return `${name} exited with status ${result.code}${suffix}`;
}

/** Joins the lines that look like errors into one line, or all lines if none does. */
function summarizeOutput(output: string): string {
  const lines = stripEscapeSequences(output)
    .split("\n")
    .filter((line) => line.trim() !== "");
  const errorLines = lines.filter((line) => /\b(alert|emerg|crit|error|fatal)\b/i.test(line));
  return sanitizeLine((errorLines.length > 0 ? errorLines : lines).join(" | "), 600);
}
