import { OperatorError } from "../../base/errors.ts";
import { type Millis, seconds } from "../../base/units.ts";
import { UsageError } from "../argv.ts";
import { type CliCommand, defineFlags, type ParsedArgs } from "../command.ts";
import { type LiveView, runLiveView } from "../live/live-view.ts";
import { type Colorizer, createColorizer } from "../live/table.ts";
import { formatGoJson, outputFormatFlag, parseOutputFormat } from "../output.ts";
import { connectAgentFromFlags, rpcFlags, withAgentConnection } from "../rpc-options.ts";
import {
  getNextSortOrder,
  type MemberSortOrder,
  memberSortOrders,
  renderDashboardFrame,
} from "../top/render.ts";
import { createDashboardSnapshotFetcher, type DashboardSnapshot } from "../top/snapshot.ts";
import { memberFilterFlags, parseMemberFilter } from "./members.ts";

const defaultInterval: Millis = seconds(1);
const minInterval: Millis = 200;

/** Maximum number of handlers and balancers that get their own line on screen. */
const maxComponentLines = 6;

export const topCommand: CliCommand = {
  name: "top",
  usage: "[options]",
  description:
    "Shows a live dashboard of the agent and the cluster. The dashboard includes member status, " +
    "estimated and measured round-trip times, lost probes, suspicions, local health, handlers " +
    "and load balancers. If the output is not a terminal, the command prints a single snapshot. " +
    "Serf agents report fewer details. Load balancers are shown only if you run the command on " +
    "the agent's host.",
  examples: {
    "Open the dashboard": "top",
    "Print one snapshot of the web servers": "top -once -tag role=web",
  },
  options: [
    ...memberFilterFlags,
    ...defineFlags({
      "-sort ORDER": {
        value: memberSortOrders,
        help: "Sort order: trouble (problems first; the default), name or rtt (slowest first).",
      },
      "-interval DURATION":
        "Interval between refreshes (default 1s, minimum 200ms). The display is also refreshed when an event arrives.",
      "-once": "Print one snapshot and exit, even on a terminal.",
    }),
    outputFormatFlag,
    ...rpcFlags,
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
    const read = createDashboardSnapshotFetcher(parseMemberFilter(args));
    const colorize = createColorizer(terminal.useColours);
    if (screen === undefined) {
      const snapshot = await withAgentConnection(args, terminal, read);
      terminal.out(
        `${format === "json" ? formatGoJson(snapshot) : renderUntruncated(snapshot, order, colorize)}\n`,
      );
      return 0;
    }
    const view: LiveView<DashboardSnapshot> = {
      connect: () => connectAgentFromFlags(args, terminal),
      read,
      interval,
      render: (snapshot, columns, rows) => {
        // Reserve two thirds of the screen for the member table.
        const maxLines = Math.max(0, Math.min(maxComponentLines, Math.floor(rows / 3) - 3));
        return renderDashboardFrame(snapshot, order, columns, colorize, maxLines);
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
function parseSortOrder(args: ParsedArgs): MemberSortOrder {
  const value = args.string("sort") ?? "trouble";
  const order = memberSortOrders.find((candidate) => candidate === value);
  if (order !== undefined) return order;
  throw new OperatorError(`-sort=${value}: must be trouble, name or rtt`);
}

/** Renders a snapshot without truncation, for non-interactive output. */
function renderUntruncated(
  snapshot: DashboardSnapshot,
  order: MemberSortOrder,
  colorize: Colorizer,
): string {
  const unlimited = Number.MAX_SAFE_INTEGER;
  const { header, body } = renderDashboardFrame(snapshot, order, unlimited, colorize, unlimited);
  return [...header, ...body].join("\n");
}
