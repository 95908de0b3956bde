import type { MemberFilter } from "../../rpc/api.ts";
import { parseTagPairs, UsageError } from "../argv.ts";
import { type CliCommand, defineFlags, type ParsedArgs, type Terminal } from "../command.ts";
import { explainIgnoredFilter, explainUnknownStatus } from "../hints/filter-hints.ts";
import { printHints } from "../hints/print-hints.ts";
import { fetchMemberListing, formatMembersJson, formatMembersText } from "../members/list.ts";
import { commonOutputFormats, validateOutputFormat } from "../output.ts";
import { defineFlagsWithRpc, withAgentConnection } from "../rpc-options.ts";

/** The formats that apply only to a plain listing, without `-agree` or `-watch`. */
const listingFormats = ["csv", "hosts", "env", "template"] as const;

const formats = [...commonOutputFormats, ...listingFormats] as const;

const roleWarning = "Deprecation warning: 'Role' has been replaced with 'Tags'\n";

export const regexAnchoringHelpText = "The pattern is anchored at both ends.";

/** Flags that filter the member list. */
export const memberFilterFlags = defineFlags({
  "-name REGEXP": `Show only members whose name matches the regular expression. ${regexAnchoringHelpText}`,
  "-status REGEXP":
    "Show only members whose status (alive, leaving, left or failed) matches the regular expression.",
  "-tag KEY=REGEXP...": `Show only members whose value for the tag KEY matches the regular expression. ${regexAnchoringHelpText}`,
});

const epilogue = `Output formats:

  text      Name, address, status and tags, in columns (default).
  json      The same JSON object as "serf members -format json".
  csv       RFC 4180 CSV with the columns name, ip, port, status, protocol and
            tags. The tags column contains a JSON object.
  hosts     Lines for /etc/hosts. Lists alive members unless -status is set.
            Invalid host names, and dotted names outside -domain, are skipped
            with a warning.
  env       Shell variables, for eval "$(gossipd members -format env)". Sets
            GOSSIPD_MEMBERS (the count), GOSSIPD_ADDRESSES and, for each member,
            GOSSIPD_MEMBER_<N>_NAME, _IP, _PORT, _STATUS and _TAG_<KEY>.
  template  The output of the LiquidJS template in -template. Each element of
            members has the fields name, address, ip, port, status and tags:
              '{% for m in members %}{{ m.ip }} {{ m.name }}\\n{% endfor %}'
            Provide a default for tags that some members lack:
              {{ m.tags.role | default: "none" }}
            Control characters are escaped unless you use the json, shell
            (quotes a shell argument) or raw filter.

With -agree, the exit code is 0 if all responding members agree, 1 if they do
not, and 2 if no other member responds or the agent is unreachable.`;

export const membersCommand: CliCommand = {
  name: "members",
  usage: "[options]",
  description:
    "Lists the members of the cluster, sorted by name. In text output, control characters are escaped so that each member occupies one row. Spaces in member names are also escaped. JSON output preserves the original values. Members that the agent's load balancers have excluded because of flapping are marked as flap-damped.",
  examples: {
    "List the web servers that are alive": "members -status alive -tag role=web",
    "Watch for membership changes": "members -watch",
    "Check that all members have the same member list": "members -agree",
  },
  options: [
    ...defineFlags({
      "-detailed": "Include protocol versions in text output.",
      "-format FORMAT": {
        value: formats,
        help: "Output format: text (default), json, csv, hosts, env or template.",
      },
      "-template TEXT|@FILE": "Template to use with -format=template, given inline or as @FILE.",
      "-domain SUFFIX":
        "With -format=hosts, also include member names that end in this domain. By default, names that contain dots are skipped, so that a member cannot impersonate an external host.",
    }),
    ...memberFilterFlags,
    ...defineFlagsWithRpc({
      "-role REGEXP": "Deprecated. Use -tag role=REGEXP instead.",
      "-agree":
        "Compare every member's view of the cluster and report the differences. Members that run Serf cannot report their view. Only the text and json formats are supported.",
      "-watch":
        "Watch for membership changes. If the output is a terminal, a live table is displayed (press q to quit). Otherwise, one line is printed for each change. Only the text and json formats are supported.",
    }),
  ],
  epilogue,
  explainIgnoredArgument: explainIgnoredFilter,
  run: async (args, terminal) => {
    const format =
      args.string("format") ?? (args.string("template") === undefined ? "text" : "template");
    if (args.isEnabled("agree")) {
      const displayFormat = requireTextOrJson(format, "-agree");
      if (args.isEnabled("watch"))
        throw new UsageError("-agree and -watch cannot be used together.");
      const { printMemberListComparison } = await import("../members/agreement-report.ts");
      return await printMemberListComparison(displayFormat, args, terminal);
    }
    // Serf always prints this warning to stdout, which corrupts JSON output. We keep that for the
    // text format and use stderr for all others.
    if (args.string("role")) terminal[format === "text" ? "out" : "err"](roleWarning);
    const filter = parseMemberFilter(args);
    printHints(terminal, explainUnknownStatus(filter.status));
    if (args.string("domain") !== undefined && validateOutputFormat(formats, format) !== "hosts") {
      throw new UsageError("-domain requires -format hosts.");
    }
    if (!args.isEnabled("watch")) return await listMembers(filter, format, args, terminal);
    const displayFormat = requireTextOrJson(format, "-watch");
    const { watchMembers } = await import("../members/watch.ts");
    return await watchMembers(filter, displayFormat, args, terminal);
  },
};

/**
 * Builds a member filter from {@link memberFilterFlags} and the deprecated `-role` flag. Throws
 * `OperatorError` for an invalid tag.
 */
export function parseMemberFilter(args: ParsedArgs): MemberFilter {
  const tags = parseTagPairs(args.strings("tag"));
  const role = args.string("role");
  if (role) tags.set("role", role);
  return { name: args.string("name") ?? "", status: args.string("status") ?? "", tags };
}

/**
 * Fetches and prints the member list. The format is validated only after the agent has responded,
 * so a connection error is reported first.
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
  const listing = await withAgentConnection(args, terminal, (agent) =>
    fetchMemberListing(agent, { ...filter, status }, includeDamping),
  );
  const format = validateOutputFormat(formats, formatName);
  if (format === "text") terminal.out(formatMembersText(listing, args.isEnabled("detailed")));
  else if (format === "json") terminal.out(formatMembersJson(listing));
  else {
    const { formatMembersAs } = await import("../members/formats.ts");
    const { text, warnings } = await formatMembersAs(listing.members, format, args);
    for (const warning of warnings) terminal.err(`Warning: ${warning}\n`);
    terminal.out(text);
  }
  return 0;
}

function requireTextOrJson(formatName: string, flag: string): "text" | "json" {
  if (listingFormats.some((format) => format === formatName))
    throw new UsageError(`${flag} requires -format text or json.`);
  return validateOutputFormat(commonOutputFormats, formatName);
}
