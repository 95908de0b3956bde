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
import { clockText, escapeControls, escapeWord } from "../output.js";
import { connectAgent, interrupted } from "../rpc-options.js";
import { memberChanges } from "./changes.js";
import { type MemberListing, memberObject, memberRow, membersText, readListing } from "./list.js";

/** How often the members are read without an event: agents tell of changes up to 3 s late. */
const interval: Millis = seconds(1);

/** How long a change is marked. */
const freshTime: Millis = seconds(10);

const titleRow = [
  { title: "NAME", shrinks: true },
  ...["ADDRESS", "STATUS", "CHANGED", "TAGS"].map((title) => ({ title })),
];

type MemberFeed = Omit<AgentFeed<MemberListing>, "onState">;

/** Shows the members and what changes, until the user interrupts. */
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

/** Without a screen: prints the list, and then a line for each change. */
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
      return `${clockText(now, now)}  ${escapeWord(member.name)}  ${escapeControls(words)}`;
    }
    const change: typeof what | "known" = before === undefined ? "known" : what;
    return JSON.stringify({ at: new Date(now), change, member: memberObject(member, after) });
  });
}

/** On a screen: keeps the list in its place, and marks what has just changed. */
async function showTable(feed: MemberFeed, screen: Screen, terminal: Terminal): Promise<void> {
  const paint = painter(terminal.outColours);
  let last: MemberListing | undefined;
  /** By name; a change is dropped after {@link freshTime}. */
  const fresh = new Map<string, { readonly at: number; readonly words: string }>();
  try {
    await showLive({ ...feed, onValue: markChanges, picture }, screen, terminal);
  } finally {
    // The last list stays in the terminal.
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
