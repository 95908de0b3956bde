import type { Millis } from "../../base/units.ts";
import type { MedianMinMax } from "../engine/scenario/quantiles.ts";

/** Placeholder for a missing value. */
export const missingValuePlaceholder = "–";

/**
 * Formats a duration with two or three significant digits: `87 ms`, `5.59 s`, `48.1 s`, `111 s`.
 */
export function formatSimTime(value: Millis | undefined): string {
  if (value === undefined) return "never";
  if (value < 999.5) return `${Math.round(value)} ms`;
  return `${formatSignificant(value / 1_000)} s`;
}

/** Formats a byte count in decimal units, as is usual for network traffic. */
export function formatTrafficBytes(value: number | undefined): string {
  if (value === undefined) return missingValuePlaceholder;
  if (value < 9_999.5) return `${formatCount(Math.round(value))} B`;
  return value < 999_500
    ? `${formatSignificant(value / 1_000)} kB`
    : `${formatSignificant(value / 1e6)} MB`;
}

/** Formats a memory size in binary units. */
export function formatMemory(value: number): string {
  const mebibytes = value / 2 ** 20;
  return mebibytes < 1_000
    ? `${formatSignificant(mebibytes)} MiB`
    : `${formatSignificant(mebibytes / 1_024)} GiB`;
}

/** Formats a number with thousands separators, such as `10,000`. */
export function formatCount(value: number): string {
  return String(value).replace(/\B(?=(\d{3})+$)/g, ",");
}

export function formatPercent(value: number): string {
  return `${Number((value * 100).toFixed(3))} %`;
}

/** Formats a number with three significant digits and no exponent. */
export function formatSignificant(value: number): string {
  if (value >= 100) return String(Math.round(value));
  return value.toFixed(value >= 10 ? 1 : 2);
}

/** Formats the median, plus the range if the runs differ: `168 ms (108–258 ms)`. */
export function formatMedianWithRange(
  { least, median, most }: MedianMinMax,
  format: (value: number | undefined) => string,
): string {
  const [from, to] = [format(least), format(most)];
  if (from === to) return from;
  const unit = / \S+$/.exec(to)?.[0] ?? "";
  const short = unit !== "" && from.endsWith(unit) ? from.slice(0, -unit.length) : from;
  return `${format(median)} (${short}–${to})`;
}
