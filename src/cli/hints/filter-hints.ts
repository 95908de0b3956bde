import { memberStatuses } from "../../base/cluster/member.js";
import type { ParsedArgs } from "../command.js";
import { escapeControlCharacters } from "../output.js";
import { isPastedFlag } from "./pasted-dashes.js";

/** Matches text without the operators of a regular expression, which can match only itself. */
const literalPattern = /^[\w ,-]+$/;

/**
 * Describes the arguments of `members` that do not filter as the user probably intends. Serf accepts
 * them, so they cannot be errors.
 */
export function listFilterHints(args: ParsedArgs): readonly string[] {
  // A pasted flag has its own warning, and the argument after it is probably its value.
  const ignored = args.positionals.some(isPastedFlag) ? [] : args.positionals;
  const hints = ignored.map(describeIgnoredArgument);
  const status = args.string("status") ?? "";
  if (literalPattern.test(status) && !isMemberStatus(status))
    hints.push(`"${status}" is not a member status (expected alive, leaving, left or failed)`);
  return hints;
}

function describeIgnoredArgument(argument: string): string {
  const flag = guessFilterFlag(argument);
  return `the argument "${escapeControlCharacters(argument)}" is ignored; to filter by ${flag}, use -${flag}`;
}

function guessFilterFlag(argument: string): "name" | "status" | "tag" {
  if (argument.includes("=")) return "tag";
  return isMemberStatus(argument) ? "status" : "name";
}

function isMemberStatus(text: string): boolean {
  return memberStatuses.some((status) => status === text);
}
