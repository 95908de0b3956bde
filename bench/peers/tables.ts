import type { Summary } from "../statistics.ts";
import { type Metric, metrics } from "./metrics.ts";
import { type Comparison, compare, type Failure, type Row } from "./results.ts";

const header = [
  "Metric",
  "Setting",
  "Unit",
  "Serf",
  "gossipd",
  "x Serf",
  "x Node.js",
  "Target",
  "Met",
];

/** Formats the rows as aligned plain text. */
export function textTable(rows: readonly Row[]): string {
  return alignColumns([header, ...rows.map(formatRow)]);
}

/** Formats lines of cells as plain text, with each column padded to its widest cell. */
export function alignColumns(lines: readonly (readonly string[])[]): string {
  const [first = []] = lines;
  const widths = first.map((_, column) => Math.max(...lines.map((line) => width(line[column]))));
  return lines
    .map((line) => line.map((cell, column) => cell.padEnd(widths[column] ?? 0)).join("  "))
    .map((line) => `${line.trimEnd()}\n`)
    .join("");
}

/** Formats the rows as a Markdown table. */
export function markdownTable(rows: readonly Row[]): string {
  const rule = header.map((_, column) => (column >= 3 && column <= 6 ? "---:" : "---"));
  return [header, rule, ...rows.map(formatRow)]
    .map((cells) => `| ${cells.join(" | ")} |\n`)
    .join("");
}

export function formatFailures(failures: readonly Failure[]): string {
  return failures.map(({ scenario, reason }) => `FAILED ${scenario}: ${reason}\n`).join("");
}

function formatRow(row: Row): string[] {
  const { title, unit }: Metric = metrics[row.metric];
  const comparison = compare(row);
  const { serf, gossipd, ratioToSerf, ratioToFloor } = comparison;
  return [
    title,
    row.condition,
    unit,
    formatSummary(serf),
    formatSummary(gossipd),
    ratioCell(ratioToSerf, serf !== undefined && gossipd !== undefined),
    ratioCell(ratioToFloor, false),
    targetCell(row),
    verdict(comparison),
  ];
}

/** Formats a summary as `median (min-max)`. */
export function formatSummary(summary: Summary | undefined): string {
  if (summary === undefined) return "-";
  const { count, min, median, max } = summary;
  if (count === 1 || min === max) return formatNumber(median);
  return `${formatNumber(median)} (${formatNumber(min)}-${formatNumber(max)})`;
}

/** Formats a number with three significant digits, without rounding its integer part. */
export function formatNumber(value: number): string {
  if (value === 0) return "0";
  const magnitude = Math.floor(Math.log10(Math.abs(value)));
  return value.toFixed(Math.min(Math.max(2 - magnitude, 0), 4));
}

function ratioCell(value: number | undefined, isBaseZero: boolean): string {
  if (value !== undefined) return value.toFixed(2);
  return isBaseZero ? "∞" : "";
}

function targetCell({ metric }: Row): string {
  const { target }: Metric = metrics[metric];
  if (target === undefined) return "";
  const sign = target.bound === "at most" ? "≤" : "≥";
  return `${sign} ${target.factor} x ${target.baseline === "serf" ? "Serf" : "Node.js"}`;
}

function verdict({ isTargetMet }: Comparison): string {
  if (isTargetMet === undefined) return "";
  return isTargetMet ? "yes" : "no";
}

function width(cell: string | undefined): number {
  return cell?.length ?? 0;
}
