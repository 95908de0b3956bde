import { formatDuration } from "../../base/duration.js";
import { formatStatusAge } from "../../lb/report/read-status.js";
import type { HandlerRun, HandlerState, RerunResult } from "../../observe/handler-run.js";
import type { Topics } from "../../observe/topics.js";
import {
  escapeControls,
  escapeField,
  formatColumns,
  formatTimestamp,
  sortUnhealthyFirst,
} from "../output.js";

export function didLastRunSucceed({ lastRun }: HandlerState): boolean {
  return (lastRun?.result ?? "ok") === "ok";
}

/** Renders the status of each handler. `now` is a Unix time in milliseconds. */
export function formatHandlerStates(
  { handlers, journal }: Topics["handlers"]["answer"],
  now: number,
): string {
  if (handlers.length === 0) return "This agent has no event handlers.\n";
  const blocks = sortUnhealthyFirst(handlers, didLastRunSucceed).map((state) => {
    const rows = toHandlerRows(state, now).map(([label, text]) => [
      `  ${label}`,
      escapeControls(text),
    ]);
    return `${escapeControls(`${state.filters.join(",")}=${state.script}`)}\n${formatColumns(rows)}\n`;
  });
  const journalLocation = journal ?? "in memory only (give the agent -handler-journal to keep it)";
  return `${blocks.join("\n")}\nJournal: ${escapeControls(journalLocation)}\n`;
}

/** Renders one row per run, each followed by its output if `withOutput` is set. */
export function formatHandlerLog(
  runs: readonly HandlerRun[],
  withOutput: boolean,
  now: number,
): string {
  if (runs.length === 0) return "No run on record is meant.\n";
  const rows = runs.map((run) => [
    `${run.id}`,
    formatTimestamp(run.startedAt, now),
    formatResult(run),
    run.tookMillis === null ? "-" : formatDuration(run.tookMillis),
    formatAttempt(run),
    formatEvent(run),
    escapeControls(run.script),
  ]);
  const lines = formatColumns(rows).split("\n");
  return lines
    .map(
      (line, index) =>
        `${line}\n${withOutput ? formatScriptOutput(runs[index]?.output ?? "") : ""}`,
    )
    .join("");
}

/** Renders the result of `handlers rerun`. */
export function formatRerun(rerun: RerunResult): string {
  const { leftOut, run, script } = rerun;
  let text = `Ran '${escapeControls(script)}' again for ${formatEvent(rerun)}\n`;
  if (leftOut.length > 0) {
    text += `Left out, because that holds no more of them: ${leftOut.map(escapeField).join(", ")}\n`;
  }
  if (run === null) return `${text}It has not ended yet; see handlers log.\n`;
  return `${text}Run ${run.id}: ${formatResultWithDuration(run)}\n${formatScriptOutput(run.output)}`;
}

/**
 * Indents, prefixes and escapes each line of a script's output, so that it cannot forge the
 * surrounding report.
 */
export function formatScriptOutput(output: string): string {
  if (output === "") return "";
  const lines = output.replace(/\n$/, "").split("\n");
  return lines.map((line) => `    | ${escapeControls(line)}\n`).join("");
}

function toHandlerRows(state: HandlerState, now: number): [string, string][] {
  const { counts, lastRun, lastSuccessAt, seen } = state;
  const { failures, givenUp, retries, runs, timeouts } = counts;
  const rows: [string, string][] = [["now", formatActivity(state, now)]];
  if (lastRun !== null) {
    const text = `${lastRun.id}: ${formatEvent(lastRun)}: ${formatResultWithDuration(lastRun)}, ${formatTimeAgo(lastRun.startedAt, now)}`;
    rows.push(["last run", text]);
    const success = lastSuccessAt === null ? "none" : formatTimeAgo(lastSuccessAt, now);
    if (!didLastRunSucceed(state)) rows.push(["last success", success]);
  }
  const tally = [`${runs}`, `${failures} failed`];
  if (timeouts > 0) tally.push(`${timeouts} timed out`);
  if (retries > 0) tally.push(`${retries} repeated`);
  if (givenUp > 0) tally.push(`${givenUp} given up`);
  rows.push(["runs", tally.join(", ")]);
  rows.push(["if it fails", state.retries ? "it runs again" : "the next event is handled"]);
  if (seen !== null)
    rows.push(["knows", `${seen.present} members to be here${formatMissedChanges(seen)}`]);
  return rows;
}

function formatMissedChanges({ gone, unknown }: NonNullable<HandlerState["seen"]>): string {
  const lost = gone.length === 0 ? "" : `; was not told that these are gone: ${gone.join(", ")}`;
  const missing = unknown.length === 0 ? "" : `; does not know ${unknown.join(", ")}`;
  return `${lost}${missing}`;
}

function formatActivity({ resting, running, waiting }: HandlerState, now: number): string {
  const queueNote = waiting === 0 ? "" : `; ${waiting} waiting`;
  if (running !== null) {
    const elapsed = formatDuration(Math.max(0, now - Date.parse(running.startedAt)));
    return `runs for ${formatEvent(running)}, since ${elapsed} (run ${running.id})${queueNote}`;
  }
  if (resting !== null) {
    const remaining = formatDuration(Math.max(0, Math.round(Date.parse(resting.until) - now)));
    return `rests until try ${resting.attempt} in ${remaining}${queueNote}`;
  }
  return waiting === 0 ? "idle" : `${waiting} waiting`;
}

function formatResult({ failure, result }: HandlerRun): string {
  if (failure === null || result === "interrupted") return result;
  return `${result} (${escapeControls(failure)})`;
}

function formatAttempt({ attempt, cause }: HandlerRun): string {
  if (cause === "event") return "-";
  return cause === "retry" ? `try ${attempt}` : cause;
}

function formatResultWithDuration(run: HandlerRun): string {
  return (
    formatResult(run) + (run.tookMillis === null ? "" : ` in ${formatDuration(run.tookMillis)}`)
  );
}

/** Formats the event with the first few of its members. */
function formatEvent({ count, event, nodes }: HandlerRun | RerunResult): string {
  if (count === 0) return escapeControls(event);
  const named = nodes.slice(0, 3).map(escapeField);
  const omitted = count - named.length;
  return `${escapeControls(event)} ${named.join(",")}${omitted > 0 ? ` and ${omitted} more` : ""}`;
}

function formatTimeAgo(at: string, now: number): string {
  return `${formatStatusAge(at, new Date(now))} ago`;
}
