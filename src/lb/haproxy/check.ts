import { OperatorError } from "../../base/errors.js";
import type { Millis } from "../../base/units.js";
import { maskOf, openFilesLimit, procText } from "../../system/processes.js";
import { runProgram } from "../run-program.js";
import { oneLine } from "../values.js";
import { fieldOf } from "./answers.js";
import { serversOf } from "./config-servers.js";
import type { ConfigText } from "./config-text.js";
import { configCheckErrorCode } from "./replies.js";
import type { AroundHaproxy } from "./start.js";

/** An error shows so many of the checker's lines; the others repeat them. */
const mostLines = 3;

/** Asks HAProxy itself whether the text in `staged` is right for its file. Throws OperatorError with its words. */
export async function checkHaproxy(
  around: AroundHaproxy,
  binary: string,
  staged: string,
  timeout: Millis,
): Promise<void> {
  const { file } = around;
  const { folder: cwd, variables: env } = around.start;
  const argv = [binary, "-c", ...around.filesWith(staged).flatMap((path) => ["-f", path])];
  const result = await runProgram(argv, { timeout, cwd, env });
  if (result.missing) {
    throw new OperatorError(
      `cannot check ${file}: there is no program ${binary}; install HAProxy or give its path as "binary"`,
    );
  }
  const words = alertsIn(result.output, staged, file);
  if (result.timedOut) {
    throw new OperatorError(
      `cannot check ${file}: ${binary} -c did not end within ${timeout} ms (names that are looked up?); ${words}`,
      { code: configCheckErrorCode(words) },
    );
  }
  if (result.code === 0) return;
  const how =
    result.code === undefined ? (result.signal ?? "could not be started") : `status ${result.code}`;
  throw new OperatorError(`HAProxy refuses ${file} (${how}): ${words}`, {
    code: configCheckErrorCode(words),
  });
}

/** Lines that only say that there were others. */
const verdicts =
  /^config : (Error\(s\) found in configuration file|Fatal errors found in configuration)/;

/** The checker's own lines that say what is wrong, with the name of the real file in them. */
export function alertsIn(output: string, staged: string, file: string): string {
  const lines = output.split("\n").filter((line) => line.trim() !== "");
  const alerts = lines.flatMap((line) => {
    const words = /^\[ALERT\]\s*\([^)]*\)\s*:\s*(.*)$/.exec(line)?.[1];
    return words === undefined || verdicts.test(words) ? [] : [words];
  });
  const telling = alerts.length > 0 ? alerts : lines;
  if (telling.length === 0) return "it says nothing";
  const shown = telling.slice(0, mostLines).map((line) => {
    const plain = line.replaceAll(staged, file).replace(/^config : /, "");
    return oneLine(plain, 300);
  });
  const more = telling.length - shown.length;
  return shown.join("; ") + (more > 0 ? `; and ${more} more` : "");
}

/**
 * How many file descriptors the new text needs: what the running process found for its own, as its answer to
 * `show info` tells, and the difference. A connection needs two (the client's and the server's), a check and a listener
 * one each. undefined: `info` does not tell, or HAProxy fits itself into what it may have.
 */
export function neededDescriptors(info: string, live: ConfigText, next: ConfigText) {
  const { maxconn } = next;
  const isStrict = !next.global("no").some(({ words }) => words[1] === "strict-limits");
  if (maxconn === undefined || maxconn === 0 || !isStrict) return undefined;
  const used = Number(fieldOf(info, "Ulimit-n"));
  const moreConnections = maxconn - Number(fieldOf(info, "Maxconn"));
  const needed = used + 2 * moreConnections + fixedPart(next) - fixedPart(live);
  return Number.isNaN(needed) ? undefined : needed;
}

function fixedPart(text: ConfigText): number {
  const checks = serversOf(text).flatMap(({ checked, agentChecked }) => [checked, agentChecked]);
  return checks.filter(Boolean).length + text.binds.length;
}

/** CAP_SYS_RESOURCE: with it the limit can be raised, up to what the kernel has at all. */
const raiseLimits = 1n << 24n;

/** How many files a master may open at most; undefined if that is not known. */
export async function descriptorsAllowed(master: number): Promise<number | undefined> {
  if (((maskOf(master, "CapEff") ?? 0n) & raiseLimits) === 0n) return openFilesLimit(master)?.hard;
  // If the kernel's limit is not known, HAProxy itself finds the lack when it loads the file.
  const most = await procText("sys/fs/nr_open");
  return most === undefined ? undefined : Number(most);
}

/** Throws OperatorError if so many are not to be had: HAProxy would not start with that file. */
export function checkDescriptors(
  needed: number | undefined,
  limit: number | undefined,
  file: string,
): void {
  if (needed === undefined || limit === undefined || needed <= limit) return;
  throw new OperatorError(
    `${file} needs about ${needed} file descriptors (2 for each of maxconn, 1 for each server that is checked), and HAProxy may have ${limit}: lower maxconn, or raise the limit (LimitNOFILE, ulimit -Hn) and restart it`,
  );
}
