// HAProxy reports results as free-form text. This module turns the strings that gossipd acts on
// into codes, so that a change in HAProxy's wording has to be handled in one place only.
import type { OperatorErrorCode } from "../../base/errors.js";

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

/** Classifies a reply from the runtime API or the master CLI. */
export function classifyHaproxyReply(reply: string): ReplyCode {
  return replyPatterns.find(([, pattern]) => pattern.test(reply))?.[0] ?? "other";
}

/** Returns true if the reply says that the backend or server does not exist. */
export function isNotFoundReply(reply: string): boolean {
  const code = classifyHaproxyReply(reply);
  return code === "not-found" || code === "backend-not-found";
}

/** Classifies the alerts of a failed `haproxy -c`. */
export function getValidationErrorCode(alerts: string): OperatorErrorCode {
  return /could not resolve address/.test(alerts)
    ? "GOSSIPD_ERR_HOST_NOT_FOUND"
    : "GOSSIPD_ERR_FAILED";
}
