import { OperatorError } from "../../base/errors.js";
import type { Log } from "../../base/log.js";

export type Level = keyof Log;

/** The least important first. */
export const levels: readonly Level[] = ["trace", "debug", "info", "warn", "error"];

/** How a level is written in log lines. */
export function levelName(level: Level): string {
  return level === "error" ? "ERR" : level.toUpperCase();
}

/** The higher, the more important. */
export function severityOf(level: Level): number {
  return levels.indexOf(level);
}

/** The level that `text` names in any case, as users write it; undefined if there is none. */
export function findLevel(text: string): Level | undefined {
  return levels.find((level) => levelName(level) === text.toUpperCase());
}

/** The level of `-log-level`. Throws {@link OperatorError}. */
export function parseLevel(text: string): Level {
  const level = findLevel(text);
  if (level !== undefined) return level;
  const valid = levels.map(levelName).join(" ");
  throw new OperatorError(
    `Invalid log level: ${text.toUpperCase()}. Valid log levels are: [${valid}]`,
    { code: "GOSSIPD_ERR_INVALID_CONFIG" },
  );
}

/** That of two level names which shows more. Throws {@link OperatorError} if one is no level. */
export function moreVerbose(one: string, other: string): string {
  return severityOf(parseLevel(one)) <= severityOf(parseLevel(other)) ? one : other;
}

/** The facilities of RFC 3164 that Serf's `syslog_facility` knows; their places are their codes. */
const facilityNames: readonly (string | undefined)[] = [
  ...["kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron"],
  ...["authpriv", "ftp", undefined, undefined, undefined, undefined],
  ...Array.from({ length: 8 }, (_, index) => `local${index}`),
];

/** The severities of RFC 3164; their places are their codes. */
const severityNames = ["emerg", "alert", "crit", "err", "warning", "notice", "info", "debug"];

/** The number of a facility that an operator wrote, in any case. Throws {@link OperatorError}. */
export function facilityCode(name: string): number {
  const code = facilityNames.indexOf(name.toLowerCase());
  if (code < 0) throw new OperatorError(`invalid syslog facility: ${name}`);
  return code;
}

/** Facility and severity in one number, as syslog writes them. As in Serf, trace is debug there, debug info, info notice. */
export function priorityOf(facility: number, level: Level): number {
  return 8 * facility + severityNames.indexOf("debug") - severityOf(level);
}

/** A priority as command lines name it: `local0.notice`. */
export function priorityName(priority: number): string {
  return `${facilityNames[priority >> 3]}.${severityNames[priority & 7]}`;
}
