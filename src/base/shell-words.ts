/** The first simple command of a shell command line, as far as it can be parsed statically. */
export interface SimpleCommand {
  /**
   * The program and its arguments, without leading variable assignments. Empty if no program could
   * be identified.
   */
  readonly words: readonly string[];
  /** False if more follows the command (`;`, `|`, `&&`) or if it needs shell expansion (`$`). */
  readonly isWhole: boolean;
}

/** Wrappers that only change how the following command is run. */
const prefixes: ReadonlySet<string> = new Set(["exec", "command", "nohup", "setsid"]);

/**
 * Parses the first simple command of a shell command line, handling quotes, backslashes,
 * assignments and wrappers such as `exec`.
 */
export function firstCommand(line: string): SimpleCommand {
  const words: string[] = [];
  let word: string | undefined;
  let quote = "";
  let isWhole = true;
  for (let at = 0; at < line.length; at += 1) {
    const sign = line[at] as string;
    if (quote !== "") {
      if (sign === quote) quote = "";
      else if (sign === "\\" && quote === '"' && /["\\$`]/.test(line[at + 1] ?? "")) {
        at += 1;
        word += line[at] ?? "";
      } else word += sign;
      if (sign === "$" && quote === '"') isWhole = false;
      continue;
    }
    if (sign === "'" || sign === '"') {
      quote = sign;
      word ??= "";
    } else if (sign === "\\") {
      at += 1;
      word = (word ?? "") + (line[at] ?? "");
    } else if (/\s/.test(sign)) {
      if (word !== undefined) words.push(word);
      word = undefined;
      if (sign === "\n" && words.length > 0) {
        isWhole = isWhole && line.slice(at).trim() === "";
        break;
      }
    } else if (/[;|&<>(){}]/.test(sign)) {
      isWhole = false;
      break;
    } else {
      if (sign === "$" || sign === "`") isWhole = false;
      word = (word ?? "") + sign;
    }
  }
  if (word !== undefined) words.push(word);
  return { words: withoutPrefix(words), isWhole };
}

/**
 * Returns only the program that a command line runs, because arguments and assignments may contain
 * secrets. Returns "sh" if the program cannot be determined.
 */
export function programOf(line: string): string {
  const [program = ""] = firstCommand(line).words;
  return /^$|^-|[$`=:]/.test(program) ? "sh" : program;
}

function withoutPrefix(words: readonly string[]): readonly string[] {
  const first = words.findIndex(
    (word) => !prefixes.has(word) && !/^[A-Za-z_][A-Za-z0-9_]*=/.test(word) && word !== "env",
  );
  return first < 0 ? [] : words.slice(first);
}

/**
 * Quotes `text` as a single POSIX shell word. NUL cannot be represented and is replaced with
 * U+FFFD.
 */
export function shellQuoted(text: string): string {
  return `'${text.replaceAll("\0", "\ufffd").replaceAll("'", "'\\''")}'`;
}

/**
 * Quotes `text` only if it contains special characters. A leading dash is kept, so the command may
 * still parse it as a flag.
 */
export function shellWord(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : shellQuoted(text);
}

/**
 * Strips surrounding quotes, which a shell would remove but Docker env files and YAML lists leave
 * in place. Unmatched quotes are kept.
 */
export function unquoted(text: string): string {
  const [, double, single] = /^\s*(?:"((?:[^"\\]|\\.)*)"|'([^']*)')\s*$/s.exec(text) ?? [];
  return double?.replace(/\\(["\\])/g, "$1") ?? single ?? text;
}
