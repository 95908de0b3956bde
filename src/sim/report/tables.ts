import type { DetectionSummary, DisseminationSummary } from "../engine/scenario/summary.ts";
import type { ClusterSizeResult } from "./job.ts";
import {
  formatCount,
  formatMedianWithRange,
  formatMemory,
  formatSignificant,
  formatSimTime,
  formatTrafficBytes,
  missingValuePlaceholder,
} from "./units.ts";

/** A table of results with one row per cluster size. */
export interface ReportTable {
  readonly title: string;
  /** A short explanation of the values. */
  readonly note: string;
  readonly columns: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

/** Builds all tables for which the results have data. */
export function buildTables(
  results: readonly ClusterSizeResult[],
  compression: boolean,
): ReportTable[] {
  return [
    joinTable(results),
    crashTable(results),
    disseminationTable(results),
    trafficTable(results, compression),
    falsePositiveTable(results),
    costTable(results),
  ].filter(({ rows }) => rows.length > 0);
}

function joinTable(results: readonly ClusterSizeResult[]): ReportTable {
  return {
    title: "Join convergence (all members join through one seed)",
    note: "Time until 50%, 99% and 100% of members have a complete member list.",
    columns: ["members", "half", "99 %", "all", "incomplete"],
    rows: results.flatMap(({ join, nodes }) =>
      join === undefined ? [] : [[formatCount(nodes), ...disseminationCells(join)]],
    ),
  };
}

function disseminationTable(results: readonly ClusterSizeResult[]): ReportTable {
  return {
    title: "Dissemination time",
    note: "Time until each type of update reaches 50%, 99% and 100% of members.",
    columns: ["members", "update", "half", "99 %", "all", "missed"],
    rows: results.flatMap(({ leaves, nodes, tags, userEvent }) => [
      [formatCount(nodes), "event", ...disseminationCells(userEvent)],
      [formatCount(nodes), "tags", ...disseminationCells(tags)],
      ...(leaves.all.count === 0 ? [] : [[formatCount(nodes), "leave", ...leaveCells(leaves)]]),
    ]),
  };
}

function disseminationCells({ all, half, missed, most }: DisseminationSummary): string[] {
  return [
    ...[half, most, all].map((value) => formatMedianWithRange(value, formatSimTime)),
    formatCount(missed),
  ];
}

/**
 * Returns the table cells for graceful leaves: the 50th, 99th and 100th percentile of the time
 * until a member saw a leave, and the number of times that a member missed one.
 */
function leaveCells({ curve, missed }: DetectionSummary): string[] {
  return [...[50, 99, 100].map((percent) => formatSimTime(curve[percent])), formatCount(missed)];
}

const quantiles = ["median", "p90", "p99", "max"] as const;

function crashTable(results: readonly ClusterSizeResult[]): ReportTable {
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
    title: "Failure detection time",
    note:
      "The 'first' columns show the time until any member detects the failure, and the 'all' columns show the time until all surviving members detect it. " +
      "Each crashed member is one sample. A killed process refuses connections; a dead " +
      "host does not respond.",
    columns: ["members", "crashed", "number", ...headers("first"), ...headers("all"), "missed"],
    rows: results.flatMap(({ hostsLost, killed, nodes }) => [
      ...(killed.first.count === 0 ? [] : [row(nodes, "process", killed)]),
      ...(hostsLost.first.count === 0 ? [] : [row(nodes, "host", hostsLost)]),
    ]),
  };
}

function trafficTable(results: readonly ClusterSizeResult[], compression: boolean): ReportTable {
  return {
    title: "Outgoing traffic per member, per second",
    note:
      "The 'steady' columns are measured while the cluster is idle, and the 'overall' columns over the entire run. UDP traffic includes 28 bytes of IP " +
      `and UDP headers per packet; TCP traffic excludes headers. ${compression ? "Compression is enabled, which is the default for agents." : "Compression is disabled. Agents enable it by default to reduce the size of push/pull messages and large packets."}`,
    columns: ["members", "steady: packets", "UDP", "TCP", "overall: packets", "UDP", "TCP"],
    rows: results.map(({ nodes, overall, steady }) => {
      const cells = [steady, overall].flatMap(({ packets, tcpBytes, udpBytes }) => [
        formatMedianWithRange(packets, (value) =>
          value === undefined ? missingValuePlaceholder : formatSignificant(value),
        ),
        formatMedianWithRange(udpBytes, formatTrafficBytes),
        formatMedianWithRange(tcpBytes, formatTrafficBytes),
      ]);
      return [formatCount(nodes), ...cells];
    }),
  };
}

function falsePositiveTable(results: readonly ClusterSizeResult[]): ReportTable {
  return {
    title: "False positives",
    note:
      "The number of healthy members that were incorrectly declared failed, and the number of members that were notified. Stalled " +
      "and leaving members are counted separately.",
    ...buildRows(results, ({ excusedAlarms, falseAlarms: { believedFor, members, views } }) => ({
      "declared failed": formatCount(members),
      notified: formatCount(views),
      "refuted after":
        believedFor.count === 0 ? missingValuePlaceholder : formatSimTime(believedFor.median),
      max: believedFor.count === 0 ? missingValuePlaceholder : formatSimTime(believedFor.max),
      never: formatCount(believedFor.missing),
      stalled: formatFalsePositives(excusedAlarms.stalledMembers, excusedAlarms.stalledViews),
      leaving: formatFalsePositives(excusedAlarms.leavingMembers, excusedAlarms.leavingViews),
    })),
  };
}

/**
 * Formats a false positive count. `members` is the number of members wrongly declared failed, and
 * `views` the number of times that a node marked one of them as failed.
 */
function formatFalsePositives(members: number, views: number): string {
  return members === 0
    ? formatCount(0)
    : `${formatCount(members)} (${formatCount(views)} notified)`;
}

function costTable(results: readonly ClusterSizeResult[]): ReportTable {
  return {
    title: "Simulation cost",
    note: "Virtual time is reported per run. CPU time and memory usage are measured across all runs for each cluster size.",
    ...buildRows(results, ({ cost, seeds, virtualTime }) => ({
      runs: formatCount(seeds.length),
      "virtual time": formatMedianWithRange(virtualTime, formatSimTime),
      "CPU time": formatSimTime(cost.cpu),
      memory: formatMemory(cost.memoryBytes),
    })),
  };
}

/**
 * Builds one row per size, starting with the member count. The keys returned by `cells` become the
 * column headers.
 */
function buildRows(
  results: readonly ClusterSizeResult[],
  cells: (result: ClusterSizeResult) => Record<string, string>,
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
