import { redactUrl } from "../base/cluster/address.js";
import { formatSystemError } from "../base/system-errors.js";
import { formatDuration } from "../base/time/duration.js";
import type { Millis } from "../base/units.js";
import { OutputTailBuffer } from "../system/output-tail.js";
import { shellPath } from "../system/private-runtime.js";
import { probeUrl, tryConnect } from "../system/probe.js";
import type { Environment } from "../system/process-group.js";
import { Subprocess, type SubprocessExit } from "../system/subprocess.js";
import { raceTimeout } from "../system/timers.js";
import type { ReadinessCheck } from "./checks.js";

/** The reason why a check failed, or undefined if it passed. */
type CheckFailure = string | undefined;

/** Amount of command output to retain. Only the last line is reported. */
const maxOutputBytes = 512;

/**
 * Runs all checks concurrently and resolves with the first failure in list order, if any. Never
 * rejects.
 */
export async function runReadinessChecks(
  checks: readonly ReadinessCheck[],
  timeout: Millis,
  environment: Environment,
): Promise<CheckFailure> {
  const failures = await Promise.all(checks.map((check) => runCheck(check, timeout, environment)));
  return failures.find((failure) => failure !== undefined);
}

async function runCheck(
  check: ReadinessCheck,
  timeout: Millis,
  environment: Environment,
): Promise<CheckFailure> {
  try {
    switch (check.kind) {
      case "tcp":
        return await checkTcp(check.host, check.port, timeout);
      case "http":
        return await checkHttp(check.target, timeout);
      case "exec":
        return await checkCommand(check.target, timeout, environment);
    }
  } catch (error) {
    return formatSystemError(error);
  }
}

async function checkTcp(host: string, port: number, timeout: Millis): Promise<CheckFailure> {
  const failure = await tryConnect({ host, port }, timeout);
  return failure === undefined ? undefined : `TCP ${host}:${port}: ${formatSystemError(failure)}`;
}

/** Sends a GET request and passes on a 2xx or 3xx status. */
async function checkHttp(url: string, timeout: Millis): Promise<CheckFailure> {
  const failure = await probeUrl(url, timeout, ({ statusCode = 0 }) =>
    statusCode >= 200 && statusCode < 400 ? undefined : `status ${statusCode}`,
  ).catch(formatSystemError);
  return failure === undefined ? undefined : `GET ${redactUrl(url)}: ${failure}`;
}

/**
 * Runs a shell command and passes if it exits with 0. Its process group is killed on timeout and
 * after it exits.
 */
async function checkCommand(
  command: string,
  timeout: Millis,
  environment: Environment,
): Promise<CheckFailure> {
  const tail = new OutputTailBuffer(maxOutputBytes);
  const child = new Subprocess([shellPath, "-c", command], {
    env: environment,
    onOutput: (chunk) => tail.write(chunk),
    killOnExit: true,
  });
  const exit = await raceTimeout(timeout, child.exited);
  // Kill leftover processes, which would otherwise accumulate with every check.
  child.signal("SIGKILL");
  // Drain any output that is still in the pipe.
  await new Promise((resolve) => setImmediate(resolve));
  child.closeOutput();
  const failure =
    exit === undefined ? `timed out after ${formatDuration(timeout)}` : describeExit(exit);
  if (failure === undefined) return undefined;
  const lastLine = Buffer.from(tail.bytes()).toString().trim().split("\n").at(-1)?.trim();
  return `${command.slice(0, 100)}: ${lastLine ? `${failure}: ${lastLine}` : failure}`;
}

function describeExit({ spawnError: failure, signal, status }: SubprocessExit): CheckFailure {
  if (failure !== undefined) return formatSystemError(failure);
  if (signal !== null) return `terminated by ${signal}`;
  return status === 0 ? undefined : `exit status ${status}`;
}
