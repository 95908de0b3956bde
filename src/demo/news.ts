// Reports what the balancer's agent is doing, based on its log and the file that its handler
// writes.
import { readFileSync } from "node:fs";
import type { Millis } from "../base/units.js";
import { paint, tell } from "./screen.js";

const lookEvery: Millis = 100;

const happenings: Readonly<Record<string, string>> = {
  Join: "joined",
  Leave: "left",
  Failed: "failed",
  Update: "was updated",
  Reap: "was forgotten",
};

/** Prints a log line of the agent if it reports a member event or a handler error. */
export function tellNews(line: string): void {
  const news = readNews(line);
  if (news !== undefined) tell(news.name, `${news.what}, says the balancer's agent`);
  const complaint = readComplaint(line);
  if (complaint !== undefined) tell("handler", complaint);
}

/** Parses a member event from a log line, which has the same format in gossipd and Serf. */
export function readNews(line: string): { what: string; name: string } | undefined {
  const [, kind = "", name = ""] = /serf: EventMember(\w+)(?: \(forced\))?: (\S+)/.exec(line) ?? [];
  const what = happenings[kind];
  return what === undefined ? undefined : { what, name };
}

/**
 * Extracts handler output or a handler failure from a log line. Returns undefined for all other
 * lines.
 */
export function readComplaint(line: string): string | undefined {
  const output = /agent: Event '[^']*' script output: (.+)$/.exec(line)?.[1];
  if (output !== undefined) return output.replaceAll("\\n", " ").trim() || undefined;
  const status = /agent: Error invoking script .*: (exit status \d+|signal: \w+)/.exec(line)?.[1];
  return status === undefined ? undefined : `failed: ${status}`;
}

/** Returns the trimmed lines that were added and removed. */
export function lineChanges(before: string, now: string) {
  const trimmedLines = (text: string): string[] => text.match(/\S(.*\S)?/g) ?? [];
  const [old, fresh] = [trimmedLines(before), trimmedLines(now)];
  return {
    added: fresh.filter((line) => !old.includes(line)),
    removed: old.filter((line) => !fresh.includes(line)),
  };
}

/** Polls the file that the handler writes and prints each change until `signal` is aborted. */
export function followFile(file: string, ended: AbortSignal): void {
  let before = readOrEmpty(file);
  const timer = setInterval(() => {
    const now = readOrEmpty(file);
    if (now === before) return;
    const { added, removed } = lineChanges(before, now);
    for (const line of removed) tell("handler", paint(`- ${line}`, "red"));
    for (const line of added) tell("handler", paint(`+ ${line}`, "green"));
    before = now;
  }, lookEvery);
  ended.addEventListener("abort", () => clearInterval(timer));
}

function readOrEmpty(file: string): string {
  try {
    return readFileSync(file, "utf8");
  } catch {
    return "";
  }
}
