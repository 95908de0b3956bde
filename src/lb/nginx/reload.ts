import { open, stat } from "node:fs/promises";
import { get } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { redactUrl } from "../../base/address.js";
import { OperatorError } from "../../base/errors.js";
import type { Millis } from "../../base/units.js";
import { diskError } from "../file/disk.js";
import { FileRefused } from "../proxy.js";
import { oneLine, quoted } from "../values.js";
import { type NginxProcesses, nginxProcesses, serving } from "./installation.js";

/** Polling interval for the process table during a reload. */
const lookEvery: Millis = 20;

/** Maximum number of error log bytes to read after a reload. */
const logBytes = 64 * 1024;

/**
 * Number of consecutive matching responses required, because old and new workers briefly accept
 * connections together.
 */
const enough = 5;

/** Maximum size of a response from the generation location. */
const longestAnswer = 4_096;

/** Timeout of one generation request, and the delay after a response that does not match. */
const patience: Millis = 1_000;
const pause: Millis = 20;

/**
 * Sends SIGHUP to the master, waits until all active workers are new, and returns the new
 * processes.
 *
 * New workers are the only sign of success. If the file is invalid or an address is occupied, nginx
 * only logs an error and keeps the old workers. Throws OperatorError with that log line.
 */
export async function reloadNginx(
  before: NginxProcesses,
  errorLog: string | undefined,
  limit: Millis,
): Promise<NginxProcesses> {
  const { pid, id } = before.master;
  // The log may not exist yet or may be unreadable.
  const logged = errorLog === undefined ? undefined : await stat(errorLog).catch(() => undefined);
  const emergencies = () => emergenciesIn(errorLog, logged?.size).catch(() => []);
  try {
    process.kill(pid, "SIGHUP");
  } catch (error) {
    throw diskError(`cannot tell nginx (process ${pid}) to reload`, error);
  }
  const said = async () => complaintOf(await emergencies());
  const old = new Set(before.workers.map((worker) => worker.id));
  const end = performance.now() + limit;
  for (;;) {
    await sleep(lookEvery);
    const now = await nginxProcesses(pid);
    if (now === undefined || now.master.id !== id) {
      throw new OperatorError(`nginx ended when it was told to reload${await said()}`);
    }
    const workers = serving(now.workers);
    if (workers.length > 0 && workers.every((worker) => !old.has(worker.id))) return now;
    const lines = await emergencies();
    // Bind failures are not final, because nginx retries them for a few seconds.
    if (lines.some((line) => !/ bind\(\) to .* failed /.test(line))) {
      throw new FileRefused(`nginx did not load the file and goes on as before${await said()}`);
    }
    if (performance.now() > end) {
      throw new OperatorError(
        `nginx started no new workers within ${limit} ms and goes on as before${await said()}`,
      );
    }
  }
}

/** Returns the `[emerg]` lines that nginx logged after byte offset `start`. */
async function emergenciesIn(path: string | undefined, start = 0): Promise<readonly string[]> {
  if (path === undefined) return [];
  const file = await open(path, "r");
  try {
    const { size } = await file.stat();
    // Start from the beginning if the log was rotated or truncated.
    const position = size < start ? 0 : start;
    const buffer = Buffer.alloc(Math.min(logBytes, size - position));
    const { bytesRead } = await file.read({ buffer, position });
    const lines = buffer.toString("utf8", 0, bytesRead).split("\n");
    return lines.filter((line) => line.includes("[emerg]"));
  } finally {
    await file.close();
  }
}

/** Formats the first and last `[emerg]` lines as a suffix for an error message. */
function complaintOf(emergencies: readonly string[]): string {
  const lines = emergencies.map((line) => line.replace(/^.*?\[emerg\] (\d+#\d+: )?/, ""));
  if (lines.length === 0) return "; its error log says why, or nothing does";
  return `: ${oneLine([...new Set([lines[0], lines.at(-1)])].join(" | "), 400)}`;
}

/**
 * Polls the generation URL over fresh connections until five consecutive responses match `text`.
 * Throws OperatorError with the last mismatch after `timeout`.
 */
export async function confirmGeneration(url: string, text: string, limit: Millis): Promise<void> {
  const end = performance.now() + limit;
  for (let inRow = 0; inRow < enough; ) {
    const answer = await askGeneration(url).catch((error: unknown) => error);
    if (typeof answer === "string" && isOf(text, answer)) {
      inRow += 1;
      continue;
    }
    inRow = 0;
    const last = answer instanceof Error ? oneLine(answer.message) : quoted(String(answer));
    if (performance.now() > end) {
      throw new OperatorError(
        `nginx loaded the file, but ${redactUrl(url)} answers ${last}, which is not the generation of the file`,
      );
    }
    await sleep(pause);
  }
}

/** Returns true if `response` contains a generation (12 hex digits) that also occurs in `text`. */
function isOf(text: string, answer: string): boolean {
  return (answer.match(/\b[0-9a-f]{12}\b/g) ?? []).some((generation) => text.includes(generation));
}

function askGeneration(url: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const request = get(url, { agent: false, timeout: patience }, (response) => {
      let text = "";
      response.setEncoding("utf8").on("data", (part: string) => {
        text += part;
        if (text.length > longestAnswer) response.destroy();
      });
      response.once("end", () => resolve(text));
      response.once("close", () => resolve(text));
      response.once("error", reject);
    });
    request.once("timeout", () => request.destroy(new Error(`no answer in ${patience} ms`)));
    request.once("error", reject);
  });
}
