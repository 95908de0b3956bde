import type { Bytes } from "../../base/units.ts";
import { UsageError } from "../argv.ts";
import type { CliCommand, ParsedArgs, Terminal } from "../command.ts";
import { callAgent, defineFlagsWithRpc } from "../rpc-options.ts";

export const eventCommand: CliCommand = {
  name: "event",
  usage: "[options] NAME [PAYLOAD]",
  description:
    'Broadcasts a user event to all members. Handlers that match user:NAME receive the payload on standard input. Members do not respond to events. If you need a response, use "gossipd query" instead.',
  examples: { "Broadcast a deploy event with a version as its payload": "event deploy v1.4.2" },
  options: defineFlagsWithRpc({
    "-coalesce":
      "Whether the event can be coalesced (default true). If several events with the same name arrive within a short period, handlers may receive only the latest. Use -coalesce=false to deliver every event.",
  }),
  tail: "payload",
  run: async (args, terminal) => {
    const { name, payload } = await parseNameAndPayloadArgs(eventCommand, args, terminal);
    const coalesce = args.boolean("coalesce") ?? true;
    await callAgent(args, terminal, "Error sending event", (agent) =>
      agent.userEvent(name, payload, coalesce),
    );
    terminal.out(`Event '${name}' dispatched! Coalescing enabled: ${coalesce}\n`);
    return 0;
  },
};

/**
 * Parses the `NAME [PAYLOAD]` arguments of `event` and `query`. Throws `UsageError` if the name is
 * missing or there are extra arguments.
 */
export async function parseNameAndPayloadArgs(
  { name: kind, options }: CliCommand,
  args: ParsedArgs,
  terminal: Terminal,
): Promise<{ name: string; payload: Bytes }> {
  const [name, payload = "", ...extra] = args.positionals;
  if (name === undefined) {
    throw new UsageError(`${kind === "event" ? "An event" : "A query"} name must be specified.`);
  }
  if (extra.length > 0) {
    throw new UsageError(
      "Too many command line arguments. Only a name and payload must be specified.",
    );
  }
  const [, flag] = /^--?([^=]+)/.exec(payload) ?? [];
  if (options.some((option) => option.flag === flag)) {
    terminal.err(
      `Warning: -${flag} is treated as the payload, as in Serf. To use it as a flag, put it before the name.\n`,
    );
  }
  if (!/[\udc80-\udcff]/.test(payload)) return { name, payload: Buffer.from(payload) };
  // The payload contains bytes that are not UTF-8. See `recoverRawArguments` in main.ts.
  const { encodeText } = await import("../../wire/text.ts");
  return { name, payload: encodeText(payload) };
}
