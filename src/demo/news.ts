// What the demo learns of the balancer's agent: from its log, and from the file that its handler writes.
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

/** Tells the user what a line of the agent's log says, if it is worth that. */
export function tellNews(line: string): void {
  const news = readNews(line);
  if (news !== undefined) tell(news.name, `${news.what}, says the balancer's agent`);
  const complaint = readComplaint(line);
  if (complaint !== undefined) tell("handler", complaint);
}

/** The member event of a log line; the same line from gossipd and from Serf. */
export function readNews(line: string): { what: string; name: string } | undefined {
  const [, kind = "", name = ""] = /serf: EventMember(\w+)(?: \(forced\))?: (\S+)/.exec(line) ?? [];
  const what = happenings[kind];
  return what === undefined ? undefined : { what, name };
}

/** What a log line says of a handler that had something to complain of; undefined for all others. */
export function readComplaint(line: string): string | undefined {
  const output = /agent: Event '[^']*' script output: (.+)$/.exec(line)?.[1];
  if (output !== undefined) return output.replaceAll("\\n", " ").trim() || undefined;
  const status = /agent: Error invoking script .*: (exit status \d+|signal: \w+)/.exec(line)?.[1];
  return status === undefined ? undefined : `failed: ${status}`;
}

/** The lines that one text has and the other has not, without the blanks around them. */
export function lineChanges(before: string, now: string) {
  const trimmedLines = (text: string): string[] => text.match(/\S(.*\S)?/g) ?? [];
  const [old, fresh] = [trimmedLines(before), trimmedLines(now)];
  return {
    added: fresh.filter((line) => !old.includes(line)),
    removed: old.filter((line) => !fresh.includes(line)),
  };
}

/** Follows the file that a handler writes, and tells the user of each change until the demo has `ended`. */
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
