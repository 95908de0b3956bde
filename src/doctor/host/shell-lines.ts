interface CodeLine {
  readonly code: string;
  readonly line: number;
}

/**
 * Returns the lines of a shell script without the text that could be mistaken for commands. Comments,
 * here-documents and single-quoted strings are removed, and the operators and spaces in double-quoted
 * strings are replaced with underscores.
 */
export function extractCodeLines(text: string): readonly CodeLine[] {
  const lines: CodeLine[] = [];
  /** The open quotes and parentheses, innermost last. */
  const open: string[] = [];
  let heredocEnd: string | undefined;
  for (const [index, rawLine] of text.split("\n").entries()) {
    if (heredocEnd !== undefined) {
      if (rawLine.trim() === heredocEnd) heredocEnd = undefined;
      continue;
    }
    const scanned = scanLine(rawLine, open);
    heredocEnd = scanned.heredocEnd;
    if (scanned.code.trim() !== "") lines.push({ code: scanned.code, line: index + 1 });
  }
  return lines;
}

/** Matches `exit`, or `exec` with a program rather than only redirections, at the start of a line. */
const exitCommand = /^(exit(\s|$)|exec\s+(?!\d*[<>]|\{|"?\$[@*])\S)/;

/** Matches an operator that runs the command before it in a subshell. */
const subshellOperator = /\||(?<![<>])&/;

/** Returns the numbers of the unindented lines whose command ends the shell if it is reached. */
export function listExitLines(text: string): readonly number[] {
  const rawLines = text.split("\n");
  return extractCodeLines(text)
    .filter(({ code }) => exitCommand.test(code) && !subshellOperator.test(code))
    .map(({ line }) => line)
    .filter((line) => !rawLines[line - 2]?.endsWith("\\"));
}

/** Returns the code in a line and the delimiter of a here-document that it starts. Updates `open`. */
function scanLine(line: string, open: string[]) {
  let code = "";
  let heredocEnd: string | undefined;
  for (const { 0: token, index } of line.matchAll(/\\.|\$\(|<<<?|./g)) {
    const context = open.at(-1);
    if (context === "'") {
      if (token.endsWith("'")) open.pop();
    } else if (token.startsWith("\\")) code += "_";
    else if (context === '"') code += scanQuotedToken(token, open);
    else if (token === "#" && /^$|\s$/.test(code)) break;
    else {
      if (token === "<<") heredocEnd = /^<<-?\s*["'\\]?([A-Za-z_]\w*)/.exec(line.slice(index))?.[1];
      code += scanUnquotedToken(token, open);
    }
  }
  return { code, heredocEnd };
}

function scanQuotedToken(token: string, open: string[]): string {
  if (token === '"') open.pop();
  if (token === "$(") open.push("(");
  return /^[\s;&|<>(!]/.test(token) ? "_" : token;
}

function scanUnquotedToken(token: string, open: string[]): string {
  if (token === "'" || token === '"') open.push(token);
  if (token.endsWith("(")) open.push("(");
  if (token === ")") open.pop();
  return token === "'" ? "" : token;
}
