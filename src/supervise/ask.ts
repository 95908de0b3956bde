import { redactUrl } from "../base/address.js";
import { OutputTail } from "../base/output-tail.js";
import { formatSystemError } from "../base/system-texts.js";
import { type Millis, maxTimerDelay } from "../base/units.js";
import { Child, type ChildExit } from "../system/child.js";
import { tryConnect } from "../system/listeners.js";
import type { Environment } from "../system/process-group.js";
import { raceTimeout } from "../system/timers.js";
import type { ReadyCheck } from "./checks.js";

/** The reason why a check failed, or undefined if it passed. */
type Complaint = string | undefined;

/** Amount of command output to retain. Only the last line is reported. */
const keptBytes = 512;

/**
 * Runs all checks concurrently and resolves with the first failure in list order, if any. Never
 * rejects.
 */
export async function askAll(
  checks: readonly ReadyCheck[],
  timeout: Millis,
  environment: Environment,
): Promise<Complaint> {
  const limit = Math.min(timeout, maxTimerDelay);
  const faults = await Promise.all(checks.map((check) => runCheck(check, limit, environment)));
  return faults.find((fault) => fault !== undefined);
}

async function runCheck(
  check: ReadyCheck,
  limit: Millis,
  environment: Environment,
): Promise<Complaint> {
  try {
    switch (check.kind) {
      case "tcp":
        return await askTcp(check.host, check.port, limit);
      case "http":
        return await askHttp(check.target, limit);
      case "exec":
        return await askCommand(check.target, limit, environment);
    }
  } catch (thrown) {
    return formatSystemError(thrown);
  }
}

async function askTcp(host: string, port: number, limit: Millis): Promise<Complaint> {
  const fault = await tryConnect({ host, port }, limit);
  return fault === undefined ? undefined : `TCP ${host}:${port}: ${formatSystemError(fault)}`;
}

/**
 * Passes on a 2xx or 3xx status. Redirects are not followed and TLS certificates are not verified.
 */
async function askHttp(url: string, limit: Millis): Promise<Complaint> {
  const isSecure = url.startsWith("https:");
  const { request } = isSecure ? await import("node:https") : await import("node:http");
  return await new Promise((resolve) => {
    const headers = { "user-agent": "gossipd", connection: "close" };
    const asking = request(url, { agent: false, headers, rejectUnauthorized: false });
    const end = (fault: Complaint): void => {
      clearTimeout(timer);
      asking.destroy();
      resolve(fault === undefined ? undefined : `GET ${redactUrl(url)}: ${fault}`);
    };
    const timer = setTimeout(() => end(`no answer in ${limit} ms`), limit);
    asking.once("response", ({ statusCode = 0 }) =>
      end(statusCode >= 200 && statusCode < 400 ? undefined : `status ${statusCode}`),
    );
    asking.on("error", (error) => end(formatSystemError(error)));
    asking.end();
  });
}

/**
 * Runs a shell command and passes if it exits with 0. Its process group is killed on timeout and
 * after it exits.
 */
async function askCommand(
  command: string,
  limit: Millis,
  environment: Environment,
): Promise<Complaint> {
  const tail = new OutputTail(keptBytes);
  const child = new Child(["/bin/sh", "-c", command], {
    env: environment,
    onOutput: (chunk) => tail.write(chunk),
    killOnExit: true,
  });
  const end = await raceTimeout(limit, child.exited);
  // Kill leftover processes, which would otherwise accumulate with every check.
  child.signal("SIGKILL");
  // Drain any output that is still in the pipe.
  await new Promise((resolve) => setImmediate(resolve));
  child.closeOutput();
  const fault = end === undefined ? `no end in ${limit} ms` : complaintAbout(end);
  if (fault === undefined) return undefined;
  const said = Buffer.from(tail.bytes()).toString().trim().split("\n").at(-1)?.trim();
  return `${command.slice(0, 100)}: ${said ? `${fault}: ${said}` : fault}`;
}

function complaintAbout({ spawnError: fault, signal, status }: ChildExit): Complaint {
  if (fault !== undefined) return formatSystemError(fault);
  if (signal !== null) return `ended by ${signal}`;
  return status === 0 ? undefined : `exit status ${status}`;
}
