import { basename } from "node:path";
import { OutputTail } from "../base/output-tail.js";
import { systemCode, systemFault } from "../base/system-texts.js";
import type { Bytes, Millis } from "../base/units.js";
import { Child, type ChildEnd } from "../system/child.js";
import { defaultPath } from "../system/paths.js";
import type { Environment } from "../system/process-group.js";
import { inTime } from "../system/timers.js";
import { oneLine } from "./values.js";

export interface ProgramLimits {
  /** Then it is ended by SIGKILL, with all that it started and that stayed in its process group. */
  readonly timeout: Millis;
  readonly cwd?: string;
  /** The whole environment but the PATH; that of this process if it is not given. */
  readonly env?: Environment;
}

export interface ProgramResult {
  /** undefined if it did not start or was ended by a signal. */
  readonly code: number | undefined;
  readonly signal: NodeJS.Signals | undefined;
  readonly timedOut: boolean;
  /** What it wrote to stdout and stderr, or why it could not be started. */
  readonly output: string;
  /** There is no such program. */
  readonly missing: boolean;
  /** Why the run counts as failed, on one line with the program's own words; undefined if it ended with 0. */
  readonly failure: string | undefined;
}

/** So much is kept of the beginning of a program's output, and as much of its end. */
const keptBytes = 8 * 1024;

/** How long pipes may stay open after the program's end: what it left behind may hold them. */
const pipeGrace: Millis = 250;

/**
 * Runs a program to its end: its arguments as they are, nothing on its standard input. Never rejects. What it
 * leaves running on purpose (a proxy that went to the background) is not touched, unless the time was over.
 */
export async function runProgram(
  argv: readonly string[],
  { cwd, env = process.env, timeout }: ProgramLimits,
): Promise<ProgramResult> {
  const output = new CappedOutput();
  const child = new Child(argv, {
    cwd,
    env: { ...env, PATH: searchPath() },
    output: (chunk) => output.write(chunk),
  });
  void child.exited.then(() => setTimeout(() => child.closeOutput(), pipeGrace).unref());
  const end = await inTime(timeout, child.ended);
  const { fault, signal, status } = end ?? (await kill(child));
  const result = {
    code: status ?? undefined,
    signal: signal ?? undefined,
    timedOut: end === undefined,
    output: fault === undefined ? output.text() : systemFault(fault),
    missing: systemCode(fault) === "ENOENT",
  };
  return { ...result, failure: runFailure(argv[0] ?? "", timeout, result) };
}

/** A process that hangs in the kernel does not even end by SIGKILL: it is not waited for. */
async function kill(child: Child): Promise<ChildEnd> {
  child.signal("SIGKILL");
  const end = await inTime(pipeGrace, child.ended);
  child.closeOutput();
  return end ?? { status: null, signal: null };
}

/** Proxies are where the PATH of an ordinary user does not lead. */
function searchPath(): string {
  return [process.env.PATH ?? defaultPath, "/usr/local/sbin", "/usr/sbin"].join(":");
}

/** The first and the last bytes of an output: the first fault is at its beginning, the verdict at its end. */
class CappedOutput {
  readonly #head = new OutputTail(keptBytes);
  readonly #tail = new OutputTail(keptBytes);

  write(chunk: Bytes): void {
    const room = keptBytes - this.#head.total;
    this.#head.write(chunk.subarray(0, room));
    this.#tail.write(chunk.subarray(room));
  }

  text(): string {
    const left = this.#tail.total - keptBytes;
    const parts = [this.#head, this.#tail].map((part) => Buffer.from(part.bytes()).toString());
    return parts.join(left > 0 ? `\n[${left} bytes left out]\n` : "");
  }
}

function runFailure(program: string, timeout: Millis, result: Omit<ProgramResult, "failure">) {
  if (result.code === 0 && !result.timedOut) return undefined;
  const name = oneLine(basename(program), 60);
  if (result.missing) return `there is no program ${oneLine(program)}`;
  const words = tellingLines(result.output);
  const said = words === "" ? "" : `: ${words}`;
  if (result.timedOut) return `${name} did not end within ${timeout} ms and was killed${said}`;
  if (result.signal !== undefined) return `${name} was ended by ${result.signal}${said}`;
  if (result.code === undefined) return `${name} could not be started${said}`;
  return `${name} ended with status ${result.code}${said}`;
}

/** The lines that say what is wrong, if any do; all of them otherwise. */
function tellingLines(output: string): string {
  const lines = output.split("\n").filter((line) => line.trim() !== "");
  const faults = lines.filter((line) => /\b(alert|emerg|crit|error|fatal)\b/i.test(line));
  return oneLine((faults.length > 0 ? faults : lines).join(" | "), 600);
}
