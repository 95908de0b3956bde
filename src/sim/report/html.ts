import {
  accessSync,
  constants,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname } from "node:path";
import { errorMessage, OperatorError } from "../../base/errors.js";
import type { DetectionSummary } from "../engine/scenario/summary.js";
import type { SizeResult } from "./job.js";
import { type Plot, plotsOf } from "./plots.js";
import type { ReportTable } from "./tables.js";
import { bytes, count, time } from "./units.js";

/** The content of an HTML report. */
interface Report {
  /** One-sentence description of the simulation, without a final full stop. */
  readonly about: string;
  /** The command that reproduces the report. */
  readonly command: string;
  readonly version: string;
  readonly results: readonly SizeResult[];
  readonly tables: readonly ReportTable[];
}

/**
 * Returns a function that atomically writes the report to `path`. `assets` is the directory with
 * the built script and stylesheet. Both functions throw {@link OperatorError}; the path is checked
 * up front so that a long run is not wasted.
 */
export function reportWriter(path: string, assets: URL): (report: Report) => void {
  const unwritable = (cause: unknown): OperatorError =>
    new OperatorError(`-html=${path}: cannot be written: ${errorMessage(cause)}`, { cause });
  try {
    if (statSync(path, { throwIfNoEntry: false })?.isDirectory() === true) {
      throw new Error("it is a directory");
    }
    accessSync(dirname(path), constants.W_OK);
  } catch (thrown) {
    throw unwritable(thrown);
  }
  return (report) => {
    const page = htmlPage(report, assets);
    const temporary = `${path}.${process.pid}.tmp`;
    try {
      writeFileSync(temporary, page, { flag: "wx" });
      renameSync(temporary, path);
    } catch (thrown) {
      rmSync(temporary, { force: true });
      throw unwritable(thrown);
    }
  };
}

/**
 * Renders a self-contained page. Script, style and data are inlined, and its CSP forbids loading
 * anything else.
 */
function htmlPage({ about, command, results, tables, version }: Report, assets: URL): string {
  const title = reportTitle(results);
  const plots = plotsOf(results);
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
<p class="note">${escapeHtml(about)}.</p>
<code class="command">${escapeHtml(command)}</code>
<dl class="headlines">
${headlinesOf(results).join("\n")}
</dl>
<div class="plots">
${plots.map(plotSection).join("\n")}
</div>
<div class="tables">
${tables.map(tableSection).join("\n")}
</div>
<footer>Simulated by gossipd ${escapeHtml(version)}: the members are the same code as the agent's, on a network and a clock of their own. The same command gives the same figures. Plots: drag to zoom, double-click to see all, click a name to hide its line. Drawn with uPlot.</footer>
</main>
<script type="application/json" id="plots">${escapeJson(plots)}</script>
<script>
${script.replaceAll("</script", "<\\/script")}</script>
</body>
</html>
`;
}

/** Returns a title such as `Simulated: clusters of 10, 100 and 1,000 members`. */
function reportTitle(results: readonly SizeResult[]): string {
  const sizes = results.map(({ nodes }) => count(nodes));
  const last = sizes.pop();
  const of = sizes.length === 0 ? "a cluster of" : `clusters of ${sizes.join(", ")} and`;
  return `Simulated: ${of} ${last} members`;
}

/** Renders the key figures for the largest cluster. */
function headlinesOf(results: readonly SizeResult[]): string[] {
  const [largest] = results.toSorted((one, other) => other.nodes - one.nodes);
  if (largest === undefined) return [];
  const known = ({ all }: DetectionSummary) => (all.count === 0 ? undefined : time(all.median));
  return Object.entries({
    members: count(largest.nodes),
    "all have joined": largest.join && time(largest.join.all.median),
    "all know of a killed process": known(largest.killed),
    "all know of a lost host": known(largest.hostsLost),
    "an event has reached all": time(largest.userEvent.all.median),
    "all know of a leave": known(largest.leaves),
    "steady UDP per member": `${bytes(largest.steady.udpBytes.median)}/s`,
    "well, and declared failed": count(largest.falseAlarms.members),
  }).flatMap(([label, value]) =>
    value === undefined ? [] : `<div><dt>${label}</dt><dd>${escapeHtml(value)}</dd></div>`,
  );
}

function plotSection({ note, title }: Plot): string {
  const heading = `<h2>${escapeHtml(title)}</h2>\n<p class="note">${escapeHtml(note)}</p>`;
  return `<section>\n${heading}\n<div class="plot"></div>\n</section>`;
}

function tableSection({ columns, note, rows, title }: ReportTable): string {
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
