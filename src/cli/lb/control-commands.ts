import { formatDuration } from "../../base/duration.js";
import { OperatorError } from "../../base/errors.js";
import { escapeControls, escapeField } from "../../base/escape-controls.js";
import { commandErrorPrefix, isOverrideValue, type WireLbCommand } from "../../lb/queries.js";
import { UsageError } from "../argv.js";
import {
  type Command,
  defineFlags,
  type ParsedArgs,
  type Subcommand,
  type Terminal,
} from "../command.js";
import { rpcOptions, withAgent } from "../rpc-options.js";
import { balancerOptions, withErrorExitCode } from "./options.js";
import { balancerQueryOptions, noResponseError, queryBalancers } from "./query-balancers.js";

/** Declaration of an `lb` subcommand that sends a control command to the balancers. */
interface ControlCommandSpec extends Pick<Command, "name" | "description"> {
  readonly summary: string;
  /** Positional arguments for the usage line. The first one is always a member name. */
  readonly operands?: string;
  readonly options?: Command["options"];
  /**
   * Builds the command from the arguments. Throws `UsageError` or `OperatorError` if they are
   * invalid.
   */
  readonly parse: (args: ParsedArgs) => WireLbCommand;
}

const controlCommands: readonly ControlCommandSpec[] = [
  {
    name: "accept",
    summary: "Have balancers take out what they hold",
    description:
      "Tells balancers that a mass loss is real: the servers that are held after many failures at once are taken out.",
    options: defineFlags({ "-pool NAME": "Only in this pool." }),
    parse: (args) => ({ kind: "accept", pool: args.string("pool") }),
  },
  {
    name: "forgive",
    summary: "Have balancers forget that a member flapped",
    operands: "MEMBER",
    description:
      "Takes the penalty off a member that is held out because it came and went too often.",
    parse: (args) => ({ kind: "forgive", node: parseSingleMember(args) }),
  },
  {
    name: "override",
    summary: "Decide by hand whether a member is served",
    operands: "MEMBER ready|drain|out|none",
    description:
      "Puts a member's servers into a state whatever the cluster says of it: ready, drain (no new requests) or out; none takes that back. For the member itself to be drained everywhere, use drain or maint instead.",
    options: defineFlags({
      "-for DURATION": "How long it holds; until it is taken back by default.",
    }),
    parse: (args) => {
      const [node, admission] = args.positionals;
      const duration = args.duration("for");
      if (node === undefined || args.positionals.length !== 2) {
        throw new UsageError("Say which member, and ready, drain, out or none.");
      }
      if (!isOverrideValue(admission)) {
        throw new UsageError(`There is no state ${admission}, but ready, drain, out and none.`);
      }
      if (duration !== undefined && duration <= 0) throw new OperatorError("-for must be above 0");
      const command = { kind: "override", node, admission } as const;
      return duration === undefined ? command : { ...command, for: formatDuration(duration) };
    },
  },
  {
    name: "prefer",
    summary: "Have a balancer take the shared address over",
    operands: "MEMBER|none",
    description:
      "Names the member that should hold the address which balancers share by virtual_ip or by keepalived (track_file): it takes the address at once, with virtual_ip before the other lets it go. none prefers nobody any more, and the address stays where it is.",
    parse: (args) => {
      const node = parseSingleMember(args);
      return { kind: "prefer", node: node === "none" ? undefined : node };
    },
  },
  {
    name: "pause",
    summary: "Have balancers leave files and proxies alone",
    description: "Has balancers write and apply nothing until they are resumed.",
    parse: () => ({ kind: "pause" }),
  },
  {
    name: "resume",
    summary: "Have paused balancers go on",
    description: "Ends a pause; what is not in step is brought there at once.",
    parse: () => ({ kind: "resume" }),
  },
];

/**
 * Control commands are sent as cluster queries, so balancers do not need a control port of their
 * own.
 */
export const controlSubcommands: readonly Subcommand[] = controlCommands.map((spec) => {
  const { name, summary, description, operands, options = [], parse } = spec;
  const command: Command = {
    name: `lb ${name}`,
    usage: operands === undefined ? "[options]" : `[options] ${operands}`,
    ...(operands !== undefined && { positionals: "member" }),
    description: `${description} All balancers of the cluster are told unless -node or -balancer says which. The exit code is 1 if none answers or one refuses.`,
    options: [...options, ...balancerOptions, ...balancerQueryOptions, ...rpcOptions],
    run: async (args, terminal) => {
      const request = { ...parse(args), balancer: args.string("balancer") };
      return await withErrorExitCode(1, () => sendControlCommand(args, terminal, request))(
        args,
        terminal,
      );
    },
  };
  return { name, summary, command };
});

function parseSingleMember({ positionals: [node, ...extra] }: ParsedArgs): string {
  if (node === undefined || extra.length > 0) throw new UsageError("Say which member.");
  return node;
}

/** Sends a control command to the balancers and prints each response. */
async function sendControlCommand(
  args: ParsedArgs,
  terminal: Terminal,
  request: WireLbCommand,
): Promise<number> {
  const { responses, unresponsive } = await withAgent(args, terminal, (agent) =>
    queryBalancers(agent, args, "lb-order", JSON.stringify(request)),
  );
  let code = 0;
  for (const [from, payload] of responses) {
    const text = new TextDecoder().decode(payload);
    if (text.startsWith(commandErrorPrefix)) code = 1;
    terminal.out(`${escapeField(from)}: ${escapeControls(text.trimEnd())}\n`);
  }
  if (responses.length === 0) throw noResponseError;
  // With `-balancer`, members that do not run that balancer are not expected to respond.
  if (request.balancer === undefined) {
    for (const member of unresponsive) terminal.out(`${escapeField(member)} did not answer\n`);
    if (unresponsive.length > 0) code = 1;
  }
  return code;
}
