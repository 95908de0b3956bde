import { formatDuration } from "../../base/duration.js";
import { formatStatusAge } from "../../lb/report/read-status.js";
import type { HandlerRun, HandlerState, RerunResult } from "../../observe/handler-run.js";
import type { Topics } from "../../observe/topics.js";
import { clockText, escapeControls, escapeField, layOut, troubleFirst } from "../output.js";

export function lastRunWasWell({ lastRun }: HandlerState): boolean {
  return (lastRun?.result ?? "ok") === "ok";
}

/** Renders the status of each handler. `now` is a Unix time in milliseconds. */
export function stateText(
  { handlers, journal }: Topics["handlers"]["answer"],
  now: number,
): string {
  if (handlers.length === 0) return "This agent has no event handlers.\n";
  const blocks = troubleFirst(handlers, lastRunWasWell).map((state) => {
    const rows = handlerRows(state, now).map(([what, text]) => [`  ${what}`, escapeControls(text)]);
    return `${escapeControls(`${state.filters.join(",")}=${state.script}`)}\n${layOut(rows)}\n`;
  });
  const kept = journal ?? "in memory only (give the agent -handler-journal to keep it)";
  return `${blocks.join("\n")}\nJournal: ${escapeControls(kept)}\n`;
}

/** Renders one row per run, each followed by its output if `withOutput` is set. */
export function logText(runs: readonly HandlerRun[], withOutput: boolean, now: number): string {
  if (runs.length === 0) return "No run on record is meant.\n";
  const rows = runs.map((run) => [
    `${run.id}`,
    clockText(run.startedAt, now),
    resultText(run),
    run.tookMillis === null ? "-" : formatDuration(run.tookMillis),
    repeatText(run),
    whatText(run),
    escapeControls(run.script),
  ]);
  const lines = layOut(rows).split("\n");
  return lines
    .map((line, index) => `${line}\n${withOutput ? outputText(runs[index]?.output ?? "") : ""}`)
    .join("");
}

/** Renders the result of `handlers rerun`. */
export function rerunText(rerun: RerunResult): string {
  const { leftOut, run, script } = rerun;
  let text = `Ran '${escapeControls(script)}' again for ${whatText(rerun)}\n`;
  if (leftOut.length > 0) {
    text += `Left out, because that holds no more of them: ${leftOut.map(escapeField).join(", ")}\n`;
  }
  if (run === null) return `${text}It has not ended yet; see handlers log.\n`;
  return `${text}Run ${run.id}: ${timedResult(run)}\n${outputText(run.output)}`;
}

/**
 * Indents, prefixes and escapes each line of a script's output, so that it cannot forge the
 * surrounding report.
 */
export function outputText(output: string): string {
  if (output === "") return "";
  const lines = output.replace(/\n$/, "").split("\n");
  return lines.map((line) => `    | ${escapeControls(line)}\n`).join("");
}

function handlerRows(state: HandlerState, now: number): [string, string][] {
  const { counts, lastRun, lastSuccessAt, seen } = state;
  const { failures, givenUp, retries, runs, timeouts } = counts;
  const rows: [string, string][] = [["now", nowText(state, now)]];
  if (lastRun !== null) {
    const text = `${lastRun.id}: ${whatText(lastRun)}: ${timedResult(lastRun)}, ${ago(lastRun.startedAt, now)}`;
    rows.push(["last run", text]);
    const success = lastSuccessAt === null ? "none" : ago(lastSuccessAt, now);
    if (!lastRunWasWell(state)) rows.push(["last success", success]);
  }
  const tally = [`${runs}`, `${failures} failed`];
  if (timeouts > 0) tally.push(`${timeouts} timed out`);
  if (retries > 0) tally.push(`${retries} repeated`);
  if (givenUp > 0) tally.push(`${givenUp} given up`);
  rows.push(["runs", tally.join(", ")]);
  rows.push(["if it fails", state.retries ? "it runs again" : "the next event is handled"]);
  if (seen !== null) rows.push(["knows", `${seen.present} members to be here${missedText(seen)}`]);
  return rows;
}

function missedText({ gone, unknown }: NonNullable<HandlerState["seen"]>): string {
  const lost = gone.length === 0 ? "" : `; was not told that these are gone: ${gone.join(", ")}`;
  const missing = unknown.length === 0 ? "" : `; does not know ${unknown.join(", ")}`;
  return `${lost}${missing}`;
}

function nowText({ resting, running, waiting }: HandlerState, now: number): string {
  const waits = waiting === 0 ? "" : `; ${waiting} waiting`;
  if (running !== null) {
    const since = formatDuration(Math.max(0, now - Date.parse(running.startedAt)));
    return `runs for ${whatText(running)}, since ${since} (run ${running.id})${waits}`;
  }
  if (resting !== null) {
    const rest = formatDuration(Math.max(0, Math.round(Date.parse(resting.until) - now)));
    return `rests until try ${resting.attempt} in ${rest}${waits}`;
  }
  return waiting === 0 ? "idle" : `${waiting} waiting`;
}

function resultText({ failure, result }: HandlerRun): string {
  if (failure === null || result === "interrupted") return result;
  return `${result} (${escapeControls(failure)})`;
}

function repeatText({ attempt, cause }: HandlerRun): string {
  if (cause === "event") return "-";
  return cause === "retry" ? `try ${attempt}` : cause;
}

function timedResult(run: HandlerRun): string {
  return resultText(run) + (run.tookMillis === null ? "" : ` in ${formatDuration(run.tookMillis)}`);
}

/** Formats the event with the first few of its members. */
function whatText({ count, event, nodes }: HandlerRun | RerunResult): string {
  if (count === 0) return escapeControls(event);
  const named = nodes.slice(0, 3).map(escapeField);
  const others = count - named.length;
  return `${escapeControls(event)} ${named.join(",")}${others > 0 ? ` and ${others} more` : ""}`;
}

function ago(at: string, now: number): string {
  return `${formatStatusAge(at, new Date(now))} ago`;
}
