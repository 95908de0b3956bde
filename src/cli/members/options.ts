import { OperatorError } from "../../base/errors.js";
import type { MemberFilter } from "../../rpc/api.js";
import { parseTagPairs } from "../argv.js";
import { type Arguments, flags, type Terminal } from "../command.js";

export const memberFormats = ["text", "json", "csv", "hosts", "env", "template"] as const;
export type MemberFormat = (typeof memberFormats)[number];

const wholeMatch = "The pattern must match the whole text.";

/** Which members are meant. */
export const filterOptions = flags({
  "-name REGEXP": `Only members whose name matches. ${wholeMatch}`,
  "-status REGEXP": "Only members whose status (alive, leaving, left, failed) matches.",
  "-tag KEY=REGEXP...": `Only members with a tag KEY that matches. ${wholeMatch}`,
});

/** Throws OperatorError. */
export function filterOf(args: Arguments): MemberFilter {
  const tags = parseTagPairs(args.texts("tag"));
  return { name: args.text("name") ?? "", status: args.text("status") ?? "", tags };
}

/** Serf prints the warning in front of the JSON as well, where it breaks every parser. */
export function warnOfRole(args: Arguments, terminal: Terminal): void {
  const warning = "Deprecation warning: 'Role' has been replaced with 'Tags'\n";
  if (givenFormat(args) === "text") terminal.out(warning);
  else terminal.err(warning);
}

/** Throws OperatorError if there is no such format. */
export function memberFormat(args: Arguments): MemberFormat {
  const given = givenFormat(args);
  const format = memberFormats.find((one) => one === given);
  if (format !== undefined) return format;
  throw new OperatorError(`Encoding error: Invalid output format ${JSON.stringify(given)}`);
}

function givenFormat(args: Arguments): string {
  return args.text("format") ?? (args.text("template") === undefined ? "text" : "template");
}

/** Whether the format says which members are held out of load balancers, which takes a request and a file. */
export function showsHolds(args: Arguments): boolean {
  return ["text", "json"].includes(givenFormat(args));
}
