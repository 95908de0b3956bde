import type { PercentileCurve } from "../engine/scenario/quantiles.ts";
import type { ClusterSizeResult } from "./job.ts";
import { formatCount } from "./units.ts";

/**
 * A plot as the report's script renders it. Every series has a value or null for each of {@link
 * xs}.
 */
export interface Plot {
  readonly title: string;
  readonly note: string;
  readonly x: PlotAxis;
  readonly y: PlotAxis;
  readonly xs: readonly number[];
  readonly series: readonly PlotSeries[];
}

export interface PlotAxis {
  readonly label: string;
  /** Unit suffix for displayed values, such as `s`, `%` or `B/s`. */
  readonly unit: string;
  readonly log: boolean;
}

export interface PlotSeries {
  readonly label: string;
  /** Palette index. Related series share a colour. */
  readonly colour: number;
  readonly dashed: boolean;
  /** Whether to draw steps instead of interpolating between points. */
  readonly stepped: boolean;
  readonly ys: readonly (number | null)[];
}

/** Number of samples in a plot over time. */
const sampleCount = 400;
const sampleFractions = Array.from({ length: sampleCount + 1 }, (_, index) => index / sampleCount);

const secondsAxis = (label: string): PlotAxis => ({ label, unit: "s", log: false });
const percentAxis = (label: string): PlotAxis => ({ label, unit: "%", log: false });

/** Builds all plots for which the results have data. */
export function buildPlots(results: readonly ClusterSizeResult[]): Plot[] {
  return [
    joinPlot(results),
    ...crashPlots(results),
    disseminationPlot(results),
    trafficPlot(results),
    ...sizePlots(results),
  ].filter(({ series }) => series.length > 0);
}

/** Every cluster size is run with the same seeds. */
function countRuns([first]: readonly ClusterSizeResult[]): number {
  return first?.seeds.length ?? 0;
}

/** Returns the sentence that ends the note of a plot of medians, if there are several runs. */
function describeMedian(results: readonly ClusterSizeResult[]): string {
  const runs = countRuns(results);
  return runs > 1 ? ` Each line is the median of ${runs} runs.` : "";
}

function joinPlot(results: readonly ClusterSizeResult[]): Plot {
  return createTimePlot(
    "Join convergence",
    `Percentage of members with a complete member list.${describeMedian(results)}`,
    secondsAxis("seconds since the joins started"),
    percentAxis("converged members, %"),
    results.flatMap(({ join, nodes }, colour) =>
      join === undefined ? [] : [toLine(`${formatCount(nodes)} members`, colour, join.curve)],
    ),
  );
}

function crashPlots(results: readonly ClusterSizeResult[]): Plot[] {
  const crashes = results
    .flatMap(({ hostsLost, killed, nodes }, colour) => [
      { label: `${formatCount(nodes)}, process killed`, colour, dashed: false, ends: killed },
      { label: `${formatCount(nodes)}, host failure`, colour, dashed: true, ends: hostsLost },
    ])
    .filter(({ ends }) => ends.all.count > 0);
  return [
    createTimePlot(
      "Failure dissemination",
      `Percentage of surviving members that have marked a crashed member as failed, over all crashes of a run.${describeMedian(results)}`,
      secondsAxis("seconds since the crash"),
      percentAxis("members notified, %"),
      crashes.map(({ colour, dashed, ends, label }) => toLine(label, colour, ends.curve, dashed)),
    ),
    createTimePlot(
      "Detection times",
      "Cumulative percentage of crashes that have been detected by all surviving members, over all runs.",
      secondsAxis("seconds since the crash"),
      percentAxis("crashes detected by all, %"),
      crashes.map(({ ends: { all, allTimes }, ...line }) => ({
        ...line,
        points: allTimes.map((at, index) => [at / 1_000, ((index + 1) / all.count) * 100]),
      })),
    ),
  ];
}

function disseminationPlot(results: readonly ClusterSizeResult[]): Plot {
  const [single] = results.length === 1 ? results : [];
  const lines =
    single === undefined
      ? results.map(({ nodes, userEvent }, colour) =>
          toLine(`${formatCount(nodes)} members`, colour, userEvent.curve),
        )
      : [
          toLine("user event", 0, single.userEvent.curve),
          toLine("tags", 1, single.tags.curve),
          ...(single.leaves.first.count === 0 ? [] : [toLine("leave", 2, single.leaves.curve)]),
        ];
  return createTimePlot(
    single === undefined ? "User event dissemination" : "Gossip dissemination",
    `Percentage of members that have received the message.${describeMedian(results)}`,
    secondsAxis("seconds since the broadcast"),
    percentAxis("members reached, %"),
    lines,
  );
}

/** Plots traffic over time. Runs differ in length, so each series ends where its run did. */
function trafficPlot(results: readonly ClusterSizeResult[]): Plot {
  const end = Math.max(...results.map(({ timeline }) => timeline.at(-1)?.at ?? 0));
  const xs = sampleFractions.map((fraction) => (fraction * end) / 1_000);
  const phases = results.length === 1 ? results.flatMap((single) => single.phases) : [];
  const phaseList = phases.map(({ at, name }) => `${name} ${Math.round(at / 1_000)} s`).join(", ");
  return {
    title: "Traffic over time",
    note: `Average outgoing UDP and TCP traffic per member${countRuns(results) > 1 ? " in the first run" : ""}${phaseList === "" ? "" : `; phases: ${phaseList}`}.`,
    x: secondsAxis("seconds of virtual time"),
    y: { label: "bytes per second per member", unit: "B/s", log: true },
    xs,
    series: results.map(({ nodes, timeline }, colour) => ({
      label: `${formatCount(nodes)} members`,
      colour,
      dashed: false,
      stepped: true,
      ys: xs.map((x) => {
        const sample = timeline.find(({ at }) => at >= x * 1_000);
        if (sample === undefined) return null;
        // Zero cannot be shown on a logarithmic axis.
        return Math.max(1, sample.udpBytes + sample.tcpBytes);
      }),
    })),
  };
}

type Measure = (result: ClusterSizeResult) => { readonly median: number | undefined } | undefined;

/** Plots metrics against cluster size. Returns no plots if there is only one size. */
function sizePlots(results: readonly ClusterSizeResult[]): Plot[] {
  const sorted = results.toSorted((a, b) => a.nodes - b.nodes);
  const xs = sorted.map(({ nodes }) => nodes);
  if (new Set(xs).size < 2) return [];
  const x: PlotAxis = { label: "members", unit: "members", log: true };
  const medians = (unit: number, lines: Readonly<Record<string, Measure>>): PlotSeries[] =>
    Object.entries(lines).flatMap(([label, measure], colour) => {
      const ys = sorted
        .map(measure)
        .map((range) => (range?.median === undefined ? null : range.median / unit));
      return ys.every((y) => y === null)
        ? []
        : { label, colour, dashed: false, stepped: false, ys };
    });
  return [
    {
      title: "Bandwidth by cluster size",
      note: `Outgoing traffic per member while the cluster is idle.${describeMedian(results)}`,
      x,
      y: { label: "bytes per second per member", unit: "B/s", log: false },
      xs,
      series: medians(1, {
        UDP: ({ steady }) => steady.udpBytes,
        TCP: ({ steady }) => steady.tcpBytes,
      }),
    },
    {
      title: "Convergence time by cluster size",
      note: "Median time until all members are notified.",
      x,
      y: { label: "seconds", unit: "s", log: true },
      xs,
      series: medians(1_000, {
        join: ({ join }) => join?.all,
        "process killed": ({ killed }) => killed.all,
        "host failure": ({ hostsLost }) => hostsLost.all,
        "user event": ({ userEvent }) => userEvent.all,
        leave: ({ leaves }) => leaves.all,
      }),
    },
  ];
}

/** A step line. Each point is a time in seconds and the value from then on. */
interface Line extends Pick<PlotSeries, "label" | "colour" | "dashed"> {
  readonly points: readonly (readonly [number, number])[];
}

function toLine(label: string, colour: number, curve: PercentileCurve, dashed = false): Line {
  const linePoints = curve.flatMap((at, percentile) =>
    at === undefined ? [] : [[at / 1_000, percentile] as const],
  );
  return { label, colour, dashed, points: linePoints };
}

/** Resamples step lines that start at zero onto a common time grid. */
function createTimePlot(
  title: string,
  note: string,
  x: PlotAxis,
  y: PlotAxis,
  lines: readonly Line[],
): Plot {
  const last = Math.max(0, ...lines.flatMap(({ points }) => points.at(-1)?.[0] ?? 0));
  const xs = sampleFractions.map((fraction) => fraction * last * 1.02);
  const series = lines.map(({ points: linePoints, ...line }) => ({
    ...line,
    stepped: true,
    ys: xs.map((at) => linePoints.findLast(([from]) => from <= at)?.[1] ?? 0),
  }));
  return { title, note, x, y, xs, series };
}
