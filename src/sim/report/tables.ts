import type { DetectionSummary, SpreadSummary } from "../engine/scenario/summary.js";
import type { SizeResult } from "./job.js";
import { bytes, count, digits, memory, none, range, time } from "./units.js";

/** A table of results with one row per cluster size. */
export interface ReportTable {
  readonly title: string;
  /** A short explanation of the values. */
  readonly note: string;
  readonly columns: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

/** Builds all tables for which the results have data. */
export function tablesOf(results: readonly SizeResult[], compression: boolean): ReportTable[] {
  return [
    joinTable(results),
    crashTable(results),
    newsTable(results),
    trafficTable(results, compression),
    alarmTable(results),
    costTable(results),
  ].filter(({ rows }) => rows.length > 0);
}

function joinTable(results: readonly SizeResult[]): ReportTable {
  return {
    title: "Join, all members at once and through one",
    note: "Until so many of the views have every member.",
    columns: ["members", "half", "99 %", "all", "incomplete"],
    rows: results.flatMap(({ join, nodes }) =>
      join === undefined ? [] : [[count(nodes), ...spreadCells(join)]],
    ),
  };
}

function newsTable(results: readonly SizeResult[]): ReportTable {
  return {
    title: "News, until so many of the members have it",
    note: "One user event, one member that changes its tags, and all that leave gracefully.",
    columns: ["members", "news", "half", "99 %", "all", "missed"],
    rows: results.flatMap(({ leaves, nodes, tags, userEvent }) => [
      [count(nodes), "event", ...spreadCells(userEvent)],
      [count(nodes), "tags", ...spreadCells(tags)],
      ...(leaves.all.count === 0 ? [] : [[count(nodes), "leave", ...leaveCells(leaves)]]),
    ]),
  };
}

function spreadCells({ all, half, missed, most }: SpreadSummary): string[] {
  return [...[half, most, all].map((one) => range(one, time)), count(missed)];
}

/** Returns percentiles over all pairs of departed member and observer. */
function leaveCells({ curve, missed }: DetectionSummary): string[] {
  return [...[50, 99, 100].map((percent) => time(curve[percent])), count(missed)];
}

const quantiles = ["median", "p90", "p99", "max"] as const;

function crashTable(results: readonly SizeResult[]): ReportTable {
  const heads = (until: string) => [`${until}: median`, ...quantiles.slice(1)];
  const row = (nodes: number, what: string, { all, first, missed }: DetectionSummary): string[] => {
    const cells = [first, all].flatMap((one) => quantiles.map((name) => time(one[name])));
    return [count(nodes), what, count(first.count), ...cells, count(missed)];
  };
  return {
    title: "Crashes, until they are known as failures",
    note: "First: until one other member knows; all: until every member does that stayed. Medians and more over those that crashed: processes whose hosts say that nobody listens, and hosts that say nothing.",
    columns: ["members", "crashed", "number", ...heads("first"), ...heads("all"), "missed"],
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
        range(packets, (value) => (value === undefined ? none : digits(value))),
        range(udpBytes, bytes),
        range(tcpBytes, bytes),
      ]);
      return [count(nodes), ...cells];
    }),
  };
}

function alarmTable(results: readonly SizeResult[]): ReportTable {
  return {
    title: "False alarms",
    note: "Members that were here and well and were declared failed, and to how many members that was told; those that stood still or left on purpose apart, with the number of members that were told.",
    ...rowForEach(results, ({ excusedAlarms, falseAlarms: { believedFor, members, views } }) => ({
      "declared failed": count(members),
      "told to": count(views),
      "refuted after": believedFor.count === 0 ? none : time(believedFor.median),
      max: believedFor.count === 0 ? none : time(believedFor.max),
      never: count(believedFor.missing),
      "stalled ones": excused(excusedAlarms.stalledMembers, excusedAlarms.stalledViews),
      "leaving ones": excused(excusedAlarms.leavingMembers, excusedAlarms.leavingViews),
    })),
  };
}

/** Formats how many members were declared failed, and in how many views. */
function excused(members: number, views: number): string {
  return members === 0 ? count(0) : `${count(members)} at ${count(views)}`;
}

function costTable(results: readonly SizeResult[]): ReportTable {
  return {
    title: "The simulation itself",
    note: "Virtual time is that of one run; processor time and memory are those of all runs of the size.",
    ...rowForEach(results, ({ cost, seeds, virtualTime }) => ({
      runs: count(seeds.length),
      "virtual time": range(virtualTime, time),
      "processor time": time(cost.cpu),
      memory: memory(cost.memoryBytes),
    })),
  };
}

/**
 * Builds one row per size, starting with the member count. The keys returned by `cells` become the
 * column headers.
 */
function rowForEach(
  results: readonly SizeResult[],
  cells: (of: SizeResult) => Record<string, string>,
) {
  const records = results.map((result) => ({ members: count(result.nodes), ...cells(result) }));
  return { columns: Object.keys(records[0] ?? {}), rows: records.map(Object.values) };
}

/** Formats tables for a terminal, with right-aligned columns. */
export function toText(heading: string, tables: readonly ReportTable[]): string {
  return [heading, ...tables.map(tableText)].join("\n\n");
}

function tableText({ columns, note, rows, title }: ReportTable): string {
  const lines = [columns, ...rows];
  const widths = columns.map((_, column) =>
    Math.max(...lines.map((line) => line[column]?.length ?? 0)),
  );
  const laidOut = lines.map((line) =>
    line.map((cell, column) => cell.padStart(widths[column] ?? 0)).join("  "),
  );
  // Word-wrap at 80 columns.
  const noteLines = note.match(/\S.{0,79}(?= |$)|\S+/g) ?? [];
  return [title.toUpperCase(), ...noteLines, ...laidOut].join("\n");
}
