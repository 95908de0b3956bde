import { OperatorError } from "../../base/errors.js";
import { OutputTail } from "../../base/output-tail.js";
import { type Millis, seconds } from "../../base/units.js";
import { inheritedEnvironment } from "../../handler/handler-input.js";
import { Child } from "../../system/child.js";
import { systemReason } from "../disk/system-errors.js";
import { within } from "../timers.js";

/** Entries of `-retry-join` that begin so are shell commands that print addresses. */
const prefix = "exec=";

const timeout: Millis = seconds(10);

/** More than a thousand addresses; of what is beyond the end counts. */
const outputBytes = 64 * 1_024;
const errorBytes = 1_024;

/** The command of an entry of `-retry-join`; undefined if it is none. */
export function seedCommand(entry: string): string | undefined {
  return entry.startsWith(prefix) ? entry.slice(prefix.length) : undefined;
}

/**
 * The addresses that a shell command prints, with blanks between them, as programs for go-netaddrs do. It is ended
 * after ten seconds, with all that it started. Rejects with {@link OperatorError} if it fails.
 */
export async function runSeedCommand(command: string): Promise<string[]> {
  const [output, errors] = [new OutputTail(outputBytes), new OutputTail(errorBytes)];
  const child = new Child(["/bin/sh", "-c", command], {
    env: inheritedEnvironment(process.env, ""),
    output: (chunk) => output.write(chunk),
    errors: (chunk) => errors.write(chunk),
    isBound: true,
  });
  const ended = await within(timeout, child.ended);
  if (!ended) {
    child.signal("SIGKILL");
    child.closeOutput();
  }
  const { fault, signal, status } = await child.ended;
  if (status === 0 && ended) return textOf(output).split(/\s+/).filter(Boolean);
  const said = textOf(errors).trim().split("\n").at(-1);
  const exit = signal ?? (fault ? systemReason(fault) : `exit status ${status}`);
  const parts = [prefix + command, ended ? exit : "it took too long", said];
  throw new OperatorError(parts.filter(Boolean).join(": "));
}

function textOf(tail: OutputTail): string {
  return Buffer.from(tail.bytes()).toString();
}
