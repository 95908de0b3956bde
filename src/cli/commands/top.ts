import { OperatorError } from "../../base/errors.js";
import { type Millis, seconds } from "../../base/units.js";
import { UsageError } from "../argv.js";
import { type Arguments, type Command, flags } from "../command.js";
import { type LiveView, showLive } from "../live/live-view.js";
import { type Paint, painter } from "../live/table.js";
import { formatOption, outputFormat, toJson } from "../output.js";
import { connectAgent, rpcOptions, withAgent } from "../rpc-options.js";
import { nextOrder, orders, type SortOrder, topPicture } from "../top/lines.js";
import { type TopReading, topReader } from "../top/reading.js";
import { filterOf, filterOptions } from "./members.js";

const defaultInterval: Millis = seconds(1);
const shortestInterval: Millis = 200;

/** Maximum number of handlers and balancers that get their own line on screen. */
const maxParts = 6;

export const topCommand: Command = {
  name: "top",
  usage: "[options]",
  about:
    "Shows the agent and its members on the terminal and keeps it up to date: status, estimated round-trip time, the last ping, pings that nobody answered, who suspects whom, the agent's health, its handlers and load balancers. Without a terminal it prints that once. An agent of Serf tells less. Load balancers are shown on the agent's own machine.",
  options: [
    ...filterOptions,
    ...flags({
      "-sort ORDER": {
        value: orders,
        help: "trouble (the default: what needs a look first), name or rtt (the slowest first).",
      },
      "-interval DURATION": "How often it is read without an event. Default 1s, at least 200ms.",
      "-once": "Print it once on a terminal too.",
    }),
    formatOption,
    ...rpcOptions,
  ],
  epilogue: `Keys: q, escape or ctrl-c quits, s sorts otherwise, arrows, page keys, home
and end scroll. Colours are left out if NO_COLOR is set.`,
  run: async (args, terminal) => {
    let order = sortOrderOf(args);
    const interval = args.duration("interval") ?? defaultInterval;
    if (interval < shortestInterval) throw new UsageError("-interval must be 200ms or more.");
    const format = outputFormat(args);
    const isOnce = format === "json" || args.isOn("once");
    const screen = isOnce ? undefined : await terminal.screen();
    const read = topReader(filterOf(args));
    const paint = painter(terminal.outColours);
    if (screen === undefined) {
      const reading = await withAgent(args, terminal, read);
      terminal.out(`${format === "json" ? toJson(reading) : wholeText(reading, order, paint)}\n`);
      return 0;
    }
    const view: LiveView<TopReading> = {
      connect: () => connectAgent(args, terminal),
      read,
      interval,
      picture: (reading, columns, rows) => {
        // Reserve two thirds of the screen for the member table.
        const most = Math.max(0, Math.min(maxParts, Math.floor(rows / 3) - 3));
        return topPicture(reading, order, columns, paint, most);
      },
      onKey: (key) => {
        if (key === "s") order = nextOrder(order);
      },
    };
    await showLive(view, screen, terminal);
    return 0;
  },
};

/** Returns the value of `-sort`. Throws `OperatorError` if it is invalid. */
function sortOrderOf(args: Arguments): SortOrder {
  const given = args.text("sort") ?? "trouble";
  const order = orders.find((one) => one === given);
  if (order !== undefined) return order;
  throw new OperatorError(`-sort=${given}: must be trouble, name or rtt`);
}

/** Renders a snapshot without truncation, for non-interactive output. */
function wholeText(reading: TopReading, order: SortOrder, paint: Paint): string {
  const endless = Number.MAX_SAFE_INTEGER;
  const { head, body } = topPicture(reading, order, endless, paint, endless);
  return [...head, ...body].join("\n");
}
