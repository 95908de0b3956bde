import type { MemberFilter } from "../../rpc/api.js";
import { parseTagPairs, UsageError } from "../argv.js";
import { type Command, defineFlags, type ParsedArgs, type Terminal } from "../command.js";
import { fetchMemberListing, formatMembersJson, formatMembersText } from "../members/list.js";
import { validateFormat } from "../output.js";
import { defineClientFlags, withAgent } from "../rpc-options.js";

const formats = ["text", "json", "csv", "hosts", "env", "template"] as const;

const roleWarning = "Deprecation warning: 'Role' has been replaced with 'Tags'\n";

export const wholeMatchHelp = "The pattern must match the whole text.";

/** Flags that filter the member list. */
export const memberFilterOptions = defineFlags({
  "-name REGEXP": `Only members whose name matches. ${wholeMatchHelp}`,
  "-status REGEXP": "Only members whose status (alive, leaving, left, failed) matches.",
  "-tag KEY=REGEXP...": `Only members with a tag KEY that matches. ${wholeMatchHelp}`,
});

const epilogue = `Formats, all sorted by name:

  text      rows of name, address, status and tags (the default)
  json      an object as Serf prints it
  csv       name, ip, port, status, protocol and tags (RFC 4180; tags are a
            cell of JSON)
  hosts     lines for /etc/hosts of the members that are alive, or as -status
            says; names that are no host names, and those with a dot that
            do not lie under -domain, are left out with a warning
  env       assignments for a shell, eval "$(gossipd members -format env)":
            GOSSIPD_MEMBERS (how many), GOSSIPD_ADDRESSES, and of each member
            GOSSIPD_MEMBER_1_NAME, _IP, _PORT, _STATUS and _TAG_...
  template  what -template makes of members[]: name, address, ip, port, status
            and tags, in the language of LiquidJS:
            '{% for m in members %}{{ m.ip }} {{ m.name }}\\n{% endfor %}'
            A tag that not all have: {{ m.tags.role | default: "none" }}
            Values are escaped as in rows, but behind the filters json, shell
            (one word for a shell) and raw.

With -agree the exit code is 0 if all who answered see the same members, 1 if
not, and 2 if nobody else answered or the agent could not be asked.`;

export const membersCommand: Command = {
  name: "members",
  usage: "[options]",
  description:
    "Lists the members that the agent knows, sorted by name: name, address, status and tags. Control characters are escaped, and blanks in a name too, so that every member has one row and every row the same columns; the JSON form has them as they are. Members that a load balancer of the agent holds out, because they came and went too often, say so.",
  options: [
    ...defineFlags({
      "-detailed": "Add the protocol versions to the rows of the text format.",
      "-format FORMAT": {
        value: formats,
        help: "text (the default), json, csv, hosts, env or template; see below.",
      },
      "-template TEXT|@FILE": "The template of the format template, or the file that it is in.",
      "-domain SUFFIX":
        "With the format hosts: also names with a dot, if they lie under this domain. Without it only names without a dot, as members choose their names themselves.",
    }),
    ...memberFilterOptions,
    ...defineClientFlags({
      "-role REGEXP": "The old form of -tag role=REGEXP.",
      "-agree":
        "Ask all members what they see instead, and name those that see something else, and what. Agents of Serf do not answer. Formats: text and json.",
      "-watch":
        "Go on and show changes as they happen: on a terminal in place until q or ctrl-c, otherwise a line for each change. Formats: text and json (a line of it for each change).",
    }),
  ],
  epilogue,
  run: async (args, terminal) => {
    const format =
      args.string("format") ?? (args.string("template") === undefined ? "text" : "template");
    if (args.isEnabled("agree")) {
      const displayFormat = requireTextOrJson(format, "-agree");
      if (args.isEnabled("watch")) throw new UsageError("-agree and -watch do not go together.");
      const { showAgreement } = await import("../members/agreement-report.js");
      return await showAgreement(displayFormat, args, terminal);
    }
    // Serf also prints this warning to stdout before JSON output, which breaks parsers, so use
    // stderr for non-text formats.
    if (args.string("role")) terminal[format === "text" ? "out" : "err"](roleWarning);
    const filter = parseMemberFilter(args);
    if (args.string("domain") !== undefined && validateFormat(formats, format) !== "hosts") {
      throw new UsageError("-domain goes with -format hosts.");
    }
    if (!args.isEnabled("watch")) return await listMembers(filter, format, args, terminal);
    const displayFormat = requireTextOrJson(format, "-watch");
    const { watchMembers } = await import("../members/watch.js");
    return await watchMembers(filter, displayFormat, args, terminal);
  },
};

/**
 * Builds a member filter from {@link memberFilterOptions} and the deprecated `-role` flag. Throws
 * `OperatorError` for an invalid tag.
 */
export function parseMemberFilter(args: ParsedArgs): MemberFilter {
  const tags = parseTagPairs(args.strings("tag"));
  const role = args.string("role");
  if (role) tags.set("role", role);
  return { name: args.string("name") ?? "", status: args.string("status") ?? "", tags };
}

/**
 * Fetches and prints the member list. An invalid format is reported only after the agent has
 * responded.
 */
async function listMembers(
  filter: MemberFilter,
  formatName: string,
  args: ParsedArgs,
  terminal: Terminal,
): Promise<number> {
  // The hosts format lists only alive members unless `-status` says otherwise.
  const status = formatName === "hosts" && filter.status === "" ? "alive" : filter.status;
  const includeDamping = formatName === "text" || formatName === "json";
  const listing = await withAgent(args, terminal, (agent) =>
    fetchMemberListing(agent, { ...filter, status }, includeDamping),
  );
  const format = validateFormat(formats, formatName);
  if (format === "text") terminal.out(formatMembersText(listing, args.isEnabled("detailed")));
  else if (format === "json") terminal.out(formatMembersJson(listing));
  else {
    const { formatMembersAs } = await import("../members/formats.js");
    const { text, warnings } = await formatMembersAs(listing.members, format, args);
    for (const warning of warnings) terminal.err(`Warning: ${warning}\n`);
    terminal.out(text);
  }
  return 0;
}

function requireTextOrJson(formatName: string, flag: string): "text" | "json" {
  const format = validateFormat(formats, formatName);
  if (format === "text" || format === "json") return format;
  throw new UsageError(`${flag} goes with -format text and json.`);
}
