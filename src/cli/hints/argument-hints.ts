import type { CliCommand, ParsedArgs } from "../command.ts";
import { explainPastedDash, getTypedName, isPastedFlag } from "./pasted-dashes.ts";
import { explainUnreadPath } from "./unread-paths.ts";

export interface ArgumentHints {
  /** At most one line for each positional argument. */
  readonly hints: readonly string[];
  /** The positional arguments that no hint accounts for. */
  readonly unexplained: readonly string[];
}

/** Explains the positional arguments that were probably meant as flags, or as the values of flags. */
export function findArgumentHints(command: CliCommand, args: ParsedArgs): ArgumentHints {
  const { positionals } = args;
  if (command.tail === "application") {
    // The arguments after an application's name belong to the application.
    const hints = positionals.slice(0, 1).filter(isPastedFlag).flatMap(explainPastedDash);
    return { hints, unexplained: positionals.slice(hints.length) };
  }
  const hints: string[] = [];
  const unexplained: string[] = [];
  const quotableCount = countQuotableArguments(command, args);
  for (const argument of positionals.slice(0, quotableCount)) {
    const hint = explainUnreadPath(command, argument) ?? command.explainIgnoredArgument?.(argument);
    if (hint === undefined) unexplained.push(argument);
    else hints.push(hint);
  }
  const rest = positionals.slice(quotableCount);
  // Without an application, a lone dash is more likely a payload than a mistyped `--`.
  const pasted = rest.filter((argument) => argument.length > 1 && isPastedFlag(argument));
  if (pasted.length === 0) return { hints, unexplained: [...unexplained, ...rest] };
  return { hints: [...hints, ...pasted.flatMap(explainPastedDash)], unexplained };
}

/**
 * Returns how many leading positional arguments a hint may repeat. What follows a mistyped flag is
 * probably its value, which can be a key or a token.
 */
function countQuotableArguments(command: CliCommand, { flags, positionals }: ParsedArgs): number {
  const isFlag = (argument: string): boolean => resemblesFlag(command, argument);
  // A flag without a value has consumed the next flag, whose own value could be any argument.
  if (flags.some(({ value }) => isFlag(value))) return 0;
  const index = positionals.findIndex(isFlag);
  return index < 0 ? positionals.length : index;
}

/** A flag can also lose its dash, but only a compound name is then unlikely to be a tag or a file. */
function resemblesFlag({ options }: CliCommand, argument: string): boolean {
  const name = getTypedName(argument);
  return name.startsWith("-") || (name.includes("-") && options.some(({ flag }) => flag === name));
}
