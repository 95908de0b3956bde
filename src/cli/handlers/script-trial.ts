import { spawnSync } from "node:child_process";
import { closeSync, constants, mkdtempSync, openSync, readSync, rmSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { getErrnoCode } from "../../base/system-errors.js";
import type { Bytes, Millis } from "../../base/units.js";
import { ScriptRun, type ScriptRunOptions } from "../../handlers/script/script-run.js";
import { signalProcess } from "../../system/process-group.js";
import { listProcesses } from "../../system/processes.js";

/**
 * Maximum amount of input that is written to a pipe in advance, which must fit into a Linux pipe
 * buffer. Larger input is streamed, so the number of bytes that the script did not read is then
 * unknown.
 */
const pipeCapacityBytes = 60_000;

type TrialInput = Pick<ScriptRunOptions, "script" | "cwd" | "environment" | "timeout"> & {
  readonly stdin: Bytes;
};

/** Result of one test run of a script. The field names are part of the JSON output. */
export interface ScriptTestRunResult {
  readonly output: string;
  readonly exitStatus: number | null;
  readonly failure: string | null;
  readonly tookMillis: Millis;
  readonly isTimedOut: boolean;
  /**
   * How long another process held the output open after the script exited. Included in
   * `tookMillis`.
   */
  readonly heldMillis: Millis;
  /** Number of stdin bytes that the script did not read, or null if unknown. */
  readonly unreadBytes: number | null;
  /** Processes that the script left running. They were terminated after the run. */
  readonly leftBehind: readonly { readonly pid: number; readonly name: string }[];
}

/** Runs a script to completion as the agent would, and records how it behaved. */
export async function runScriptUnderTest(input: TrialInput): Promise<ScriptTestRunResult> {
  const pipe = input.stdin.length <= pipeCapacityBytes ? openPipe(input.stdin) : undefined;
  try {
    const startedAt = performance.now();
    const run = new ScriptRun({ ...input, stdin: pipe?.scriptFd ?? input.stdin });
    const exitedAt = await run.child.exited.then(() => performance.now());
    const { exitStatus, failure = null, output } = await run.result;
    const endedAt = performance.now();
    const tookMillis = Math.round(endedAt - startedAt);
    const heldMillis = Math.round(endedAt - exitedAt);
    const unreadBytes = pipe === undefined ? null : countUnreadBytes(pipe.inspectFd);
    const leakedProcesses = await terminateSession(run.child.pid);
    const text = Buffer.from(output).toString("utf8");
    const times = { tookMillis, isTimedOut: run.isTimedOut, heldMillis };
    return {
      output: text,
      exitStatus,
      failure,
      ...times,
      unreadBytes,
      leftBehind: leakedProcesses,
    };
  } finally {
    if (pipe !== undefined) for (const fd of Object.values(pipe)) closeSync(fd);
  }
}

/**
 * Creates a FIFO, fills it with `stdin` and closes the write end, so that the script sees EOF.
 * Returns undefined if named pipes are unavailable.
 */
function openPipe(stdin: Bytes): { scriptFd: number; inspectFd: number } | undefined {
  const directory = mkdtempSync(join(tmpdir(), "gossipd-stdin-"));
  try {
    const path = join(directory, "stdin");
    if (spawnSync("mkfifo", [path]).status !== 0) return undefined;
    const inspectFd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
    const writer = openSync(path, "w");
    const scriptFd = openSync(path, "r");
    writeSync(writer, stdin);
    closeSync(writer);
    return { scriptFd, inspectFd };
  } finally {
    rmSync(directory, { recursive: true });
  }
}

function countUnreadBytes(fd: number): number {
  try {
    return readSync(fd, Buffer.alloc(pipeCapacityBytes));
  } catch (error) {
    if (getErrnoCode(error) === "EAGAIN") return 0;
    throw error;
  }
}

/**
 * Terminates and returns the remaining processes in the script's session. Finds none on systems
 * without /proc.
 */
async function terminateSession(
  leader: number | undefined,
): Promise<ScriptTestRunResult["leftBehind"]> {
  if (leader === undefined) return [];
  const remaining = (await listProcesses()).filter(({ session }) => session === leader);
  for (const { pid } of remaining) signalProcess(pid, "SIGTERM");
  return remaining.map(({ name, pid }) => ({ pid, name }));
}
