import type { Member } from "../../base/member.js";
import { type Millis, seconds } from "../../base/units.js";
import type { MemberFilter } from "../../rpc/api.js";
import type { Arguments, Screen, Terminal } from "../command.js";
import { type AgentFeed, type FeedState, followAgent } from "../live/agent-feed.js";
import {
  compareTrouble,
  type Picture,
  showLive,
  statusCell,
  statusSummary,
} from "../live/live-view.js";
import { type Cell, cut, painter, tableLines } from "../live/table.js";
import { clockText, escapeControls, escapeField } from "../output.js";
import { connectAgent, interrupted } from "../rpc-options.js";
import { memberChanges } from "./changes.js";
import { type MemberListing, memberObject, memberRow, membersText, readListing } from "./list.js";

/**
 * Interval at which members are polled. Polling is needed because agents deliver events up to 3 s
 * late.
 */
const interval: Millis = seconds(1);

/** How long a change stays highlighted. */
const freshTime: Millis = seconds(10);

const titleRow = [
  { title: "NAME", shrinks: true },
  ...["ADDRESS", "STATUS", "CHANGED", "TAGS"].map((title) => ({ title })),
];

type MemberFeed = Omit<AgentFeed<MemberListing>, "onState">;

/** Implements `members -watch`, which shows the members and their changes until interrupted. */
export async function watchMembers(
  filter: MemberFilter,
  format: "text" | "json",
  args: Arguments,
  terminal: Terminal,
): Promise<number> {
  const screen = format === "text" ? await terminal.screen() : undefined;
  const feed: MemberFeed = {
    connect: () => connectAgent(args, terminal),
    read: (agent) => readListing(agent, filter),
    interval,
  };
  if (screen === undefined) {
    const onState = linePrinter(format, args.isOn("detailed"), terminal);
    await followAgent({ ...feed, onState }, interrupted(terminal));
  } else await showTable(feed, screen, terminal);
  return 0;
}

/**
 * Returns the state handler for non-interactive output. It prints the initial list and then one
 * line per change.
 */
function linePrinter(format: "text" | "json", detailed: boolean, terminal: Terminal) {
  let last: FeedState<MemberListing> | undefined;
  return (state: FeedState<MemberListing>): void => {
    if (state.kind === "away") {
      if (last?.kind !== "away") terminal.err(`${state.reason}; looking for the agent again\n`);
    } else if (last === undefined && format === "text") {
      terminal.out(membersText(state.value, detailed));
    } else {
      for (const line of changeLines(format, last?.value, state.value)) terminal.out(`${line}\n`);
    }
    last = state;
  };
}

function changeLines(format: string, before: MemberListing | undefined, after: MemberListing) {
  const now = Date.now();
  return memberChanges(before?.members ?? [], after.members).map(({ member, what, words }) => {
    if (format === "text") {
      return `${clockText(now, now)}  ${escapeField(member.name)}  ${escapeControls(words)}`;
    }
    const change: typeof what | "known" = before === undefined ? "known" : what;
    return JSON.stringify({ at: new Date(now), change, member: memberObject(member, after) });
  });
}

/** Shows a full-screen member table and highlights recent changes. */
async function showTable(feed: MemberFeed, screen: Screen, terminal: Terminal): Promise<void> {
  const paint = painter(terminal.outColours);
  let last: MemberListing | undefined;
  /** Recent changes by node name. Entries expire after {@link highlightDuration}. */
  const fresh = new Map<string, { readonly at: number; readonly words: string }>();
  try {
    await showLive({ ...feed, onValue: markChanges, picture }, screen, terminal);
  } finally {
    // Leave the final list in the terminal's scrollback.
    if (last !== undefined) terminal.out(membersText(last, false));
  }

  function markChanges(listing: MemberListing): void {
    const at = performance.now();
    for (const [name, change] of fresh) if (at - change.at > freshTime) fresh.delete(name);
    const changes = last === undefined ? [] : memberChanges(last.members, listing.members);
    for (const { member, words } of changes) fresh.set(member.name, { at, words });
    last = listing;
  }

  function picture({ members }: MemberListing, columns: number): Picture {
    const sorted = members.toSorted((one, other) => compareTrouble(one.status, other.status));
    const rows = sorted.map((member) => cellsOf(member, fresh.get(member.name)?.words));
    const [titles = "", ...body] = tableLines(titleRow, rows, columns, paint);
    const summary = cut(statusSummary(members.map(({ status }) => status)), columns);
    return { head: [paint(summary, "bold"), titles], body, foot: "q quits, arrows scroll" };
  }
}

function cellsOf(member: Member, change: string | undefined): Cell[] {
  const [name = "", address = "", status = "", tags = ""] = memberRow(member);
  return [
    { text: name, styles: change === undefined ? [] : ["bold"] },
    { text: address },
    statusCell(status),
    { text: escapeControls(change ?? ""), styles: ["yellow"] },
    { text: tags },
  ];
}
