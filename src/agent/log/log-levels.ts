import { OperatorError } from "../../base/errors.ts";
import type { StructuredLogger } from "../../base/log.ts";

export type LogLevel = keyof StructuredLogger;

/** The log levels in ascending order of severity. */
export const logLevels: readonly LogLevel[] = ["trace", "debug", "info", "warn", "error"];

/** Returns the level's label in log lines. */
export function formatLogLevel(level: LogLevel): string {
  return level === "error" ? "ERR" : level.toUpperCase();
}

/** Returns the level's rank. Higher is more severe. */
export function getLogSeverity(level: LogLevel): number {
  return logLevels.indexOf(level);
}

/** Looks up a level by its case-insensitive name. Returns undefined if it is unknown. */
export function findLogLevel(text: string): LogLevel | undefined {
  return logLevels.find((level) => formatLogLevel(level) === text.toUpperCase());
}

/** Parses a `-log-level` value. Throws {@link OperatorError} if it is unknown. */
export function parseLogLevel(text: string): LogLevel {
  const level = findLogLevel(text);
  if (level !== undefined) return level;
  const valid = logLevels.map(formatLogLevel).join(" ");
  throw new OperatorError(
    `Invalid log level: ${text.toUpperCase()}. Valid log levels are: [${valid}]`,
    { code: "GOSSIPD_ERR_INVALID_CONFIG" },
  );
}

/**
 * Returns the more verbose of two level names. Throws {@link OperatorError} if either is unknown.
 */
export function pickMoreVerboseLevel(a: string, b: string): string {
  return getLogSeverity(parseLogLevel(a)) <= getLogSeverity(parseLogLevel(b)) ? a : b;
}

/** The RFC 3164 facilities that Serf's `syslog_facility` accepts, indexed by code. */
const facilityNames: readonly (string | undefined)[] = [
  ...["kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron"],
  ...["authpriv", "ftp", undefined, undefined, undefined, undefined],
  ...Array.from({ length: 8 }, (_, index) => `local${index}`),
];

/** The RFC 3164 severities, indexed by code. */
const severityNames = ["emerg", "alert", "crit", "err", "warning", "notice", "info", "debug"];

/**
 * Returns the code of a case-insensitive facility name. Throws {@link OperatorError} if it is
 * unknown.
 */
export function parseSyslogFacility(name: string): number {
  const code = facilityNames.indexOf(name.toLowerCase());
  if (code < 0) throw new OperatorError(`invalid syslog facility: ${name}`);
  return code;
}

/**
 * Encodes a facility and level as a syslog priority. As in Serf, trace maps to debug, debug to
 * info, and info to notice.
 */
export function toSyslogPriority(facility: number, level: LogLevel): number {
  return 8 * facility + severityNames.indexOf("debug") - getLogSeverity(level);
}

/** Formats a priority for the `logger` command line, for example `local0.notice`. */
export function formatSyslogPriority(priority: number): string {
  return `${facilityNames[priority >> 3]}.${severityNames[priority & 7]}`;
}
