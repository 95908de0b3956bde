import { basename, isAbsolute } from "node:path";
import { formatDuration } from "../base/duration.js";
import { parseFirstCommand } from "../base/shell-words.js";
import type { HandlerRun, HandlerState } from "../observe/handler-run.js";
import { findInPath, isExecutable } from "../system/paths.js";
import { Findings, type Found, operand, pathWord } from "./finding.js";
import { pathIn } from "./paths.js";
import type { CommandPlace } from "./programs.js";
import { examineProgram } from "./script.js";

/** An event handler script and the filters that trigger it. */
export interface HandlerSetup {
  readonly filters: readonly string[];
  /** The shell command line. */
  readonly script: string;
}

const interpreters: ReadonlySet<string> = new Set(
  "ash bash busybox dash ksh node perl php python python3 ruby sh zsh".split(" "),
);

/** Builtins and keywords that every shell provides. */
const builtIns: ReadonlySet<string> = new Set(
  ". : [ alias bg break case cd continue echo eval exit export false fg for getopts hash if jobs kill local printf pwd read readonly return set shift source test times trap true type ulimit umask unalias unset until wait while {".split(
    " ",
  ),
);

/** Checks that the program or script in a handler's command line can be executed. */
export async function examineHandler(handler: HandlerSetup, place: CommandPlace): Promise<Found> {
  const { folder, path } = place;
  const findings = new Findings(
    "handler",
    `handler ${handler.filters.join(",")}=${handler.script}`,
  );
  const { words, isComplete } = parseFirstCommand(handler.script);
  const [program = ""] = words;
  if (program === "" || program.includes("$")) {
    return findings.skip("only a shell can tell what it runs");
  }
  const script = interpreters.has(basename(program)) ? scriptOf(words) : undefined;
  const file = pathIn(folder, program);
  if (program.includes("/")) {
    if (script === undefined || !isExecutable(file)) await examineProgram({ file, path, findings });
  } else if (!builtIns.has(program) && findInPath(program, path) === undefined) {
    const isHere = isExecutable(file);
    return findings.fail(`there is no program ${program} in the PATH of the agent`, {
      cause: isHere ? `${program} lies in ${folder}, where a shell does not look` : undefined,
      remedy: isHere
        ? `write its whole path in the handler: ${file}`
        : `install ${program}, or write its whole path in the handler (PATH is ${path})`,
    });
  }
  if (script !== undefined && !script.includes("$")) {
    await examineProgram({ file: pathIn(folder, script), path, interpreter: program, findings });
    if (!isAbsolute(script) && findings.hasFaults) {
      const found = `the path ${script} is relative: it counts from ${folder}, where the agent was started`;
      findings.warn(found, { remedy: "write the whole path in the handler" });
    }
  }
  return findings.orOk(isComplete ? "can be run" : "begins with something that can be run");
}

/**
 * Returns the script file passed to an interpreter, or undefined if the code comes from `-c`, `-e`
 * or `-m`.
 */
function scriptOf([, ...rest]: readonly string[]): string | undefined {
  for (const word of rest) {
    if (/^-\w*[ce]/.test(word) || word === "-m") return undefined;
    if (!word.startsWith("-") && !interpreters.has(word)) return word;
  }
  return undefined;
}

/** Duration above which a handler run counts as slow, because it delays subsequent events. */
const slowAfter = 5_000;

/**
 * Checks a handler's history in the agent's journal for failures, slow runs and missed membership
 * changes.
 */
export function examineRuns(state: HandlerState, now: number): Found {
  const { counts, filters, lastRun, resting, running, script, seen, times } = state;
  const findings = new Findings("handler-runs", `runs of ${filters.join(",")}=${script}`);
  const rerun = `gossipd handlers rerun ${operand(script)}`;
  if (lastRun !== null && lastRun.result !== "ok" && lastRun.result !== "running") {
    const more = resting === null ? "" : `, and is tried again at ${resting.until}`;
    findings.fail(`the last run, for ${lastRun.event}, ${endOf(lastRun)}${more}`, {
      cause: causeOf(lastRun),
      remedy: [remedyOf(lastRun), `then: ${rerun}`],
    });
  }
  const since = running === null ? 0 : now - Date.parse(running.startedAt);
  if (running !== null && since > slowAfter) {
    const found = `a run has not ended for ${formatDuration(Math.round(since))}: what comes next waits`;
    findings.warn(found, {
      remedy:
        "have the script end before it waits for anything: what shall stay is put into the background with its output redirected",
    });
  }
  const mean = counts.runs === 0 ? 0 : times.sumMillis / counts.runs;
  if (mean > slowAfter) {
    findings.warn(`runs take ${formatDuration(Math.round(mean))} on average`, {
      remedy: "how long each took: gossipd handlers log",
    });
  }
  if (seen !== null && running === null && resting === null) {
    const missed = [
      ...seen.unknown.map((name) => `${name} joined`),
      ...seen.gone.map((name) => `${name} is gone`),
    ];
    if (missed.length > 0 && !findings.hasFaults) {
      findings.warn(`it was never told with success: ${missed.join(", ")}`, { remedy: rerun });
    }
  }
  if (lastRun === null && !findings.hasFaults) return findings.skip("it has not been run yet");
  return findings.orOk(`${counts.runs} runs, the last one ended well`);
}

function endOf({ result, failure, tookMillis }: HandlerRun): string {
  if (result === "timed out")
    return `took longer than handler_timeout (${tookMillis ?? "?"} ms) and was ended`;
  if (result === "interrupted") return "was under way when the agent ended";
  return `failed: ${failure ?? result}`;
}

/** Explains a failed run from its shell exit status and its last line of output. */
function causeOf({ exitStatus, output }: HandlerRun): string | undefined {
  const said = output.trim().split("\n").at(-1)?.trim() ?? "";
  const words = said === "" ? "" : `: ${said.slice(0, 300)}`;
  if (exitStatus === 127) return `a program or file that it names was not found${words}`;
  if (exitStatus === 126) return `a file that it names is not executable${words}`;
  if (exitStatus === 2 && /syntax|unexpected/i.test(said))
    return `the shell cannot read it${words}`;
  return said === "" ? undefined : `it says: ${said.slice(0, 300)}`;
}

function remedyOf({ exitStatus, id, output, result }: HandlerRun): string {
  if (result === "timed out") return "make it faster, or set a longer handler_timeout";
  const said = output.trim().split("\n").at(-1) ?? "";
  const missing = /([\w./-]+): (?:not found|command not found|No such file or directory)/.exec(
    said,
  )?.[1];
  if (exitStatus === 127 && missing !== undefined) return `install ${missing}, or correct its path`;
  const denied = /([\w./-]+): Permission denied/.exec(said)?.[1];
  if (denied !== undefined) return `let the agent's user at it: ls -l ${pathWord(denied)}`;
  return `all that run ${id} wrote: gossipd handlers log -failed -output`;
}
