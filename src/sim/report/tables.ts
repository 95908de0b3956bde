import type { DetectionSummary, DisseminationSummary } from "../engine/scenario/summary.js";
import type { SizeResult } from "./job.js";
import {
  formatCount,
  formatMemory,
  formatRange,
  formatSignificant,
  formatSimTime,
  formatTrafficBytes,
  missingValue,
} from "./units.js";

/** A table of results with one row per cluster size. */
export interface ReportTable {
  readonly title: string;
  /** A short explanation of the values. */
  readonly note: string;
  readonly columns: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

/** Builds all tables for which the results have data. */
export function buildTables(results: readonly SizeResult[], compression: boolean): ReportTable[] {
  return [
    joinTable(results),
    crashTable(results),
    disseminationTable(results),
    trafficTable(results, compression),
    falsePositiveTable(results),
    costTable(results),
  ].filter(({ rows }) => rows.length > 0);
}

function joinTable(results: readonly SizeResult[]): ReportTable {
  return {
    title: "Join, all members at once and through one",
    note: "Until so many of the views have every member.",
    columns: ["members", "half", "99 %", "all", "incomplete"],
    rows: results.flatMap(({ join, nodes }) =>
      join === undefined ? [] : [[formatCount(nodes), ...disseminationCells(join)]],
    ),
  };
}

function disseminationTable(results: readonly SizeResult[]): ReportTable {
  return {
    title: "News, until so many of the members have it",
    note: "One user event, one member that changes its tags, and all that leave gracefully.",
    columns: ["members", "news", "half", "99 %", "all", "missed"],
    rows: results.flatMap(({ leaves, nodes, tags, userEvent }) => [
      [formatCount(nodes), "event", ...disseminationCells(userEvent)],
      [formatCount(nodes), "tags", ...disseminationCells(tags)],
      ...(leaves.all.count === 0 ? [] : [[formatCount(nodes), "leave", ...leaveCells(leaves)]]),
    ]),
  };
}

function disseminationCells({ all, half, missed, most }: DisseminationSummary): string[] {
  return [
    ...[half, most, all].map((value) => formatRange(value, formatSimTime)),
    formatCount(missed),
  ];
}

/** Returns percentiles over all pairs of departed member and observer. */
function leaveCells({ curve, missed }: DetectionSummary): string[] {
  return [...[50, 99, 100].map((percent) => formatSimTime(curve[percent])), formatCount(missed)];
}

const quantiles = ["median", "p90", "p99", "max"] as const;

function crashTable(results: readonly SizeResult[]): ReportTable {
  const headers = (until: string) => [`${until}: median`, ...quantiles.slice(1)];
  const row = (
    nodes: number,
    label: string,
    { all, first, missed }: DetectionSummary,
  ): string[] => {
    const cells = [first, all].flatMap((value) =>
      quantiles.map((name) => formatSimTime(value[name])),
    );
    return [formatCount(nodes), label, formatCount(first.count), ...cells, formatCount(missed)];
  };
  return {
    title: "Crashes, until they are known as failures",
    note: "First: until one other member knows; all: until every member does that stayed. Medians and more over those that crashed: processes whose hosts say that nobody listens, and hosts that say nothing.",
    columns: ["members", "crashed", "number", ...headers("first"), ...headers("all"), "missed"],
    rows: results.flatMap(({ hostsLost, killed, nodes }) => [
      ...(killed.first.count === 0 ? [] : [row(nodes, "process", killed)]),
      ...(hostsLost.first.count === 0 ? [] : [row(nodes, "host", hostsLost)]),
    ]),
  };
}

function trafficTable(results: readonly SizeResult[], compression: boolean): ReportTable {
  return {
    title: "Traffic that a member sends, per second",
    note: `Steady: while nothing happened. Overall: from the beginning to the end. UDP with the headers of IP and UDP, 28 bytes for each packet, TCP without; ${compression ? "compressed, as agents do by default" : "not compressed, which agents do by default: push/pulls and large packets become smaller then"}.`,
    columns: ["members", "steady: packets", "UDP", "TCP", "overall: packets", "UDP", "TCP"],
    rows: results.map(({ nodes, overall, steady }) => {
      const cells = [steady, overall].flatMap(({ packets, tcpBytes, udpBytes }) => [
        formatRange(packets, (value) =>
          value === undefined ? missingValue : formatSignificant(value),
        ),
        formatRange(udpBytes, formatTrafficBytes),
        formatRange(tcpBytes, formatTrafficBytes),
      ]);
      return [formatCount(nodes), ...cells];
    }),
  };
}

function falsePositiveTable(results: readonly SizeResult[]): ReportTable {
  return {
    title: "False alarms",
    note: "Members that were here and well and were declared failed, and to how many members that was told; those that stood still or left on purpose apart, with the number of members that were told.",
    ...buildRows(results, ({ excusedAlarms, falseAlarms: { believedFor, members, views } }) => ({
      "declared failed": formatCount(members),
      "told to": formatCount(views),
      "refuted after": believedFor.count === 0 ? missingValue : formatSimTime(believedFor.median),
      max: believedFor.count === 0 ? missingValue : formatSimTime(believedFor.max),
      never: formatCount(believedFor.missing),
      "stalled ones": formatExcused(excusedAlarms.stalledMembers, excusedAlarms.stalledViews),
      "leaving ones": formatExcused(excusedAlarms.leavingMembers, excusedAlarms.leavingViews),
    })),
  };
}

/** Formats how many members were declared failed, and in how many views. */
function formatExcused(members: number, views: number): string {
  return members === 0 ? formatCount(0) : `${formatCount(members)} at ${formatCount(views)}`;
}

function costTable(results: readonly SizeResult[]): ReportTable {
  return {
    title: "The simulation itself",
    note: "Virtual time is that of one run; processor time and memory are those of all runs of the size.",
    ...buildRows(results, ({ cost, seeds, virtualTime }) => ({
      runs: formatCount(seeds.length),
      "virtual time": formatRange(virtualTime, formatSimTime),
      "processor time": formatSimTime(cost.cpu),
      memory: formatMemory(cost.memoryBytes),
    })),
  };
}

/**
 * Builds one row per size, starting with the member count. The keys returned by `cells` become the
 * column headers.
 */
function buildRows(
  results: readonly SizeResult[],
  cells: (result: SizeResult) => Record<string, string>,
) {
  const records = results.map((result) => ({
    members: formatCount(result.nodes),
    ...cells(result),
  }));
  return { columns: Object.keys(records[0] ?? {}), rows: records.map(Object.values) };
}

/** Formats tables for a terminal, with right-aligned columns. */
export function formatTables(heading: string, tables: readonly ReportTable[]): string {
  return [heading, ...tables.map(formatTable)].join("\n\n");
}

function formatTable({ columns, note, rows, title }: ReportTable): string {
  const lines = [columns, ...rows];
  const widths = columns.map((_, column) =>
    Math.max(...lines.map((line) => line[column]?.length ?? 0)),
  );
  const aligned = lines.map((line) =>
    line.map((cell, column) => cell.padStart(widths[column] ?? 0)).join("  "),
  );
  // Word-wrap at 80 columns.
  const noteLines = note.match(/\S.{0,79}(?= |$)|\S+/g) ?? [];
  return [title.toUpperCase(), ...noteLines, ...aligned].join("\n");
}
