// HAProxy reports results and configuration errors as free-form text. This module interprets the
// replies and alerts that gossipd acts on, so that a change in HAProxy's wording has to be handled
// in one place only.
import type { OperatorErrorCode } from "../../base/errors.js";
import { sanitizeLine } from "../validation.js";

/** The first match wins, so a specific pattern precedes a general one. */
const replyPatterns = [
  ["server-added", /^New server registered\.$/m],
  ["server-deleted", /^Server deleted\.$/],
  ["server-busy", /^Server still has connections/],
  ["backend-not-found", /^Can't find backend/],
  ["worker-not-found", /Can't find the target PID/],
  ["not-found", /^(Can't find|No such (server|backend))/],
  ["reload-in-progress", /^Success=0.*\n?.*still in progress/m],
  ["reload-failed", /^Success=0/m],
] as const;

type ReplyCode = (typeof replyPatterns)[number][0] | "other";

/**
 * Matches the success messages of `set server addr`. Up to 2.8 HAProxy reports both address and
 * port, and later versions report only what changed: `IP changed from '10.0.0.1' to '10.0.0.2', no
 * need to change the port by 'stats socket command'`. A no-op returns `nothing changed`.
 */
const addressReplyPattern =
  /^(IP changed from|port changed from|no need to change the (addr|port)|nothing changed)\b/;

/** Matches summary lines that add no detail. */
const summaryLinePattern =
  /^config : (Error\(s\) found in configuration file|Fatal errors found in configuration)/;

/**
 * Maximum number of validator lines to include in an error. Later lines are usually repetitions.
 */
const maxErrorLines = 3;

/** Classifies a reply from the runtime API or the master CLI. */
export function classifyHaproxyReply(reply: string): ReplyCode {
  return replyPatterns.find(([, pattern]) => pattern.test(reply))?.[0] ?? "other";
}

/** Returns true if the reply says that the backend or server does not exist. */
export function isNotFoundReply(reply: string): boolean {
  const code = classifyHaproxyReply(reply);
  return code === "not-found" || code === "backend-not-found";
}

/** Returns true if the reply to `set server addr` reports success. */
export function isSetAddressSuccessReply(reply: string): boolean {
  return reply.split(", ").every((clause) => addressReplyPattern.test(clause));
}

/**
 * Summarises the alerts in the validator's output, replacing the staging path with the real file
 * name.
 */
export function summarizeHaproxyAlerts(output: string, staged: string, file: string): string {
  const lines = output.split("\n").filter((line) => line.trim() !== "");
  const alerts = lines.flatMap((line) => {
    const message = /^\[ALERT\]\s*\([^)]*\)\s*:\s*(.*)$/.exec(line)?.[1];
    return message === undefined || summaryLinePattern.test(message) ? [] : [message];
  });
  const relevant = alerts.length > 0 ? alerts : lines;
  if (relevant.length === 0) return "no output";
  const shown = relevant.slice(0, maxErrorLines).map((line) => {
    const plain = line.replaceAll(staged, file).replace(/^config : /, "");
    return sanitizeLine(plain, 300);
  });
  const omitted = relevant.length - shown.length;
  return shown.join("; ") + (omitted > 0 ? `; and ${omitted} more` : "");
}

/** Classifies the alerts of a failed `haproxy -c`. */
export function getValidationErrorCode(alerts: string): OperatorErrorCode {
  return /could not resolve address/.test(alerts)
    ? "GOSSIPD_ERR_HOST_NOT_FOUND"
    : "GOSSIPD_ERR_FAILED";
}

/** Returns the line number in an alert such as `parsing [haproxy.cfg:20] : unknown keyword`. */
export function parseHaproxyErrorLine(alerts: string): number | undefined {
  const [, line] = /:(\d+)\]/.exec(alerts) ?? [];
  return line === undefined ? undefined : Number(line);
}
