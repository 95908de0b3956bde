import { bareUrl } from "../base/address.js";
import { OutputTail } from "../base/output-tail.js";
import { systemFault } from "../base/system-texts.js";
import { longestTimer, type Millis } from "../base/units.js";
import { Child, type ChildEnd } from "../system/child.js";
import { tryConnecting } from "../system/listeners.js";
import type { Environment } from "../system/process-group.js";
import { inTime } from "../system/timers.js";
import type { ReadyCheck } from "./checks.js";

/** What a check found wrong; undefined: nothing. */
type Complaint = string | undefined;

/** How much of what a command says is kept: its last line is told. */
const keptBytes = 512;

/** Runs all checks at once, and resolves with the fault of the first that has one. Never rejects. */
export async function askAll(
  checks: readonly ReadyCheck[],
  timeout: Millis,
  environment: Environment,
): Promise<Complaint> {
  const limit = Math.min(timeout, longestTimer);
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
    return systemFault(thrown);
  }
}

async function askTcp(host: string, port: number, limit: Millis): Promise<Complaint> {
  const fault = await tryConnecting({ host, port }, limit);
  return fault === undefined ? undefined : `TCP ${host}:${port}: ${systemFault(fault)}`;
}

/** A redirection counts as an answer, and is not followed. The certificate is not verified. */
async function askHttp(url: string, limit: Millis): Promise<Complaint> {
  const isSecure = url.startsWith("https:");
  const { request } = isSecure ? await import("node:https") : await import("node:http");
  return await new Promise((resolve) => {
    const headers = { "user-agent": "gossipd", connection: "close" };
    const asking = request(url, { agent: false, headers, rejectUnauthorized: false });
    const end = (fault: Complaint): void => {
      clearTimeout(timer);
      asking.destroy();
      resolve(fault === undefined ? undefined : `GET ${bareUrl(url)}: ${fault}`);
    };
    const timer = setTimeout(() => end(`no answer in ${limit} ms`), limit);
    asking.once("response", ({ statusCode = 0 }) =>
      end(statusCode >= 200 && statusCode < 400 ? undefined : `status ${statusCode}`),
    );
    asking.on("error", (error) => end(systemFault(error)));
    asking.end();
  });
}

/** A command that takes too long is ended, and in any case what it leaves running. */
async function askCommand(
  command: string,
  limit: Millis,
  environment: Environment,
): Promise<Complaint> {
  const tail = new OutputTail(keptBytes);
  const child = new Child(["/bin/sh", "-c", command], {
    env: environment,
    output: (chunk) => tail.write(chunk),
    isBound: true,
  });
  const end = await inTime(limit, child.exited);
  // What each check leaves behind would grow without end.
  child.signal("SIGKILL");
  // What it said last may still be in the pipe.
  await new Promise((resolve) => setImmediate(resolve));
  child.closeOutput();
  const fault = end === undefined ? `no end in ${limit} ms` : complaintAbout(end);
  if (fault === undefined) return undefined;
  const said = Buffer.from(tail.bytes()).toString().trim().split("\n").at(-1)?.trim();
  return `${command.slice(0, 100)}: ${said ? `${fault}: ${said}` : fault}`;
}

function complaintAbout({ fault, signal, status }: ChildEnd): Complaint {
  if (fault !== undefined) return systemFault(fault);
  if (signal !== null) return `ended by ${signal}`;
  return status === 0 ? undefined : `exit status ${status}`;
}
