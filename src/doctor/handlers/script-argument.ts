import { basename } from "node:path";
import { shells } from "../host/shell-syntax.ts";

/** The options of an interpreter that determine which argument is the script. */
interface InterpreterOptions {
  /**
   * Matches an option that makes the interpreter run code from somewhere other than a script file.
   */
  readonly inline: RegExp;
  /** Matches an option that takes the next argument as its value. */
  readonly withValue: RegExp;
}

const shellOptions = {
  inline: /^-[a-zA-Z]*[cs]/,
  withValue: /^[-+][a-zA-Z]*[oO]$|^--(rc|init-)file$/,
};
const pythonOptions = { inline: /^-[bBdEiIOqsSuv]*[cm]/, withValue: /^-[WX]$/ };

const interpreters: ReadonlyMap<string, InterpreterOptions> = new Map([
  ...[...shells].map((shell) => [shell, shellOptions] as const),
  ["python", pythonOptions],
  ["python3", pythonOptions],
  ["node", { inline: /^-(-eval|-print|[ep]+$)/, withValue: /^-(r|-require|-import|-env-file)$/ }],
  ["perl", { inline: /^-[\dalnpsTwW]*[eE]/, withValue: /^-I$/ }],
  ["ruby", { inline: /^-[\dalnpsw]*e/, withValue: /^-[CIr]$/ }],
  ["php", { inline: /^-[rBRE]/, withValue: /^-[cd]$/ }],
]);

/**
 * Returns the script file that a command passes to an interpreter. Returns undefined if the program
 * is not a known interpreter, or if the code comes from elsewhere, as with `sh -c`.
 */
export function findScriptArgument([program = "", ...args]: readonly string[]): string | undefined {
  if (basename(program) === "busybox") return findScriptArgument(args);
  const options = interpreters.get(basename(program));
  if (options === undefined) return undefined;
  for (let index = 0; index < args.length; index += 1) {
    const arg = args[index] as string;
    if (arg === "--") return args[index + 1];
    if (options.inline.test(arg)) return undefined;
    if (options.withValue.test(arg)) index += 1;
    else if (!/^[-+]/.test(arg)) return arg;
  }
  return undefined;
}
