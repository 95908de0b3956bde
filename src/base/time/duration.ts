import { OperatorError } from "../errors.ts";
import type { Millis } from "../units.ts";

/**
 * Milliseconds per unit, for the units that Go's time.ParseDuration accepts. Both Unicode micro
 * signs are included.
 */
const unitMillis: Readonly<Record<string, Millis>> = {
  ns: 1e-6,
  us: 1e-3,
  µs: 1e-3,
  μs: 1e-3,
  ms: 1,
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
};

/**
 * Parses a Go duration string such as `5s`, `1h30m`, `-1.5h` or `0`.
 *
 * Throws {@link OperatorError} with the same messages as Go, which are familiar to Serf users.
 */
export function parseDuration(text: string): Millis {
  const sign = /^[+-]/.exec(text)?.[0] ?? "";
  let rest = text.slice(sign.length);
  if (rest === "0") return 0;
  const parseError = (problem: string) =>
    new OperatorError(`time: ${problem} ${JSON.stringify(text)}`);
  if (rest === "") throw parseError("invalid duration");
  let total = 0;
  while (rest !== "") {
    const [segment, count, unit = ""] = /^(\d+(?:\.\d*)?|\.\d+)([^\d.]*)/.exec(rest) ?? [];
    if (segment === undefined) throw parseError("invalid duration");
    if (unit === "") throw parseError("missing unit in duration");
    const millis = Object.hasOwn(unitMillis, unit) ? unitMillis[unit] : undefined;
    if (millis === undefined) throw parseError(`unknown unit ${JSON.stringify(unit)} in duration`);
    total += Number(count) * millis;
    rest = rest.slice(segment.length);
  }
  return sign === "-" ? -total : total;
}

/**
 * Formats a duration like Go (`1h30m0s`, `5s`, `1.5s`, `200ms`), with at most microsecond
 * precision.
 */
export function formatDuration(duration: Millis): string {
  if (duration < 0) return `-${formatDuration(-duration)}`;
  if (duration < 1) {
    const micros = Math.round(duration * 1_000);
    return micros === 0 ? "0s" : `${micros}µs`;
  }
  if (duration < 1_000) return `${formatDecimal(duration)}ms`;
  const minutes = Math.floor(duration / 60_000);
  const seconds = `${formatDecimal((duration - minutes * 60_000) / 1_000)}s`;
  if (minutes === 0) return seconds;
  if (minutes < 60) return `${minutes}m${seconds}`;
  return `${Math.floor(minutes / 60)}h${minutes % 60}m${seconds}`;
}

function formatDecimal(value: number): string {
  return String(Number(value.toFixed(3)));
}
