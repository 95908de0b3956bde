import { basename, isAbsolute } from "node:path";
import { formatDuration } from "../base/duration.js";
import { parseFirstCommand } from "../base/shell-words.js";
import type { HandlerRun, HandlerState } from "../observe/handler-run.js";
import { findInPath, isExecutable } from "../system/paths.js";
import { FindingCollector, type FindingList, quoteOperand, quotePath } from "./finding.js";
import { resolvePathIn } from "./paths.js";
import type { CommandEnv } from "./programs.js";
import { checkExecutable } from "./script.js";

/** An event handler script and the filters that trigger it. */
export interface ConfiguredHandler {
  readonly filters: readonly string[];
  /** The shell command line. */
  readonly script: string;
}

const interpreters: ReadonlySet<string> = new Set(
  "ash bash busybox dash ksh node perl php python python3 ruby sh zsh".split(" "),
);

/** Builtins and keywords that every shell provides. */
const shellBuiltins: ReadonlySet<string> = new Set(
  ". : [ alias bg break case cd continue echo eval exit export false fg for getopts hash if jobs kill local printf pwd read readonly return set shift source test times trap true type ulimit umask unalias unset until wait while {".split(
    " ",
  ),
);

/** Checks that the program or script in a handler's command line can be executed. */
export async function checkHandler(
  handler: ConfiguredHandler,
  commandEnv: CommandEnv,
): Promise<FindingList> {
  const { cwd, path } = commandEnv;
  const findings = new FindingCollector(
    "handler",
    `handler ${handler.filters.join(",")}=${handler.script}`,
  );
  const { words, isComplete } = parseFirstCommand(handler.script);
  const [program = ""] = words;
  if (program === "" || program.includes("$")) {
    return findings.skip("only a shell can tell what it runs");
  }
  const script = interpreters.has(basename(program)) ? findScriptArgument(words) : undefined;
  const file = resolvePathIn(cwd, program);
  if (program.includes("/")) {
    if (script === undefined || !isExecutable(file))
      await checkExecutable({ file, path, findings });
  } else if (!shellBuiltins.has(program) && findInPath(program, path) === undefined) {
    const isInCwd = isExecutable(file);
    return findings.fail(`there is no program ${program} in the PATH of the agent`, {
      cause: isInCwd ? `${program} lies in ${cwd}, where a shell does not look` : undefined,
      remedy: isInCwd
        ? `write its whole path in the handler: ${file}`
        : `install ${program}, or write its whole path in the handler (PATH is ${path})`,
    });
  }
  if (script !== undefined && !script.includes("$")) {
    await checkExecutable({
      file: resolvePathIn(cwd, script),
      path,
      interpreter: program,
      findings,
    });
    if (!isAbsolute(script) && findings.hasProblems) {
      const summary = `the path ${script} is relative: it counts from ${cwd}, where the agent was started`;
      findings.warn(summary, { remedy: "write the whole path in the handler" });
    }
  }
  return findings.okIfNoProblems(
    isComplete ? "can be run" : "begins with something that can be run",
  );
}

/**
 * Returns the script file passed to an interpreter, or undefined if the code comes from `-c`, `-e`
 * or `-m`.
 */
function findScriptArgument([, ...rest]: readonly string[]): string | undefined {
  for (const arg of rest) {
    if (/^-\w*[ce]/.test(arg) || arg === "-m") return undefined;
    if (!arg.startsWith("-") && !interpreters.has(arg)) return arg;
  }
  return undefined;
}

/** Duration above which a handler run counts as slow, because it delays subsequent events. */
const slowRunThreshold = 5_000;

/**
 * Checks a handler's history in the agent's journal for failures, slow runs and missed membership
 * changes.
 */
export function checkHandlerRuns(state: HandlerState, now: number): FindingList {
  const { counts, filters, lastRun, resting, running, script, seen, times } = state;
  const findings = new FindingCollector("handler-runs", `runs of ${filters.join(",")}=${script}`);
  const rerun = `gossipd handlers rerun ${quoteOperand(script)}`;
  if (lastRun !== null && lastRun.result !== "ok" && lastRun.result !== "running") {
    const retryNote = resting === null ? "" : `, and is tried again at ${resting.until}`;
    findings.fail(
      `the last run, for ${lastRun.event}, ${describeRunOutcome(lastRun)}${retryNote}`,
      {
        cause: explainRunFailure(lastRun),
        remedy: [suggestRunRemedy(lastRun), `then: ${rerun}`],
      },
    );
  }
  const elapsed = running === null ? 0 : now - Date.parse(running.startedAt);
  if (running !== null && elapsed > slowRunThreshold) {
    const summary = `a run has not ended for ${formatDuration(Math.round(elapsed))}: what comes next waits`;
    findings.warn(summary, {
      remedy:
        "have the script end before it waits for anything: what shall stay is put into the background with its output redirected",
    });
  }
  const mean = counts.runs === 0 ? 0 : times.sumMillis / counts.runs;
  if (mean > slowRunThreshold) {
    findings.warn(`runs take ${formatDuration(Math.round(mean))} on average`, {
      remedy: "how long each took: gossipd handlers log",
    });
  }
  if (seen !== null && running === null && resting === null) {
    const missed = [
      ...seen.unknown.map((name) => `${name} joined`),
      ...seen.gone.map((name) => `${name} is gone`),
    ];
    if (missed.length > 0 && !findings.hasProblems) {
      findings.warn(`it was never told with success: ${missed.join(", ")}`, { remedy: rerun });
    }
  }
  if (lastRun === null && !findings.hasProblems) return findings.skip("it has not been run yet");
  return findings.okIfNoProblems(`${counts.runs} runs, the last one ended well`);
}

function describeRunOutcome({ result, failure, tookMillis }: HandlerRun): string {
  if (result === "timed out")
    return `took longer than handler_timeout (${tookMillis ?? "?"} ms) and was ended`;
  if (result === "interrupted") return "was under way when the agent ended";
  return `failed: ${failure ?? result}`;
}

/** Explains a failed run from its shell exit status and its last line of output. */
function explainRunFailure({ exitStatus, output }: HandlerRun): string | undefined {
  const lastLine = output.trim().split("\n").at(-1)?.trim() ?? "";
  const suffix = lastLine === "" ? "" : `: ${lastLine.slice(0, 300)}`;
  if (exitStatus === 127) return `a program or file that it names was not found${suffix}`;
  if (exitStatus === 126) return `a file that it names is not executable${suffix}`;
  if (exitStatus === 2 && /syntax|unexpected/i.test(lastLine))
    return `the shell cannot read it${suffix}`;
  return lastLine === "" ? undefined : `it says: ${lastLine.slice(0, 300)}`;
}

function suggestRunRemedy({ exitStatus, id, output, result }: HandlerRun): string {
  if (result === "timed out") return "make it faster, or set a longer handler_timeout";
  const lastLine = output.trim().split("\n").at(-1) ?? "";
  const missing = /([\w./-]+): (?:not found|command not found|No such file or directory)/.exec(
    lastLine,
  )?.[1];
  if (exitStatus === 127 && missing !== undefined) return `install ${missing}, or correct its path`;
  const denied = /([\w./-]+): Permission denied/.exec(lastLine)?.[1];
  if (denied !== undefined) return `let the agent's user at it: ls -l ${quotePath(denied)}`;
  return `all that run ${id} wrote: gossipd handlers log -failed -output`;
}
