import { basename, dirname, isAbsolute } from "node:path";
import { shellQuoteIfNeeded } from "../../base/text/shell-words.ts";
import { findInPath, getPathKind, isExecutable } from "../../system/paths.ts";
import { type Finding, quotePath } from "../finding.ts";
import { explainMissingPath, findNearbyFile, findSimilarPath, readFileHead } from "./paths.ts";
import { readElfInterpreter } from "./programs.ts";
import { extractCodeLines } from "./shell-lines.ts";
import { type CheckedProgram, checkShellSyntax, shells } from "./shell-syntax.ts";

/** The summary of the finding for a file without the execute permission. */
export const notExecutableSummary = "not executable";

interface ProgramCheckContext extends CheckedProgram {
  /** The shell that runs a script for /bin/sh, or one without a shebang (default /bin/sh). */
  readonly defaultShell?: string;
}

/**
 * Checks that a file can be executed and, for a script, that its interpreter exists and can parse
 * it.
 */
export async function checkExecutable(context: ProgramCheckContext): Promise<readonly Finding[]> {
  const { file, findings, interpreter } = context;
  const kind = getPathKind(file);
  if (kind === "missing") {
    const remedy = suggestMissingFileRemedy(file);
    return findings.fail("file does not exist", { cause: explainMissingPath(file), remedy });
  }
  if (kind === "directory") return findings.fail("expected a file but found a directory");
  if (kind === "other") return findings.fail("expected a file but found a device or socket");
  if (interpreter === undefined && !isExecutable(file)) {
    const cause = "the execute permission is not set";
    findings.fail(notExecutableSummary, { cause, remedy: `chmod +x ${quotePath(file)}` });
  }
  const bytes = readFileHead(file);
  const loader = readElfInterpreter(bytes);
  if (loader !== undefined && getPathKind(loader) === "missing") {
    findings.fail(`cannot be executed: the dynamic loader ${loader} is missing`, {
      cause: "it was built for a different C library (glibc on Debian, musl on Alpine)",
      remedy: "build the program on the same base image that it will run on, or link it statically",
    });
  }
  const isBinary = loader !== undefined || bytes.includes(0);
  return isBinary ? findings.all : checkScript(context, bytes.toString("utf8"));
}

async function checkScript(
  context: ProgramCheckContext,
  text: string,
): Promise<readonly Finding[]> {
  const { file, findings } = context;
  if (text.trim() === "") return findings.fail("the file is empty");
  // Other interpreters accept a BOM and carriage returns, and ignore the shebang line.
  if (context.interpreter !== undefined && !shells.has(basename(context.interpreter)))
    return findings.all;
  // Windows editors can add a BOM or carriage returns, which the kernel treats as part of the
  // shebang line.
  if (text.startsWith("\ufeff")) {
    return findings.fail("the file starts with a byte order mark, which breaks the shebang line", {
      remedy: `sed -i '1s/^\\xEF\\xBB\\xBF//' ${quotePath(file)}`,
    });
  }
  const crlfIndex = text.split("\n").findIndex((line) => line.endsWith("\r"));
  if (crlfIndex >= 0) {
    return findings.fail(
      `the file has Windows line endings (CRLF), starting at line ${crlfIndex + 1}`,
      {
        cause:
          "the carriage return is read as part of the interpreter path and of the last word on each line",
        remedy: `sed -i 's/\\r$//' ${quotePath(file)}`,
      },
    );
  }
  const interpreter = context.interpreter ?? resolveInterpreter(context, text);
  if (interpreter === undefined || !shells.has(basename(interpreter))) return findings.all;
  const shell = interpreter.includes("/")
    ? interpreter
    : (findInPath(interpreter, context.path) ?? "/bin/sh");
  const code = await checkShellSyntax({ ...context, shell, text });
  if (code !== undefined) {
    checkRequiredTools(context, code);
    checkOutputDirectories(context, code);
  }
  return findings.all;
}

function suggestMissingFileRemedy(file: string): readonly string[] {
  const quoted = quotePath(file);
  const nearby = findNearbyFile(file);
  const mkdirPrefix =
    getPathKind(dirname(file)) === "missing" ? `mkdir -p ${quotePath(dirname(file))} && ` : "";
  if (nearby !== undefined) {
    return [
      `${mkdirPrefix}cp ${quotePath(nearby)} ${quoted}`,
      `or use the existing file: ${nearby}`,
    ];
  }
  const similar = findSimilarPath(file);
  if (similar !== undefined)
    return [
      `if you meant ${similar}, use that path or rename it: mv ${quotePath(similar)} ${quoted}`,
    ];
  return [
    `create the file (in a Dockerfile: COPY ${basename(file)} ${quoted})`,
    `or locate it and correct the path: find / -name ${shellQuoteIfNeeded(basename(file))}`,
  ];
}

/** Returns the interpreter that will run a script, or undefined if it is unknown or missing. */
function resolveInterpreter(
  { defaultShell = "/bin/sh", file, findings, path }: ProgramCheckContext,
  text: string,
): string | undefined {
  const shebang = /^#![ \t]*(\S+)(?:[ \t]+(-S[ \t]+)?(\S+))?/.exec(text);
  if (shebang === null) {
    // Without a shebang, the shell that runs the handler's command line interprets the script
    // itself.
    return !isAbsolute(file) || /^\s*(#|[\w"'[.$(:{])/.test(text) ? defaultShell : undefined;
  }
  const [, program = "", , argument = ""] = shebang;
  const isEnv = basename(program) === "env";
  const absolute = program === "/bin/sh" ? defaultShell : program;
  const resolved = isEnv ? findInPath(argument, path) : absolute;
  if (resolved !== undefined && isExecutable(resolved)) return resolved;
  const name = basename(isEnv ? argument : program);
  const alternative = findInPath(name, path);
  const summary = `the interpreter in the shebang line, ${isEnv ? argument : program}, was not found${isEnv ? " in PATH" : ""}`;
  findings.fail(summary, {
    cause:
      'if the interpreter is missing, the script fails with "not found" (exit status 126 or 127)',
    remedy: alternative
      ? `change line 1 of ${file} to: #!${alternative}`
      : `install ${name}, or change line 1 of ${file} to an installed interpreter such as #!/bin/sh`,
  });
  return undefined;
}

/**
 * Programs that handlers often call but that are often not installed. Scripts are checked only for
 * these; any other missing program shows up as exit status 127 at run time.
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
      const remedy = `install ${tool}, or use its absolute path in the script (PATH is ${path})`;
      findings.fail(`line ${line} calls ${tool}, which was not found in PATH`, { remedy });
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
      findings.fail(`line ${line} writes to the directory ${directory}, which does not exist`, {
        remedy,
      });
    }
  }
}
