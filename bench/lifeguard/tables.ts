import { formatMarkdownTable } from "../markdown-table.ts";
import type { Anomaly, DetectionLatency, IntervalCounts } from "./experiment.ts";
import { type ConfigurationName, configurationNames, type JobResult } from "./jobs.ts";
import { paperFigures, paperRuns } from "./paper.ts";

const anomalyTitles: Readonly<Record<Anomaly, string>> = {
  hang: "hang: tasks block when they send, as in the paper",
  block: "block: no messages are sent or read, but timers keep firing",
  pause: "pause: the whole process stops, as with a stalled event loop",
};

/** Renders Markdown tables in the paper's layout, with the paper's figures next to gossipd's. */
export function renderTables(results: readonly JobResult[], anomaly: Anomaly): string {
  const anomalyResults = results.filter(({ job }) => job.anomaly === anomaly);
  return [
    `### ${anomalyTitles[anomaly]}\n`,
    falsePositiveTable(anomalyResults),
    concurrencyTable(anomalyResults),
    detectionTable(anomalyResults),
  ].join("\n");
}

function falsePositiveTable(results: readonly JobResult[]): string {
  const sums = new Map(configurationNames.map((name) => [name, sumCounts(results, name)] as const));
  const swim = sums.get("SWIM");
  const rows = configurationNames.flatMap((name) => {
    const sum = sums.get(name);
    if (sum === undefined || sum.runs === 0) return [];
    const paper = paperFigures[name];
    const paperSwim = paperFigures.SWIM;
    return [
      [
        name,
        String(sum.fp),
        String(sum.fpMinus),
        formatPercent(sum.fp, swim?.fp),
        formatPercent(paper?.fp, paperSwim?.fp),
        formatPercent(sum.fpMinus, swim?.fpMinus),
        formatPercent(paper?.fpMinus, paperSwim?.fpMinus),
        `${(sum.messages / 1e6).toFixed(2)} M`,
        formatPercent(sum.messages, swim?.messages),
        formatPercent(paper?.messages, paperSwim?.messages),
        formatPercent(sum.bytes, swim?.bytes),
        formatPercent(paper?.gibibytes, paperSwim?.gibibytes),
      ],
    ];
  });
  const runs = Math.max(0, ...[...sums.values()].map((sum) => sum.runs));
  const perRun = (sum: { fp: number; runs: number } | undefined): string =>
    sum === undefined || sum.runs === 0 ? "-" : (sum.fp / sum.runs).toFixed(1);
  return (
    formatTable(
      "Configuration|FP|FP−|FP, % of SWIM|Paper|FP−, % of SWIM|Paper|Messages|% of SWIM|Paper|Bytes, % of SWIM|Paper",
      rows,
    ) +
    `\n${runs} runs per configuration. False positives per run for SWIM and Lifeguard: ${perRun(swim)} and ` +
    `${perRun(sums.get("Lifeguard"))} here, ${((paperFigures.SWIM?.fp ?? 0) / paperRuns).toFixed(1)} and ` +
    `${((paperFigures.Lifeguard?.fp ?? 0) / paperRuns).toFixed(1)} in the paper.\n`
  );
}

function concurrencyTable(results: readonly JobResult[]): string {
  const counts = [...new Set(results.map(({ job }) => job.cell.concurrent))];
  const rows = configurationNames.flatMap((name) => {
    const configurationResults = results.filter(({ job }) => job.configuration === name);
    if (configurationResults.length === 0) return [];
    const sums = counts.map((count) =>
      sumCounts(
        configurationResults.filter(({ job }) => job.cell.concurrent === count),
        name,
      ),
    );
    return [[name, ...sums.map(({ fp }) => String(fp))]];
  });
  return formatTable(["FP by number of slow members", ...counts].join("|"), rows);
}

function detectionTable(results: readonly JobResult[]): string {
  const rows = configurationNames.flatMap((name) => {
    const all = results.flatMap(({ detections, job }) =>
      job.configuration === name ? (detections ?? []) : [],
    );
    const detected = all.filter((latency): latency is DetectionLatency => latency !== null);
    if (all.length === 0) return [];
    const cells = (["first", "full"] as const).flatMap((field) => {
      const times = detected.map((a) => a[field]).sort((a, b) => a - b);
      return [0.5, 0.99, 0.999].map((fraction) => formatSeconds(quantile(times, fraction)));
    });
    return [[name, ...cells, `${detected.length} of ${all.length}`]];
  });
  if (rows.length === 0) return "";
  return formatTable(
    "Configuration|First detection, median s|p99|p99.9|Full dissemination, median s|p99|p99.9|Detected by all",
    rows,
  );
}

function sumCounts(
  results: readonly JobResult[],
  name: ConfigurationName,
): { -readonly [Field in keyof IntervalCounts]: number } & { runs: number } {
  const sum = { fp: 0, fpMinus: 0, messages: 0, bytes: 0, runs: 0 };
  for (const { counts, job } of results) {
    if (job.configuration !== name || counts === undefined) continue;
    sum.fp += counts.fp;
    sum.fpMinus += counts.fpMinus;
    sum.messages += counts.messages;
    sum.bytes += counts.bytes;
    sum.runs += 1;
  }
  return sum;
}

function quantile(sorted: readonly number[], fraction: number): number | undefined {
  return sorted[Math.max(0, Math.ceil(sorted.length * fraction) - 1)];
}

function formatSeconds(millis: number | undefined): string {
  return millis === undefined ? "-" : (millis / 1_000).toFixed(2);
}

function formatPercent(part: number | undefined, total: number | undefined): string {
  if (part === undefined || total === undefined || total === 0) return "-";
  return ((100 * part) / total).toFixed(2);
}

function formatTable(head: string, rows: readonly (readonly string[])[]): string {
  return formatMarkdownTable([head.split("|"), ...rows]);
}
