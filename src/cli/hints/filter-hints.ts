import { memberStatuses } from "../../base/cluster/member.ts";
import { escapeControlCharacters } from "../../base/text/escape-controls.ts";

/** Matches text without the operators of a regular expression, which can match only itself. */
const literalPattern = /^[\w ,-]+$/;

/** Returns a hint if the `-status` of `members` can match nothing. Serf accepts any pattern. */
export function explainUnknownStatus(status: string): readonly string[] {
  if (!literalPattern.test(status) || isMemberStatus(status)) return [];
  return [`Warning: "${status}" is not a member status (expected alive, leaving, left or failed).`];
}

/** Names the flag that a positional argument of `members` lacks. */
export function explainIgnoredFilter(argument: string): string {
  const flag = guessFilterFlag(argument);
  return `Warning: the argument "${escapeControlCharacters(argument)}" is ignored; to filter by ${flag}, use -${flag}.`;
}

function guessFilterFlag(argument: string): "name" | "status" | "tag" {
  if (argument.includes("=")) return "tag";
  return isMemberStatus(argument) ? "status" : "name";
}

function isMemberStatus(text: string): boolean {
  return memberStatuses.some((status) => status === text);
}
