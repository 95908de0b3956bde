import type { Bytes } from "../base/units.js";
import { UsageError } from "./argv.js";
import type { Arguments, Command, Terminal } from "./command.js";

/** The `NAME [PAYLOAD]` of an event or a query. Throws UsageError if there is no name, or more. */
export async function nameAndPayload(
  { name: kind, options }: Command,
  args: Arguments,
  terminal: Terminal,
): Promise<{ name: string; payload: Bytes }> {
  const [name, payload = "", ...more] = args.positionals;
  if (name === undefined) {
    throw new UsageError(`${kind === "event" ? "An event" : "A query"} name must be specified.`);
  }
  if (more.length > 0) {
    throw new UsageError(
      "Too many command line arguments. Only a name and payload must be specified.",
    );
  }
  const [, flag] = /^--?([^=]+)/.exec(payload) ?? [];
  if (options.some((option) => option.flag === flag)) {
    terminal.err(`-${flag} is sent as the payload, as in Serf. Put flags before the name.\n`);
  }
  if (!/[\udc80-\udcff]/.test(payload)) return { name, payload: Buffer.from(payload) };
  // Bytes that are not UTF-8, see argv.ts.
  const { encodeText } = await import("../wire/text.js");
  return { name, payload: encodeText(payload) };
}
