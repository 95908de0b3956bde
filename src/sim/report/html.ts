import { accessSync, constants, readFileSync, statSync } from "node:fs";
import { dirname } from "node:path";
import { getErrorMessage, OperatorError } from "../../base/errors.ts";
import { writeAndRenameSync } from "../../system/files/write-and-rename.ts";
import type { DetectionSummary } from "../engine/scenario/summary.ts";
import type { ClusterSizeResult } from "./job.ts";
import { buildPlots, type Plot } from "./plots.ts";
import type { ReportTable } from "./tables.ts";
import { formatCount, formatSimTime, formatTrafficBytes } from "./units.ts";

/** The content of an HTML report. */
interface HtmlReport {
  /** One-sentence description of the simulation, without a final full stop. */
  readonly description: string;
  /** The command that reproduces the report. */
  readonly command: string;
  readonly version: string;
  readonly results: readonly ClusterSizeResult[];
  readonly tables: readonly ReportTable[];
}

/**
 * Returns a function that atomically writes the report to `path`. `assets` is the directory with
 * the built script and stylesheet. Both functions throw {@link OperatorError}; the path is checked
 * up front so that a long run is not wasted.
 */
export function createReportWriter(path: string, assets: URL): (report: HtmlReport) => void {
  const toWriteError = (cause: unknown): OperatorError =>
    new OperatorError(`-html=${path}: cannot write the file: ${getErrorMessage(cause)}`, { cause });
  try {
    if (statSync(path, { throwIfNoEntry: false })?.isDirectory() === true) {
      throw new Error("it is a directory");
    }
    accessSync(dirname(path), constants.W_OK);
  } catch (error) {
    throw toWriteError(error);
  }
  return (report) => {
    const page = renderPage(report, assets);
    try {
      writeAndRenameSync(path, page, 0o666);
    } catch (error) {
      throw toWriteError(error);
    }
  };
}

/**
 * Renders a self-contained page. Script, style and data are inlined, and its CSP forbids loading
 * anything else.
 */
function renderPage(
  { description, command, results, tables, version }: HtmlReport,
  assets: URL,
): string {
  const title = formatTitle(results);
  const plots = buildPlots(results);
  const script = readFileSync(new URL("page.js", assets), "utf8");
  const style = readFileSync(new URL("page.css", assets), "utf8");
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'">
<title>${escapeHtml(title)}</title>
<style>
${style.replaceAll("</style", "<\\/style")}</style>
</head>
<body>
<main>
<h1>${escapeHtml(title)}</h1>
<p class="note">${escapeHtml(description)}.</p>
<code class="command">${escapeHtml(command)}</code>
<dl class="headlines">
${renderHeadlines(results).join("\n")}
</dl>
<div class="plots">
${plots.map(renderPlotSection).join("\n")}
</div>
<div class="tables">
${tables.map(renderTableSection).join("\n")}
</div>
<footer>Simulated by gossipd ${escapeHtml(version)}: members run the agent's protocol code on a
virtual clock and network. The same command gives the same results. Drag on a plot to zoom,
double-click to reset, and click a legend entry to hide its line. Plots use uPlot.</footer>
</main>
<script type="application/json" id="plots">${escapeJson(plots)}</script>
<script>
${script.replaceAll("</script", "<\\/script")}</script>
</body>
</html>
`;
}

/** Returns a title such as `Simulation of clusters of 10, 100 and 1,000 members`. */
function formatTitle(results: readonly ClusterSizeResult[]): string {
  const sizes = results.map(({ nodes }) => formatCount(nodes));
  const last = sizes.pop();
  const prefix = sizes.length === 0 ? "a cluster of" : `clusters of ${sizes.join(", ")} and`;
  return `Simulation of ${prefix} ${last} members`;
}

/** Renders the headline metrics for the largest cluster size. */
function renderHeadlines(results: readonly ClusterSizeResult[]): string[] {
  const [largest] = results.toSorted((a, b) => b.nodes - a.nodes);
  if (largest === undefined) return [];
  const formatDetection = ({ all }: DetectionSummary) =>
    all.count === 0 ? undefined : formatSimTime(all.median);
  return Object.entries({
    members: formatCount(largest.nodes),
    "join convergence (median)": largest.join && formatSimTime(largest.join.all.median),
    "killed process detected by all (median)": formatDetection(largest.killed),
    "host failure detected by all (median)": formatDetection(largest.hostsLost),
    "user event received by all (median)": formatSimTime(largest.userEvent.all.median),
    "leave received by all (median)": formatDetection(largest.leaves),
    "steady UDP per member (median)": `${formatTrafficBytes(largest.steady.udpBytes.median)}/s`,
    "false positives (total)": formatCount(largest.falseAlarms.members),
  }).flatMap(([label, value]) =>
    value === undefined ? [] : `<div><dt>${label}</dt><dd>${escapeHtml(value)}</dd></div>`,
  );
}

function renderPlotSection({ note, title }: Plot): string {
  const heading = `<h2>${escapeHtml(title)}</h2>\n<p class="note">${escapeHtml(note)}</p>`;
  return `<section>\n${heading}\n<div class="plot"></div>\n</section>`;
}

function renderTableSection({ columns, note, rows, title }: ReportTable): string {
  const head = columns.map((cell) => `<th scope="col">${escapeHtml(cell)}</th>`).join("");
  const body = rows.map(
    (row) => `<tr>${row.map((cell) => `<td>${escapeHtml(cell)}</td>`).join("")}</tr>`,
  );
  return `<section>
<h2>${escapeHtml(title)}</h2>
<p class="note">${escapeHtml(note)}</p>
<div class="scroll"><table>
<thead><tr>${head}</tr></thead>
<tbody>
${body.join("\n")}
</tbody>
</table></div>
</section>`;
}

const entities: Readonly<Record<string, string>> = {
  "&": "&amp;",
  "<": "&lt;",
  ">": "&gt;",
  '"': "&quot;",
  "'": "&#39;",
};

function escapeHtml(text: string): string {
  return text.replace(/[&<>"']/g, (character) => entities[character] ?? character);
}

/** Serialises JSON so that it cannot close the enclosing script element. */
function escapeJson(value: unknown): string {
  return JSON.stringify(value).replaceAll("<", "\\u003c");
}
