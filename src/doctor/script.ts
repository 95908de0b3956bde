import { realpathSync } from "node:fs";
import { basename, dirname, isAbsolute } from "node:path";
import { shellQuoteIfNeeded } from "../base/shell-words.js";
import { runProgram } from "../lb/run-program.js";
import { findInPath, getPathKind, isExecutable, trySyscall } from "../system/paths.js";
import { type Findings, type Found, notFlag, pathWord } from "./finding.js";
import { beginningOf, findNearby, nearTo, whyMissing } from "./paths.js";
import { elfLoader } from "./programs.js";

/** A script or program to check, and the collector for its findings. */
interface Runnable {
  readonly file: string;
  /** PATH with which the program runs. */
  readonly path: string;
  /**
   * The explicit interpreter, such as `bash` in `bash SCRIPT`. If set, the file mode and shebang
   * are irrelevant.
   */
  readonly interpreter?: string;
  readonly findings: Findings;
}

/** Timeout for the shell syntax check (`sh -n`). */
const syntaxLimit = 3_000;

/**
 * Checks that a file can be executed and, for a script, that its interpreter exists and can parse
 * it.
 */
export async function examineProgram(runnable: Runnable): Promise<Found> {
  const { file, findings, interpreter } = runnable;
  const kind = getPathKind(file);
  if (kind === "missing") {
    const remedy = remedyOfMissing(file);
    return findings.fail("there is no such file", { cause: whyMissing(file), remedy });
  }
  if (kind === "folder") return findings.fail("is no file but a folder");
  if (kind === "other") return findings.fail("is no file but a device or socket");
  if (interpreter === undefined && !isExecutable(file)) {
    const cause = "the system runs only files with that permission";
    findings.fail("is not executable", { cause, remedy: `chmod +x ${pathWord(file)}` });
  }
  const bytes = beginningOf(file);
  const loader = elfLoader(bytes);
  if (loader !== undefined && getPathKind(loader) === "missing") {
    findings.fail(`cannot be started here: it needs ${loader}`, {
      cause:
        "it was built for another C library (as glibc and musl, Debian and Alpine), which this system does not have",
      remedy: "build it in an image of the same base as the one it runs in, or link it statically",
    });
  }
  const isBinary = loader !== undefined || bytes.includes(0);
  return isBinary ? findings.all : examineText(runnable, bytes.toString("utf8"));
}

async function examineText(runnable: Runnable, text: string): Promise<Found> {
  const { file, findings } = runnable;
  if (text.trim() === "") return findings.fail("is empty: nothing happens when it is run");
  // Windows editors can add a BOM or carriage returns, which the kernel treats as part of the
  // shebang line.
  if (text.startsWith("\ufeff")) {
    return findings.fail("begins with a byte order mark, so that its first line is not seen", {
      remedy: `sed -i '1s/^\\xEF\\xBB\\xBF//' ${pathWord(file)}`,
    });
  }
  const line = text.split("\n").findIndex((one) => one.endsWith("\r"));
  if (line >= 0) {
    return findings.fail(`has Windows line endings (CRLF), first in line ${line + 1}`, {
      cause: "the carriage return becomes a part of the interpreter's name and of every last word",
      remedy: `sed -i 's/\\r$//' ${pathWord(file)}`,
    });
  }
  const reader = runnable.interpreter ?? interpreterOf(runnable, text);
  if (reader === undefined || !shells.has(basename(reader))) return findings.all;
  const shell = reader.includes("/") ? reader : (findInPath(reader, runnable.path) ?? "/bin/sh");
  return examineShellText(runnable, text, shell);
}

function remedyOfMissing(file: string): readonly string[] {
  const word = pathWord(file);
  const elsewhere = findNearby(file);
  const make =
    getPathKind(dirname(file)) === "missing" ? `mkdir -p ${pathWord(dirname(file))} && ` : "";
  if (elsewhere !== undefined) {
    return [
      `${make}cp ${pathWord(elsewhere)} ${word}`,
      `or write the path where it is: ${elsewhere}`,
    ];
  }
  const near = nearTo(file);
  if (near !== undefined)
    return [`if ${near} is meant, write that path, or: mv ${pathWord(near)} ${word}`];
  return [
    `put it there; in a Dockerfile: COPY ${basename(file)} ${word}`,
    `or write the path where it is: find / -name ${shellQuoteIfNeeded(basename(file))}`,
  ];
}

/** Returns the interpreter that will run a script, or undefined if it is unknown or missing. */
function interpreterOf({ file, findings, path }: Runnable, text: string): string | undefined {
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
  const near = findInPath(name, path);
  const lack = `its first line asks for ${isEnv ? `${argument} in the PATH` : program}, which is not there`;
  findings.fail(lack, {
    cause: "the system then says that the script itself was not found (exit status 126 or 127)",
    remedy: near
      ? `change line 1 of ${file} to: #!${near}`
      : `install ${name}, or change line 1 of ${file} to an interpreter that is there: #!/bin/sh`,
  });
  return undefined;
}

const shells: ReadonlySet<string> = new Set(["sh", "dash", "ash", "bash", "busybox", "ksh", "zsh"]);

async function examineShellText(runnable: Runnable, text: string, shell: string): Promise<Found> {
  const { file, findings, interpreter, path } = runnable;
  // `/bin/sh` is usually a symlink to the real shell.
  const plain = basename(trySyscall(() => realpathSync(shell)) ?? shell);
  const wide = plain === "bash" || plain === "ksh" || plain === "zsh";
  const bash = wide ? undefined : bashOnly(text, plain);
  const how =
    interpreter === undefined
      ? `change line 1 of ${file} to: #!${findInPath("bash", path) ?? "/bin/bash"}`
      : `in the handler write bash in place of ${interpreter}`;
  if (bash !== undefined) {
    return findings.fail(`line ${bash.line} is for bash, but ${plain} reads it: ${bash.text}`, {
      cause: `${bash.what} is not in ${plain}, which /bin/sh is here`,
      remedy: findInPath("bash", path) === undefined ? `install bash, then ${how}` : how,
    });
  }
  const argv = [shell, "-n", notFlag(file)];
  const result = await runProgram(argv, { timeout: syntaxLimit });
  if (result.code !== undefined && result.code !== 0) {
    const words = result.output.trim().split("\n")[0] ?? "";
    const remedy = argv.map(shellQuoteIfNeeded).join(" ");
    return findings.fail(`${plain} cannot read it: ${words}`, { remedy });
  }
  examineTools(runnable, text);
  examineFolders(runnable, text);
  return findings.all;
}

/** Syntax that a POSIX shell does not support. `ash` marks the forms that BusyBox ash accepts. */
const bashForms = [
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
function bashOnly(text: string, shell: string) {
  const isAsh = shell === "busybox" || shell === "ash";
  for (const { code, line } of codeLines(text)) {
    const what = bashForms.find(({ ash, form }) => form.test(code) && !(isAsh && ash))?.what;
    if (what !== undefined) return { line, text: code.trim().slice(0, 80), what };
  }
  return undefined;
}

/**
 * Returns the lines of a script without comments, here-documents and single-quoted strings, which
 * may contain other languages.
 */
function codeLines(text: string): readonly { code: string; line: number }[] {
  const lines: { code: string; line: number }[] = [];
  let quoted = false;
  let end: string | undefined;
  for (const [index, whole] of text.split("\n").entries()) {
    if (end !== undefined) {
      if (whole.trim() === end) end = undefined;
      continue;
    }
    let code = "";
    for (const [at, sign] of [...whole].entries()) {
      if (sign === "'" && whole[at - 1] !== "\\") quoted = !quoted;
      else if (!quoted && sign === "#" && /^$|\s$/.test(code)) break;
      else if (!quoted) code += sign;
    }
    end = quoted ? undefined : /<<-?\s*["\\]?(\w+)/.exec(whole.replaceAll("'", ""))?.[1];
    if (code.trim() !== "") lines.push({ code, line: index + 1 });
  }
  return lines;
}

/**
 * Programs that handlers often call and hosts often lack. Other missing programs show up as exit
 * status 127 at run time.
 */
const tools =
  "bash|curl|gossipd|handlebars|haproxy|jq|nc|nginx|node|python3|serf|service|socat|sudo|systemctl|wget";
const toolCall = new RegExp(
  `(?:^|[;&|(\`]|\\$\\(|\\b(?:then|do|else|exec|if|while|!))\\s*(${tools})(?=\\s|$)`,
  "g",
);

function examineTools({ findings, path }: Runnable, text: string): void {
  const seen = new Set<string>();
  for (const { code, line } of codeLines(text)) {
    for (const [, tool = ""] of code.matchAll(toolCall)) {
      const asks = new RegExp(`command -v ${tool}|which ${tool}|type ${tool}`).test(text);
      if (seen.has(tool) || asks || findInPath(tool, path) !== undefined) continue;
      seen.add(tool);
      const remedy = `install ${tool}, or write its whole path in the script (PATH is ${path})`;
      findings.fail(`line ${line} calls ${tool}, which is not in its PATH`, { remedy });
    }
  }
}

/** Reports missing directories that the script writes to and does not create. */
function examineFolders({ findings }: Runnable, text: string): void {
  const made = text.match(/(?<=mkdir[^\n;&|]*\s)\/[\w./-]+/g) ?? [];
  const seen = new Set<string>();
  for (const { code, line } of codeLines(text)) {
    for (const [, target = ""] of code.matchAll(/(?:>>?|\btee(?:\s+-a)?)\s*"?(\/[\w./$"{}-]+)/g)) {
      const literal = target.replace(/["$].*$/s, "");
      const folder = literal.endsWith("/") ? literal.replace(/\/+$/, "") : dirname(literal);
      if (folder === "" || seen.has(folder) || getPathKind(folder) !== "missing") continue;
      if (made.some((one) => folder.startsWith(one.replace(/\/+$/, "")))) continue;
      seen.add(folder);
      const remedy = `mkdir -p ${pathWord(folder)}`;
      findings.fail(`line ${line} writes into ${folder}, and there is no such folder`, { remedy });
    }
  }
}
