import type { Member } from "../../base/cluster/member.ts";
import { type Millis, seconds } from "../../base/units.ts";
import type { MemberFilter } from "../../rpc/api.ts";
import type { ParsedArgs, Terminal, TerminalScreen } from "../command.ts";
import {
  compareMemberStatusSeverity,
  createStatusCell,
  formatMemberStatusCounts,
  runLiveView,
  type ScreenFrame,
} from "../live/live-view.ts";
import { createColorizer, renderTable, type TableCell, truncateToWidth } from "../live/table.ts";
import { type AgentWatchOptions, type AgentWatchState, watchAgent } from "../live/watch-agent.ts";
import {
  escapeControlCharacters,
  escapeControlsAndWhitespace,
  formatTimestamp,
} from "../output.ts";
import { connectAgentFromFlags, waitForInterrupt } from "../rpc-options.ts";
import { diffMemberLists } from "./changes.ts";
import {
  fetchMemberListing,
  formatMembersText,
  type MemberListing,
  toMemberJson,
  toMemberRow,
} from "./list.ts";

/**
 * Interval at which members are polled. Polling is needed because agents deliver events up to 3 s
 * late.
 */
const pollInterval: Millis = seconds(1);

/** How long a change stays highlighted. */
const highlightDuration: Millis = seconds(10);

const tableColumns = [
  { title: "NAME", shrinkable: true },
  ...["ADDRESS", "STATUS", "CHANGED", "TAGS"].map((title) => ({ title })),
];

type MemberFeed = Omit<AgentWatchOptions<MemberListing>, "onState">;

/** Implements `members -watch`, which shows the members and their changes until interrupted. */
export async function watchMembers(
  filter: MemberFilter,
  format: "text" | "json",
  args: ParsedArgs,
  terminal: Terminal,
): Promise<number> {
  const screen = format === "text" ? await terminal.screen() : undefined;
  const feed: MemberFeed = {
    connect: () => connectAgentFromFlags(args, terminal),
    // A script of a handler pool does not watch, so the agent must not take this command for one.
    read: (agent) => fetchMemberListing(agent, { ...filter, ignorePool: true }),
    interval: pollInterval,
  };
  if (screen === undefined) {
    const onState = createLinePrinter(format, args.isEnabled("detailed"), terminal);
    await watchAgent({ ...feed, onState }, waitForInterrupt(terminal));
  } else await showTable(feed, screen, terminal);
  return 0;
}

/**
 * Returns the state handler for non-interactive output. It prints the initial list and then one
 * line per change.
 */
function createLinePrinter(format: "text" | "json", detailed: boolean, terminal: Terminal) {
  let last: AgentWatchState<MemberListing> | undefined;
  return (state: AgentWatchState<MemberListing>): void => {
    if (state.kind === "disconnected") {
      if (last?.kind !== "disconnected") terminal.err(`${state.reason}; reconnecting\n`);
    } else if (last === undefined && format === "text") {
      terminal.out(formatMembersText(state.value, detailed));
    } else {
      for (const line of formatChanges(format, last?.value, state.value)) terminal.out(`${line}\n`);
    }
    last = state;
  };
}

function formatChanges(format: string, before: MemberListing | undefined, after: MemberListing) {
  const now = Date.now();
  return diffMemberLists(before?.members ?? [], after.members).map(
    ({ member, kind, description }) => {
      if (format === "text") {
        return `${formatTimestamp(now, now)}  ${escapeControlsAndWhitespace(member.name)}  ${escapeControlCharacters(description)}`;
      }
      const change: typeof kind | "known" = before === undefined ? "known" : kind;
      return JSON.stringify({ at: new Date(now), change, member: toMemberJson(member, after) });
    },
  );
}

/** Shows a full-screen member table and highlights recent changes. */
async function showTable(
  feed: MemberFeed,
  screen: TerminalScreen,
  terminal: Terminal,
): Promise<void> {
  const colorize = createColorizer(terminal.useColours);
  let last: MemberListing | undefined;
  /** Recent changes by node name. Entries expire after {@link highlightDuration}. */
  const recentChanges = new Map<string, { readonly at: number; readonly description: string }>();
  try {
    await runLiveView({ ...feed, onValue: markChanges, render }, screen, terminal);
  } finally {
    // Leave the final list in the terminal's scrollback.
    if (last !== undefined) terminal.out(formatMembersText(last, false));
  }

  function markChanges(listing: MemberListing): void {
    const at = performance.now();
    for (const [name, change] of recentChanges)
      if (at - change.at > highlightDuration) recentChanges.delete(name);
    const changes = last === undefined ? [] : diffMemberLists(last.members, listing.members);
    for (const { member, description } of changes)
      recentChanges.set(member.name, { at, description });
    last = listing;
  }

  function render({ members }: MemberListing, columns: number): ScreenFrame {
    const sorted = members.toSorted((a, b) => compareMemberStatusSeverity(a.status, b.status));
    const rows = sorted.map((member) =>
      toMemberCells(member, recentChanges.get(member.name)?.description),
    );
    const [titles = "", ...body] = renderTable(tableColumns, rows, columns, colorize);
    const summary = truncateToWidth(
      formatMemberStatusCounts(members.map(({ status }) => status)),
      columns,
    );
    return { header: [colorize(summary, "bold"), titles], body, footer: "q: quit  arrows: scroll" };
  }
}

function toMemberCells(member: Member, change: string | undefined): TableCell[] {
  const [name = "", address = "", status = "", tags = ""] = toMemberRow(member);
  return [
    { text: name, styles: change === undefined ? [] : ["bold"] },
    { text: address },
    createStatusCell(status),
    { text: escapeControlCharacters(change ?? ""), styles: ["yellow"] },
    { text: tags },
  ];
}
