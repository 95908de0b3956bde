import { formatDuration } from "../../base/duration.js";
import type { Millis } from "../../base/units.js";
import type { WallTime } from "../../observe/chronicle.js";
import { isoTime } from "../../observe/chronicle.js";
import { type Explained, type Explanation, tellWhy } from "../../observe/why/explain.js";
import { sayRow } from "../../observe/why/timeline.js";
import { Words } from "../../observe/why/verdict.js";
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
      ? new Words({ name: (name) => name, clock: isoTime })
      : new Words({ name: escapeField, clock: (at) => clockText(at, now) });
  const explanation = tellWhy(node, hearing.accounts, words);
  const [newest] = explanation.episodes;
  const write = format === "json" ? jsonReport : textReport;
  return {
    text: write(report, explanation, words, all),
    isExplained: hearing.accounts.length > 0 && newest?.verdict.cause !== "unknown",
  };
}

function textReport(report: WhyReport, explanation: Explanation, words: Words, all: boolean) {
  const parts = [headline(report, words), causes(report, explanation, words)];
  if (explanation.rows.length > 0) parts.push(timeline(explanation, words, all));
  return `${[...parts, whoAnswered(report, words)].join("\n\n")}\n`;
}

function jsonReport(report: WhyReport, { episodes, rows }: Explanation, words: Words): string {
  const { address, hearing, node, now, since, status } = report;
  const { accounts, recordless, silent } = hearing;
  const json = {
    node,
    status: status ?? null,
    address: address ?? null,
    now: isoTime(now),
    since: isoTime(now - since),
    causes: episodes.map(({ episode, verdict }) => ({
      ...verdict,
      advice: verdict.advice ?? null,
      begin: isoTime(episode.begin),
      end: episode.over ? isoTime(episode.end) : null,
    })),
    timeline: rows.map((row) => ({
      at: isoTime(row.at),
      until: isoTime(row.until),
      who: row.who,
      times: row.times,
      text: sayRow(row, words),
      deed: row.deed,
    })),
    answered: accounts.map(({ from, reach, whole }) => ({
      name: from,
      reach: isoTime(reach),
      whole,
    })),
    recordless,
    silent,
  };
  return `${toJson(json)}\n`;
}

function headline({ address, node, status }: WhyReport, words: Words): string {
  const name = words.name(node);
  if (status === undefined) return `${name} is no member that the agent knows (any more).`;
  return `${name} is ${escapeControls(status)}, at ${address ?? "an unknown address"}.`;
}

function causes(report: WhyReport, { episodes }: Explanation, words: Words): string {
  const [newest, ...before] = episodes;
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

function when({ episode }: Explained, words: Words): string {
  const begin = words.clock(episode.begin);
  if (!episode.over) return `since ${begin}, and still`;
  if (episode.end - episode.begin < 1_000) return `at ${begin}`;
  return `${begin} to ${words.clock(episode.end)} (${words.span(episode.end - episode.begin)})`;
}

function timeline({ rows }: Explanation, words: Words, all: boolean): string {
  const shown = all ? rows : rows.slice(-shownRows);
  const left = rows.length - shown.length;
  const cells = shown.map((row) => [
    `  ${words.clock(row.at)}`,
    teller(row.who, words),
    escapeControls(sayRow(row, words)),
  ]);
  const head = left === 0 ? "Time line:" : `Time line (-all shows ${left} earlier ones):`;
  return `${head}\n${layOut(cells)}`;
}

/**
 * Formats the reporters of a row. Shows the first name and as many others as fit, to leave room for
 * the description.
 */
function teller(who: readonly string[], words: Words): string {
  const names = who.map((name) => words.name(name));
  const shown = who.length <= rowNames ? names : names.slice(0, rowNames - 1);
  while (shown.length > 1 && shown.join(",").length > rowNamesLength) shown.pop();
  const more = who.length - shown.length;
  return [...shown, ...(more === 0 ? [] : [`+${more}`])].join(",");
}

function whoAnswered({ hearing, since }: WhyReport, words: Words): string {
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
