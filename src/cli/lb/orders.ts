import { formatDuration } from "../../base/duration.js";
import { OperatorError } from "../../base/errors.js";
import { escapeControls, escapeField } from "../../base/escape-controls.js";
import { commandErrorPrefix, isOverrideValue, type WireLbCommand } from "../../lb/questions.js";
import { UsageError } from "../argv.js";
import { type Arguments, type Command, flags, type Subcommand, type Terminal } from "../command.js";
import { rpcOptions, withAgent } from "../rpc-options.js";
import { balancerOptions, orTrouble } from "./options.js";
import { askBalancers, askOptions, nobodyAnswers } from "./questioning.js";

/** Declaration of an `lb` subcommand that sends a control command to the balancers. */
interface OrderSpec extends Pick<Command, "name" | "about"> {
  readonly summary: string;
  /** Positional arguments for the usage line. The first one is always a member name. */
  readonly operands?: string;
  readonly options?: Command["options"];
  /**
   * Builds the command from the arguments. Throws `UsageError` or `OperatorError` if they are
   * invalid.
   */
  readonly read: (args: Arguments) => WireLbCommand;
}

const orders: readonly OrderSpec[] = [
  {
    name: "accept",
    summary: "Have balancers take out what they hold",
    about:
      "Tells balancers that a mass loss is real: the servers that are held after many failures at once are taken out.",
    options: flags({ "-pool NAME": "Only in this pool." }),
    read: (args) => ({ kind: "accept", pool: args.text("pool") }),
  },
  {
    name: "forgive",
    summary: "Have balancers forget that a member flapped",
    operands: "MEMBER",
    about: "Takes the penalty off a member that is held out because it came and went too often.",
    read: (args) => ({ kind: "forgive", node: onlyMember(args) }),
  },
  {
    name: "override",
    summary: "Decide by hand whether a member is served",
    operands: "MEMBER ready|drain|out|none",
    about:
      "Puts a member's servers into a state whatever the cluster says of it: ready, drain (no new requests) or out; none takes that back. For the member itself to be drained everywhere, use drain or maint instead.",
    options: flags({ "-for DURATION": "How long it holds; until it is taken back by default." }),
    read: (args) => {
      const [node, admission] = args.positionals;
      const length = args.duration("for");
      if (node === undefined || args.positionals.length !== 2) {
        throw new UsageError("Say which member, and ready, drain, out or none.");
      }
      if (!isOverrideValue(admission)) {
        throw new UsageError(`There is no state ${admission}, but ready, drain, out and none.`);
      }
      if (length !== undefined && length <= 0) throw new OperatorError("-for must be above 0");
      const order = { kind: "override", node, admission } as const;
      return length === undefined ? order : { ...order, for: formatDuration(length) };
    },
  },
  {
    name: "prefer",
    summary: "Have a balancer take the shared address over",
    operands: "MEMBER|none",
    about:
      "Names the member that should hold the address which balancers share by virtual_ip or by keepalived (track_file): it takes the address at once, with virtual_ip before the other lets it go. none prefers nobody any more, and the address stays where it is.",
    read: (args) => {
      const node = onlyMember(args);
      return { kind: "prefer", node: node === "none" ? undefined : node };
    },
  },
  {
    name: "pause",
    summary: "Have balancers leave files and proxies alone",
    about: "Has balancers write and apply nothing until they are resumed.",
    read: () => ({ kind: "pause" }),
  },
  {
    name: "resume",
    summary: "Have paused balancers go on",
    about: "Ends a pause; what is not in step is brought there at once.",
    read: () => ({ kind: "resume" }),
  },
];

/**
 * Control commands are sent as cluster queries, so balancers do not need a control port of their
 * own.
 */
export const orderSubcommands: readonly Subcommand[] = orders.map((order) => {
  const { name, summary, about, operands, options = [], read } = order;
  const command: Command = {
    name: `lb ${name}`,
    usage: operands === undefined ? "[options]" : `[options] ${operands}`,
    ...(operands !== undefined && { positionals: "member" }),
    about: `${about} All balancers of the cluster are told unless -node or -balancer says which. The exit code is 1 if none answers or one refuses.`,
    options: [...options, ...balancerOptions, ...askOptions, ...rpcOptions],
    run: async (args, terminal) => {
      const sent = { ...read(args), balancer: args.text("balancer") };
      return await orTrouble(1, () => send(args, terminal, sent))(args, terminal);
    },
  };
  return { name, summary, command };
});

function onlyMember({ positionals: [node, ...others] }: Arguments): string {
  if (node === undefined || others.length > 0) throw new UsageError("Say which member.");
  return node;
}

/** Sends a control command to the balancers and prints each response. */
async function send(args: Arguments, terminal: Terminal, order: WireLbCommand): Promise<number> {
  const { answers, silent } = await withAgent(args, terminal, (agent) =>
    askBalancers(agent, args, "lb-order", JSON.stringify(order)),
  );
  let code = 0;
  for (const [from, payload] of answers) {
    const text = new TextDecoder().decode(payload);
    if (text.startsWith(commandErrorPrefix)) code = 1;
    terminal.out(`${escapeField(from)}: ${escapeControls(text.trimEnd())}\n`);
  }
  if (answers.length === 0) throw nobodyAnswers;
  // With `-balancer`, members that do not run that balancer are not expected to respond.
  if (order.balancer === undefined) {
    for (const member of silent) terminal.out(`${escapeField(member)} did not answer\n`);
    if (silent.length > 0) code = 1;
  }
  return code;
}
