import { realpathSync } from "node:fs";
import { basename, dirname, isAbsolute } from "node:path";
import { shellQuoteIfNeeded } from "../base/shell-words.js";
import { runProgram } from "../lb/run-program.js";
import { findInPath, getPathKind, isExecutable, trySyscall } from "../system/paths.js";
import {
  escapeLeadingDash,
  type FindingCollector,
  type FindingList,
  quotePath,
} from "./finding.js";
import { explainMissingPath, findNearbyFile, findSimilarPath, readFileHead } from "./paths.js";
import { readElfInterpreter } from "./programs.js";

/** A script or program to check, and the collector for its findings. */
interface ProgramCheckContext {
  readonly file: string;
  /** PATH with which the program runs. */
  readonly path: string;
  /**
   * The explicit interpreter, such as `bash` in `bash SCRIPT`. If set, the file mode and shebang
   * are irrelevant.
   */
  readonly interpreter?: string;
  readonly findings: FindingCollector;
}

/** Timeout for the shell syntax check (`sh -n`). */
const syntaxCheckTimeout = 3_000;

/**
 * Checks that a file can be executed and, for a script, that its interpreter exists and can parse
 * it.
 */
export async function checkExecutable(context: ProgramCheckContext): Promise<FindingList> {
  const { file, findings, interpreter } = context;
  const kind = getPathKind(file);
  if (kind === "missing") {
    const remedy = suggestMissingFileRemedy(file);
    return findings.fail("there is no such file", { cause: explainMissingPath(file), remedy });
  }
  if (kind === "folder") return findings.fail("is no file but a folder");
  if (kind === "other") return findings.fail("is no file but a device or socket");
  if (interpreter === undefined && !isExecutable(file)) {
    const cause = "the system runs only files with that permission";
    findings.fail("is not executable", { cause, remedy: `chmod +x ${quotePath(file)}` });
  }
  const bytes = readFileHead(file);
  const loader = readElfInterpreter(bytes);
  if (loader !== undefined && getPathKind(loader) === "missing") {
    findings.fail(`cannot be started here: it needs ${loader}`, {
      cause:
        "it was built for another C library (as glibc and musl, Debian and Alpine), which this system does not have",
      remedy: "build it in an image of the same base as the one it runs in, or link it statically",
    });
  }
  const isBinary = loader !== undefined || bytes.includes(0);
  return isBinary ? findings.all : checkScript(context, bytes.toString("utf8"));
}

async function checkScript(context: ProgramCheckContext, text: string): Promise<FindingList> {
  const { file, findings } = context;
  if (text.trim() === "") return findings.fail("is empty: nothing happens when it is run");
  // Windows editors can add a BOM or carriage returns, which the kernel treats as part of the
  // shebang line.
  if (text.startsWith("\ufeff")) {
    return findings.fail("begins with a byte order mark, so that its first line is not seen", {
      remedy: `sed -i '1s/^\\xEF\\xBB\\xBF//' ${quotePath(file)}`,
    });
  }
  const crlfIndex = text.split("\n").findIndex((line) => line.endsWith("\r"));
  if (crlfIndex >= 0) {
    return findings.fail(`has Windows line endings (CRLF), first in line ${crlfIndex + 1}`, {
      cause: "the carriage return becomes a part of the interpreter's name and of every last word",
      remedy: `sed -i 's/\\r$//' ${quotePath(file)}`,
    });
  }
  const interpreter = context.interpreter ?? resolveInterpreter(context, text);
  if (interpreter === undefined || !shells.has(basename(interpreter))) return findings.all;
  const shell = interpreter.includes("/")
    ? interpreter
    : (findInPath(interpreter, context.path) ?? "/bin/sh");
  return checkShellScript(context, text, shell);
}

function suggestMissingFileRemedy(file: string): readonly string[] {
  const quoted = quotePath(file);
  const nearby = findNearbyFile(file);
  const mkdirPrefix =
    getPathKind(dirname(file)) === "missing" ? `mkdir -p ${quotePath(dirname(file))} && ` : "";
  if (nearby !== undefined) {
    return [
      `${mkdirPrefix}cp ${quotePath(nearby)} ${quoted}`,
      `or write the path where it is: ${nearby}`,
    ];
  }
  const similar = findSimilarPath(file);
  if (similar !== undefined)
    return [`if ${similar} is meant, write that path, or: mv ${quotePath(similar)} ${quoted}`];
  return [
    `put it there; in a Dockerfile: COPY ${basename(file)} ${quoted}`,
    `or write the path where it is: find / -name ${shellQuoteIfNeeded(basename(file))}`,
  ];
}

/** Returns the interpreter that will run a script, or undefined if it is unknown or missing. */
function resolveInterpreter(
  { file, findings, path }: ProgramCheckContext,
  text: string,
): string | undefined {
  const shebang = /^#![ \t]*(\S+)(?:[ \t]+(-S[ \t]+)?(\S+))?/.exec(text);
  if (shebang === null) {
    // Without a shebang, the shell that runs the handler's command line interprets the script
    // itself.
    return !isAbsolute(file) || /^\s*(#|[\w"'[.$(:{])/.test(text) ? "/bin/sh" : undefined;
  }
  const [, program = "", , argument = ""] = shebang;
  const isEnv = basename(program) === "env";
  const found = isEnv ? findInPath(argument, path) : program;
  if (found !== undefined && isExecutable(found)) return found;
  const name = basename(isEnv ? argument : program);
  const alternative = findInPath(name, path);
  const summary = `its first line asks for ${isEnv ? `${argument} in the PATH` : program}, which is not there`;
  findings.fail(summary, {
    cause: "the system then says that the script itself was not found (exit status 126 or 127)",
    remedy: alternative
      ? `change line 1 of ${file} to: #!${alternative}`
      : `install ${name}, or change line 1 of ${file} to an interpreter that is there: #!/bin/sh`,
  });
  return undefined;
}

const shells: ReadonlySet<string> = new Set(["sh", "dash", "ash", "bash", "busybox", "ksh", "zsh"]);

async function checkShellScript(
  context: ProgramCheckContext,
  text: string,
  shell: string,
): Promise<FindingList> {
  const { file, findings, interpreter, path } = context;
  // `/bin/sh` is usually a symlink to the real shell.
  const shellName = basename(trySyscall(() => realpathSync(shell)) ?? shell);
  const supportsBashisms = shellName === "bash" || shellName === "ksh" || shellName === "zsh";
  const bashism = supportsBashisms ? undefined : findBashism(text, shellName);
  const useBash =
    interpreter === undefined
      ? `change line 1 of ${file} to: #!${findInPath("bash", path) ?? "/bin/bash"}`
      : `in the handler write bash in place of ${interpreter}`;
  if (bashism !== undefined) {
    return findings.fail(
      `line ${bashism.line} is for bash, but ${shellName} reads it: ${bashism.text}`,
      {
        cause: `${bashism.what} is not in ${shellName}, which /bin/sh is here`,
        remedy: findInPath("bash", path) === undefined ? `install bash, then ${useBash}` : useBash,
      },
    );
  }
  const argv = [shell, "-n", escapeLeadingDash(file)];
  const result = await runProgram(argv, { timeout: syntaxCheckTimeout });
  if (result.code !== undefined && result.code !== 0) {
    const message = result.output.trim().split("\n")[0] ?? "";
    const remedy = argv.map(shellQuoteIfNeeded).join(" ");
    return findings.fail(`${shellName} cannot read it: ${message}`, { remedy });
  }
  checkRequiredTools(context, text);
  checkOutputDirectories(context, text);
  return findings.all;
}

/** Syntax that a POSIX shell does not support. `ash` marks the forms that BusyBox ash accepts. */
const bashisms = [
  { form: /^\s*(?:(?:el)?if|while|until|!)?\s*\[\[\s/, what: "[[", ash: true },
  { form: /(?:^|[;&|]\s*)[A-Za-z_]\w*\+?=\(/, what: "an array" },
  { form: /\bread\s+(?:-\w+\s+)*-a\b/, what: "read -a" },
  { form: /<<</, what: "<<<" },
  {
    form: /(?:^|\s)(?:declare|typeset|shopt|mapfile|readarray|pushd|popd)\s/,
    what: "this command",
  },
  { form: /^\s*function\s+\w+/, what: "function", ash: true },
  { form: /^\s*source\s/, what: "source", ash: true },
  { form: /\$\{[A-Za-z_]\w*(?:\/|:\d)/, what: "this form of expansion", ash: true },
  { form: /\$\{[A-Za-z_]\w*[\^,]/, what: "this form of expansion" },
  { form: /<\(/, what: "<()" },
  { form: /\$\{[A-Za-z_]\w*\[/, what: "an array" },
];

/** Returns the first line that uses a bashism that `shell` does not support. */
function findBashism(text: string, shell: string) {
  const isAsh = shell === "busybox" || shell === "ash";
  for (const { code, line } of extractCodeLines(text)) {
    const what = bashisms.find(({ ash, form }) => form.test(code) && !(isAsh && ash))?.what;
    if (what !== undefined) return { line, text: code.trim().slice(0, 80), what };
  }
  return undefined;
}

/**
 * Returns the lines of a script without comments, here-documents and single-quoted strings, which
 * may contain other languages.
 */
function extractCodeLines(text: string): readonly { code: string; line: number }[] {
  const lines: { code: string; line: number }[] = [];
  let quoted = false;
  let heredocEnd: string | undefined;
  for (const [index, rawLine] of text.split("\n").entries()) {
    if (heredocEnd !== undefined) {
      if (rawLine.trim() === heredocEnd) heredocEnd = undefined;
      continue;
    }
    let code = "";
    for (const [column, char] of [...rawLine].entries()) {
      if (char === "'" && rawLine[column - 1] !== "\\") quoted = !quoted;
      else if (!quoted && char === "#" && /^$|\s$/.test(code)) break;
      else if (!quoted) code += char;
    }
    heredocEnd = quoted ? undefined : /<<-?\s*["\\]?(\w+)/.exec(rawLine.replaceAll("'", ""))?.[1];
    if (code.trim() !== "") lines.push({ code, line: index + 1 });
  }
  return lines;
}

/**
 * Programs that handlers often call and hosts often lack. Other missing programs show up as exit
 * status 127 at run time.
 */
const commonTools =
  "bash|curl|gossipd|handlebars|haproxy|jq|nc|nginx|node|python3|serf|service|socat|sudo|systemctl|wget";
const toolCallPattern = new RegExp(
  `(?:^|[;&|(\`]|\\$\\(|\\b(?:then|do|else|exec|if|while|!))\\s*(${commonTools})(?=\\s|$)`,
  "g",
);

function checkRequiredTools({ findings, path }: ProgramCheckContext, text: string): void {
  const seen = new Set<string>();
  for (const { code, line } of extractCodeLines(text)) {
    for (const [, tool = ""] of code.matchAll(toolCallPattern)) {
      const isGuarded = new RegExp(`command -v ${tool}|which ${tool}|type ${tool}`).test(text);
      if (seen.has(tool) || isGuarded || findInPath(tool, path) !== undefined) continue;
      seen.add(tool);
      const remedy = `install ${tool}, or write its whole path in the script (PATH is ${path})`;
      findings.fail(`line ${line} calls ${tool}, which is not in its PATH`, { remedy });
    }
  }
}

/** Reports missing directories that the script writes to and does not create. */
function checkOutputDirectories({ findings }: ProgramCheckContext, text: string): void {
  const created = text.match(/(?<=mkdir[^\n;&|]*\s)\/[\w./-]+/g) ?? [];
  const seen = new Set<string>();
  for (const { code, line } of extractCodeLines(text)) {
    for (const [, target = ""] of code.matchAll(/(?:>>?|\btee(?:\s+-a)?)\s*"?(\/[\w./$"{}-]+)/g)) {
      const literal = target.replace(/["$].*$/s, "");
      const directory = literal.endsWith("/") ? literal.replace(/\/+$/, "") : dirname(literal);
      if (directory === "" || seen.has(directory) || getPathKind(directory) !== "missing") continue;
      if (created.some((path) => directory.startsWith(path.replace(/\/+$/, "")))) continue;
      seen.add(directory);
      const remedy = `mkdir -p ${quotePath(directory)}`;
      findings.fail(`line ${line} writes into ${directory}, and there is no such folder`, {
        remedy,
      });
    }
  }
}
