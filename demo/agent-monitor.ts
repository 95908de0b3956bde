// Reports what the balancer's agent is doing, based on its log and the files that it changes.
import { readFileSync } from "node:fs";
import type { Millis } from "../src/base/units.ts";
import { paint, printEvent } from "./screen.ts";

const pollInterval: Millis = 100;

const eventLabels: Readonly<Record<string, string>> = {
  Join: "joined",
  Leave: "left",
  Failed: "failed",
  Update: "was updated",
  Reap: "was reaped",
};

/** Prints a log line of the agent if it reports a member event or a handler error. */
export function reportLogLine(line: string): void {
  const event = parseMemberEvent(line);
  if (event !== undefined) printEvent("cluster", `${event.name} ${event.label}`);
  const handlerError = parseHandlerError(line);
  if (handlerError !== undefined) printEvent("handler", handlerError);
}

/** Parses a member event from a log line, which has the same format in gossipd and Serf. */
export function parseMemberEvent(line: string): { label: string; name: string } | undefined {
  const [, kind = "", name = ""] = /serf: EventMember(\w+)(?: \(forced\))?: (\S+)/.exec(line) ?? [];
  const label = eventLabels[kind];
  return label === undefined ? undefined : { label, name };
}

/**
 * Extracts handler output or a handler failure from a log line. Returns undefined for all other
 * lines.
 */
export function parseHandlerError(line: string): string | undefined {
  const output = /agent: Event '[^']*' script output: (.+)$/.exec(line)?.[1];
  if (output !== undefined) return output.replaceAll("\\n", " ").trim() || undefined;
  const status = /agent: Error invoking script .*: (exit status \d+|signal: \w+)/.exec(line)?.[1];
  return status === undefined ? undefined : `failed: ${status}`;
}

/** Returns the trimmed lines that were added and removed. */
export function diffLines(before: string, current: string) {
  const trimmedLines = (text: string): string[] => text.match(/\S(.*\S)?/g) ?? [];
  const [oldLines, newLines] = [trimmedLines(before), trimmedLines(current)];
  return {
    added: newLines.filter((line) => !oldLines.includes(line)),
    removed: oldLines.filter((line) => !newLines.includes(line)),
  };
}

/** Prints each handler run and each change to the proxy's config file until `signal` is aborted. */
export function watchFiles(file: string, traceFile: string, signal: AbortSignal): void {
  let before = readOrEmpty(file);
  let printedLines = 0;
  const timer = setInterval(() => {
    const current = readOrEmpty(file);
    // The trace is read last, so that a change is never printed before the run that made it.
    const trace = readOrEmpty(traceFile).split("\n").slice(0, -1);
    for (const line of trace.slice(printedLines))
      printEvent(
        line.startsWith("SERF_EVENT=") ? "handler" : "  stdin",
        line.replaceAll("\t", "  "),
      );
    printedLines = trace.length;
    if (current === before) return;
    const { added, removed } = diffLines(omitDisabledServers(before), omitDisabledServers(current));
    for (const line of removed) printEvent("config", paint(`- ${line}`, "red"));
    for (const line of added) printEvent("config", paint(`+ ${line}`, "green"));
    before = current;
  }, pollInterval);
  signal.addEventListener("abort", () => clearInterval(timer));
}

/** Hides the spare server slots that `-lb` declares in HAProxy's configuration. */
function omitDisabledServers(config: string): string {
  return config.replace(/^.* disabled\b.*$/gm, "");
}

function readOrEmpty(file: string): string {
  try {
    return readFileSync(file, "utf8");
  } catch {
    return "";
  }
}
