/** The first simple command of a shell command line, as far as it can be parsed statically. */
export interface ParsedShellCommand {
  /**
   * The program and its arguments, without leading variable assignments. Empty if no program could
   * be identified.
   */
  readonly words: readonly string[];
  /** The same words, with an empty string for each one that the shell expands, such as `~/handler`. */
  readonly literalWords: readonly string[];
  /** False if more follows the command (`;`, `|`, `&&`) or if it needs shell expansion (`$`). */
  readonly isComplete: boolean;
}

/** Wrappers that only change how the following command is run. */
const wrapperCommands: ReadonlySet<string> = new Set(["exec", "command", "nohup", "setsid"]);

/**
 * Parses the first simple command of a shell command line, handling quotes, backslashes,
 * assignments and wrappers such as `exec`.
 */
export function parseFirstShellCommand(line: string): ParsedShellCommand {
  const words: string[] = [];
  /** The indexes of the words that the shell expands. */
  const expanded = new Set<number>();
  let word: string | undefined;
  let quote = "";
  let isComplete = true;
  for (let index = 0; index < line.length; index += 1) {
    const char = line[index] as string;
    if (quote !== "") {
      if (char === quote) quote = "";
      else if (char === "\\" && quote === '"' && /["\\$`]/.test(line[index + 1] ?? "")) {
        index += 1;
        word += line[index] ?? "";
      } else word += char;
      if (/[$`]/.test(char) && quote === '"') {
        isComplete = false;
        expanded.add(words.length);
      }
      continue;
    }
    if (char === "'" || char === '"') {
      quote = char;
      word ??= "";
    } else if (char === "\\") {
      index += 1;
      word = (word ?? "") + (line[index] ?? "");
    } else if (/\s/.test(char)) {
      if (word !== undefined) words.push(word);
      word = undefined;
      if (char === "\n" && words.length > 0) {
        isComplete = isComplete && line.slice(index).trim() === "";
        break;
      }
    } else if (/[;|&<>(){}]/.test(char)) {
      if (char === "{") expanded.add(words.length);
      isComplete = false;
      break;
    } else {
      if (char === "$" || char === "`") isComplete = false;
      if (causesExpansion(char, word)) expanded.add(words.length);
      word = (word ?? "") + char;
    }
  }
  if (word !== undefined) words.push(word);
  const start = findProgramIndex(words);
  const literalWords = words.map((text, index) => (expanded.has(index) ? "" : text));
  return { words: words.slice(start), literalWords: literalWords.slice(start), isComplete };
}

/** Whether an unquoted character after `prefix` causes tilde, variable, command or glob expansion. */
function causesExpansion(char: string, prefix: string | undefined): boolean {
  if (char === "~") return prefix === undefined;
  return char === "]" ? prefix?.includes("[") === true : /[$`*?]/.test(char);
}

/**
 * Returns only the program that a command line runs, because arguments and assignments may contain
 * secrets. Returns "sh" if the program cannot be determined.
 */
export function getProgramName(line: string): string {
  // The parser would split a substitution in backticks into words, one of which could pass for the program.
  const [program = ""] = parseFirstShellCommand(line.replace(/`.*/s, "`")).words;
  return /^$|^-|[$`=:]/.test(program) ? "sh" : program;
}

function findProgramIndex(words: readonly string[]): number {
  const first = words.findIndex(
    (word) =>
      !wrapperCommands.has(word) && !/^[A-Za-z_][A-Za-z0-9_]*=/.test(word) && word !== "env",
  );
  return first < 0 ? words.length : first;
}

/**
 * Quotes `text` as a single POSIX shell word. NUL cannot be represented and is replaced with
 * U+FFFD.
 */
export function shellQuote(text: string): string {
  return `'${text.replaceAll("\0", "\ufffd").replaceAll("'", "'\\''")}'`;
}

/**
 * Quotes `text` for a POSIX shell only if it contains special characters. This does not prevent a
 * command from parsing text with a leading dash as a flag.
 */
export function shellQuoteIfNeeded(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : shellQuote(text);
}

/**
 * Strips surrounding quotes, which a shell would remove but Docker env files and YAML lists leave
 * in place. Unmatched quotes are kept.
 */
export function stripQuotes(text: string): string {
  const [, double, single] = /^\s*(?:"((?:[^"\\]|\\.)*)"|'([^']*)')\s*$/s.exec(text) ?? [];
  return double?.replace(/\\(["\\])/g, "$1") ?? single ?? text;
}
