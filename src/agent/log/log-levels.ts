import { OperatorError } from "../../base/errors.js";
import type { Log } from "../../base/log.js";

export type Level = keyof Log;

/** How a level is written in log lines, least important first. */
export const levelNames: Readonly<Record<Level, string>> = {
  trace: "TRACE",
  debug: "DEBUG",
  info: "INFO",
  warn: "WARN",
  error: "ERR",
};

const levels: readonly Level[] = ["trace", "debug", "info", "warn", "error"];

/** The higher, the more important. */
export function severityOf(level: Level): number {
  return levels.indexOf(level);
}

/** The level that `text` names in any case, as users write it; undefined if there is none. */
export function findLevel(text: string): Level | undefined {
  return levels.find((level) => levelNames[level] === text.toUpperCase());
}

/** The level of `-log-level`. Throws {@link OperatorError}. */
export function parseLevel(text: string): Level {
  const level = findLevel(text);
  if (level !== undefined) return level;
  const valid = Object.values(levelNames).join(" ");
  throw new OperatorError(
    `Invalid log level: ${text.toUpperCase()}. Valid log levels are: [${valid}]`,
  );
}

/** That of two level names which shows more. Throws {@link OperatorError} if one is no level. */
export function moreVerbose(one: string, other: string): string {
  return severityOf(parseLevel(one)) <= severityOf(parseLevel(other)) ? one : other;
}
