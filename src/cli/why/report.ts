import { formatDuration } from "../../base/duration.js";
import type { Millis } from "../../base/units.js";
import type { WallTime } from "../../observe/chronicle.js";
import { formatIsoTime } from "../../observe/chronicle.js";
import {
  type ExplainedIncident,
  type Explanation,
  explainMember,
} from "../../observe/why/explain.js";
import { formatTimelineRow } from "../../observe/why/timeline.js";
import { PhraseFormatter } from "../../observe/why/verdict.js";
import { clockText, escapeControls, escapeField, layOut, toJson } from "../output.js";
import type { Hearing } from "./inquiry.js";

export interface WhyReport {
  readonly node: string;
  /** Status according to the local agent, or undefined if it does not know the member. */
  readonly status: string | undefined;
  readonly address: string | undefined;
  readonly since: Millis;
  readonly now: WallTime;
  readonly hearing: Hearing;
}

/** Number of most recent timeline rows to show without `-all`. */
const shownRows = 60;

/** Maximum number of reporter names per row in the text format. */
const rowNames = 3;

/** Maximum combined length of the names in a row. The first name is always shown. */
const rowNamesLength = 30;

/**
 * Renders the report. `isExplained` is true if the latest incident has a known cause or there was
 * no incident.
 */
export function writeReport(report: WhyReport, format: "text" | "json", all: boolean) {
  const { hearing, node, now } = report;
  const words =
    format === "json"
      ? new PhraseFormatter({ name: (name) => name, clock: formatIsoTime })
      : new PhraseFormatter({ name: escapeField, clock: (at) => clockText(at, now) });
  const explanation = explainMember(node, hearing.accounts, words);
  const [newest] = explanation.incidents;
  const write = format === "json" ? jsonReport : textReport;
  return {
    text: write(report, explanation, words, all),
    isExplained: hearing.accounts.length > 0 && newest?.verdict.cause !== "unknown",
  };
}

function textReport(
  report: WhyReport,
  explanation: Explanation,
  words: PhraseFormatter,
  all: boolean,
) {
  const parts = [headline(report, words), causes(report, explanation, words)];
  if (explanation.rows.length > 0) parts.push(timeline(explanation, words, all));
  return `${[...parts, whoAnswered(report, words)].join("\n\n")}\n`;
}

function jsonReport(
  report: WhyReport,
  { incidents, rows }: Explanation,
  words: PhraseFormatter,
): string {
  const { address, hearing, node, now, since, status } = report;
  const { accounts, recordless, silent } = hearing;
  const json = {
    node,
    status: status ?? null,
    address: address ?? null,
    now: formatIsoTime(now),
    since: formatIsoTime(now - since),
    causes: incidents.map(({ incident, verdict }) => ({
      ...verdict,
      advice: verdict.advice ?? null,
      begin: formatIsoTime(incident.begin),
      end: incident.over ? formatIsoTime(incident.end) : null,
    })),
    timeline: rows.map((row) => ({
      at: formatIsoTime(row.at),
      until: formatIsoTime(row.until),
      who: row.who,
      times: row.times,
      text: formatTimelineRow(row, words),
      deed: row.deed,
    })),
    answered: accounts.map(({ from, reach, whole }) => ({
      name: from,
      reach: formatIsoTime(reach),
      whole,
    })),
    recordless,
    silent,
  };
  return `${toJson(json)}\n`;
}

function headline({ address, node, status }: WhyReport, words: PhraseFormatter): string {
  const name = words.name(node);
  if (status === undefined) return `${name} is no member that the agent knows (any more).`;
  return `${name} is ${escapeControls(status)}, at ${address ?? "an unknown address"}.`;
}

function causes(report: WhyReport, { incidents }: Explanation, words: PhraseFormatter): string {
  const [newest, ...before] = incidents;
  if (newest === undefined) return nothingSeen(report);
  const { advice, because, confidence, summary } = newest.verdict;
  const lines = [
    `Why: ${summary} (${confidence})`,
    `  ${when(newest, words)}`,
    ...because.map((reason) => `  - ${reason}`),
    ...(advice === undefined ? [] : [`  To do: ${advice}`]),
  ];
  if (before.length > 0) {
    lines.push("", "Before that:");
    for (const one of before.slice(0, 10)) {
      const { confidence: sure, summary: said } = one.verdict;
      lines.push(`  ${when(one, words)}: ${said} (${sure})`);
    }
  }
  return lines.map(escapeControls).join("\n");
}

function nothingSeen({ hearing, since, status }: WhyReport): string {
  if (hearing.accounts.length === 0) return "Nobody who keeps records answered.";
  if (status === "alive" || status === undefined) {
    return `Nothing was the matter with it in the last ${formatDuration(since)}, as far as is on record.`;
  }
  return "That is so for longer than the records of those go back who answered.";
}

function when({ incident }: ExplainedIncident, words: PhraseFormatter): string {
  const begin = words.clock(incident.begin);
  if (!incident.over) return `since ${begin}, and still`;
  if (incident.end - incident.begin < 1_000) return `at ${begin}`;
  return `${begin} to ${words.clock(incident.end)} (${words.duration(incident.end - incident.begin)})`;
}

function timeline({ rows }: Explanation, words: PhraseFormatter, all: boolean): string {
  const shown = all ? rows : rows.slice(-shownRows);
  const left = rows.length - shown.length;
  const cells = shown.map((row) => [
    `  ${words.clock(row.at)}`,
    teller(row.who, words),
    escapeControls(formatTimelineRow(row, words)),
  ]);
  const head = left === 0 ? "Time line:" : `Time line (-all shows ${left} earlier ones):`;
  return `${head}\n${layOut(cells)}`;
}

/**
 * Formats the reporters of a row. Shows the first name and as many others as fit, to leave room for
 * the description.
 */
function teller(who: readonly string[], words: PhraseFormatter): string {
  const names = who.map((name) => words.name(name));
  const shown = who.length <= rowNames ? names : names.slice(0, rowNames - 1);
  while (shown.length > 1 && shown.join(",").length > rowNamesLength) shown.pop();
  const more = who.length - shown.length;
  return [...shown, ...(more === 0 ? [] : [`+${more}`])].join(",");
}

function whoAnswered({ hearing, since }: WhyReport, words: PhraseFormatter): string {
  const { accounts, recordless, silent } = hearing;
  const some = (names: readonly string[]): string => words.names(names);
  const answered = some(accounts.map(({ from }) => from));
  const lines = [`Asked for the last ${formatDuration(since)}. Answered: ${answered}.`];
  if (recordless.length > 0) {
    lines.push(`Keep no records (Serf, or an older gossipd): ${some(recordless)}.`);
  }
  if (silent.length > 0) lines.push(`Did not answer: ${some(silent)}.`);
  const partial = accounts.filter(({ whole }) => !whole).map(({ from }) => from);
  if (partial.length > 0) lines.push(`Had more to tell than was asked for: ${some(partial)}.`);
  return lines.join("\n");
}
