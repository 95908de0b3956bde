import { OperatorError } from "../../base/errors.js";
import { type Millis, seconds } from "../../base/units.js";
import { UsageError } from "../argv.js";
import { type Command, defineFlags, type ParsedArgs } from "../command.js";
import { type LiveView, runLiveView } from "../live/live-view.js";
import { type Colorize, createColorizer } from "../live/table.js";
import { formatOption, parseOutputFormat, toJson } from "../output.js";
import { connectAgent, rpcOptions, withAgent } from "../rpc-options.js";
import { getNextSortOrder, renderTopFrame, type SortOrder, sortOrders } from "../top/render.js";
import { createTopReader, type TopSnapshot } from "../top/snapshot.js";
import { memberFilterOptions, parseMemberFilter } from "./members.js";

const defaultInterval: Millis = seconds(1);
const minInterval: Millis = 200;

/** Maximum number of handlers and balancers that get their own line on screen. */
const maxComponentLines = 6;

export const topCommand: Command = {
  name: "top",
  usage: "[options]",
  description:
    "Shows a live view of the agent and its members: status, estimated and last measured round-trip " +
    "time, lost probes, suspicions, local health, handlers and load balancers. Prints a single " +
    "snapshot if the output is not a terminal. Serf agents report fewer details, and load " +
    "balancers are shown only on the agent's own host.",
  options: [
    ...memberFilterOptions,
    ...defineFlags({
      "-sort ORDER": {
        value: sortOrders,
        help: "Sort order: trouble (problems first; the default), name or rtt (slowest first).",
      },
      "-interval DURATION": "Refresh interval between events (default 1s, minimum 200ms).",
      "-once": "Print one snapshot and exit, even on a terminal.",
    }),
    formatOption,
    ...rpcOptions,
  ],
  epilogue: `Keys:

  q, Esc, Ctrl-C                 Quit
  s                              Change the sort order
  Arrows, PgUp, PgDn, Home, End  Scroll

Set NO_COLOR to disable colours.`,
  run: async (args, terminal) => {
    let order = parseSortOrder(args);
    const interval = args.duration("interval") ?? defaultInterval;
    if (interval < minInterval) throw new UsageError("-interval must be at least 200ms.");
    const format = parseOutputFormat(args);
    const isOnce = format === "json" || args.isEnabled("once");
    const screen = isOnce ? undefined : await terminal.screen();
    const read = createTopReader(parseMemberFilter(args));
    const paint = createColorizer(terminal.useColours);
    if (screen === undefined) {
      const snapshot = await withAgent(args, terminal, read);
      terminal.out(
        `${format === "json" ? toJson(snapshot) : renderUntruncated(snapshot, order, paint)}\n`,
      );
      return 0;
    }
    const view: LiveView<TopSnapshot> = {
      connect: () => connectAgent(args, terminal),
      read,
      interval,
      render: (snapshot, columns, rows) => {
        // Reserve two thirds of the screen for the member table.
        const maxLines = Math.max(0, Math.min(maxComponentLines, Math.floor(rows / 3) - 3));
        return renderTopFrame(snapshot, order, columns, paint, maxLines);
      },
      onKey: (key) => {
        if (key === "s") order = getNextSortOrder(order);
      },
    };
    await runLiveView(view, screen, terminal);
    return 0;
  },
};

/** Returns the value of `-sort`. Throws `OperatorError` if it is invalid. */
function parseSortOrder(args: ParsedArgs): SortOrder {
  const value = args.string("sort") ?? "trouble";
  const order = sortOrders.find((candidate) => candidate === value);
  if (order !== undefined) return order;
  throw new OperatorError(`-sort=${value}: must be trouble, name or rtt`);
}

/** Renders a snapshot without truncation, for non-interactive output. */
function renderUntruncated(snapshot: TopSnapshot, order: SortOrder, paint: Colorize): string {
  const unlimited = Number.MAX_SAFE_INTEGER;
  const { header, body } = renderTopFrame(snapshot, order, unlimited, paint, unlimited);
  return [...header, ...body].join("\n");
}
