import uPlot from "uplot";
import type { Plot, PlotAxis, PlotSeries } from "../report/plots.ts";

/** A series with its stroke colour for the current colour scheme. */
type StrokedSeries = PlotSeries & { readonly stroke: string };

const height = 300;

/** Colour-blind-safe palettes for light and dark backgrounds. */
const palettes = {
  light: ["#0b6bcb", "#c2410c", "#15803d", "#7c3aed", "#b8860b", "#be185d", "#0e7490", "#525252"],
  dark: ["#6cb2ff", "#ff9a5c", "#5fd38a", "#b79bff", "#e8c15a", "#ff86b8", "#55cfe0", "#b5b5b5"],
};

const plots = JSON.parse(document.getElementById("plots")?.textContent ?? "[]") as readonly Plot[];
const darkScheme = matchMedia("(prefers-color-scheme: dark)");

document.querySelectorAll<HTMLElement>(".plot").forEach((container, index) => {
  const plot = plots[index];
  if (plot === undefined) return;
  let chart = drawPlot(plot, container, darkScheme.matches);
  new ResizeObserver(() => chart.setSize({ width: container.clientWidth, height })).observe(
    container,
  );
  darkScheme.addEventListener("change", () => {
    chart.destroy();
    chart = drawPlot(plot, container, darkScheme.matches);
  });
});

function drawPlot(plot: Plot, container: HTMLElement, dark: boolean): uPlot {
  const palette = dark ? palettes.dark : palettes.light;
  const lines = plot.series.map((series) => ({
    ...series,
    stroke: palette[series.colour % palette.length] ?? "#888888",
  }));
  const textColour = dark ? "#98a3b3" : "#5d6878";
  const grid = dark ? "#2c3542" : "#e6eaef";
  const options: uPlot.Options = {
    width: container.clientWidth,
    height,
    scales: { x: createScale(plot.x, plot.xs), y: createScale(plot.y, []) },
    axes: [
      createAxis(plot.x, textColour, grid, plot.xs),
      { ...createAxis(plot.y, textColour, grid, []), size: 62 },
    ],
    series: [{}, ...lines.map((line) => seriesOptions(line, plot.xs.length < 20))],
    legend: {
      live: false,
      markers: {
        width: 2,
        stroke: (_chart, seriesIndex) => lines[seriesIndex - 1]?.stroke ?? "",
        fill: (_chart, seriesIndex) => {
          const line = lines[seriesIndex - 1];
          return line?.dashed === false ? line.stroke : "transparent";
        },
      },
    },
    cursor: { drag: { x: true, y: false }, points: { size: 7 } },
    plugins: [createTooltipPlugin(plot, lines)],
  };
  return new uPlot(options, [[...plot.xs], ...plot.series.map(({ ys }) => [...ys])], container);
}

function createScale({ log, unit }: PlotAxis, xs: readonly number[]): uPlot.Scale {
  const common = { time: false, ...(log ? { distr: 3 as const } : {}) };
  if (unit === "%") return { ...common, range: [0, 102] };
  const [first, last] = [xs[0], xs.at(-1)];
  // Unless the plot is zoomed, pad the range so that the smallest and largest sizes are not on the edge.
  if (log && first !== undefined && last !== undefined) {
    const isZoomed = (min: number, max: number) => min !== first || max !== last;
    return {
      ...common,
      range: (_chart, min, max) => (isZoomed(min, max) ? [min, max] : [first * 0.7, last * 1.4]),
    };
  }
  if (first !== undefined || log) return common;
  return { ...common, range: (_chart, _min, max) => [0, max * 1.1 || 1] };
}

function createAxis(
  axis: PlotAxis,
  textColour: string,
  grid: string,
  xs: readonly number[],
): uPlot.Axis {
  const font = "12px system-ui, sans-serif";
  const base: uPlot.Axis = {
    label: axis.label,
    stroke: textColour,
    font,
    labelFont: font,
    labelSize: 22,
    grid: { stroke: grid, width: 1 },
    ticks: { stroke: grid, width: 1 },
    values: (_chart, splits) => splits.map((split) => (split === null ? "" : formatTick(split))),
  };
  // There are only a few cluster sizes, so each gets its own tick.
  if (axis.log && xs.length > 0) {
    return {
      ...base,
      splits: (_chart, _axis, min, max) => xs.filter((x) => x >= min && x <= max),
      filter: (_chart, splits) => splits,
    };
  }
  return base;
}

function formatTick(value: number): string {
  if (value >= 1e6) return `${threeDigits(value / 1e6)} M`;
  if (value >= 10_000) return `${threeDigits(value / 1_000)} k`;
  return threeDigits(value);
}

function threeDigits(value: number): string {
  return String(Number(value.toPrecision(3)));
}

function seriesOptions(
  { dashed, label, stepped, stroke }: StrokedSeries,
  showPoints: boolean,
): uPlot.Series {
  const stepper = uPlot.paths.stepped?.({ align: 1 });
  return {
    label,
    stroke,
    width: 2,
    spanGaps: false,
    points: showPoints ? { show: true, size: 7, fill: stroke } : { show: false },
    ...(dashed ? { dash: [6, 4] } : {}),
    ...(stepped && stepper !== undefined ? { paths: stepper } : {}),
  };
}

/** A uPlot plugin that shows the values of all series at the cursor. */
function createTooltipPlugin(plot: Plot, lines: readonly StrokedSeries[]): uPlot.Plugin {
  const tip = document.createElement("div");
  tip.className = "tip";
  tip.hidden = true;
  return {
    hooks: {
      init: (chart) => {
        chart.over.append(tip);
        chart.over.addEventListener("mouseleave", () => {
          tip.hidden = true;
        });
      },
      setCursor: (chart) => {
        const { left = -1 } = chart.cursor;
        const index = chart.cursor.idx ?? -1;
        const x = left < 0 ? undefined : plot.xs[index];
        tip.hidden = x === undefined;
        if (x === undefined) return;
        const values = lines.flatMap(({ label, stroke, ys }, seriesIndex) => {
          const value = ys[index] ?? null;
          if (value === null || chart.series[seriesIndex + 1]?.show === false) return [];
          return createSwatchLine(`${label}: ${formatValue(value, plot.y)}`, stroke);
        });
        tip.replaceChildren(createTextLine(formatValue(x, plot.x)), ...values);
        const width = tip.offsetWidth;
        const offsetX = left + 14 + width > chart.over.clientWidth ? left - width - 14 : left + 14;
        tip.style.transform = `translate(${Math.max(0, offsetX)}px, 8px)`;
      },
    },
  };
}

function createSwatchLine(text: string, colour: string): HTMLElement {
  const element = createTextLine(text);
  const mark = document.createElement("i");
  mark.style.background = colour;
  element.prepend(mark);
  return element;
}

function createTextLine(text: string): HTMLElement {
  const element = document.createElement("div");
  element.textContent = text;
  return element;
}

function formatValue(value: number, { unit }: PlotAxis): string {
  const rounded = value >= 1_000 ? Math.round(value) : Number(value.toPrecision(3));
  return `${rounded.toLocaleString("en")} ${unit}`;
}
