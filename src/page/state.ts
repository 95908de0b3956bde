import type { LbStatus } from "../lb/report/status.js";
import type { Entry } from "../observe/chronicle.js";
import type { MemberInfo, SelfInfo } from "../observe/member-info.js";
import type { StreamEvents, TimedEntry } from "../observe/topics.js";
import { tagOf } from "./members.js";

export type LinkState =
  | { readonly kind: "connecting" }
  | { readonly kind: "live" }
  /** What is shown is of `since`; the next attempt is at `retryAt`. Both by the browser's clock. */
  | {
      readonly kind: "lost";
      readonly since: number;
      readonly retryAt: number;
      readonly reason: string;
    };

/** All that the page knows of the cluster. */
export interface PageState {
  readonly connection: LinkState;
  /** undefined until the agent has answered for the first time. */
  readonly self: SelfInfo | undefined;
  readonly members: ReadonlyMap<string, WatchedMember>;
  /** Oldest first, at most {@link mostHappenings}. */
  readonly happenings: readonly Entry[];
  /** undefined: not known yet, or this agent keeps no balancer. */
  readonly lb: LbStatus | undefined;
  /** How far the agent's clock is ahead of the browser's, in milliseconds. */
  readonly clockAhead: number;
}

/** A member, and what the page has seen of it since it was opened. */
export interface WatchedMember {
  readonly info: MemberInfo;
  /** Round-trip times, at most {@link mostTimes}. */
  readonly times: readonly number[];
  /** The last change of its tags or address, as `role: web → db`; `at` is by the browser's clock. */
  readonly change: { readonly at: number; readonly words: string } | undefined;
}

export const nothingKnown: PageState = {
  connection: { kind: "connecting" },
  self: undefined,
  members: new Map(),
  happenings: [],
  lb: undefined,
  clockAhead: 0,
};

/** As many as an agent keeps. */
const mostHappenings = 4_096;

/** For the small curve of a member. */
const mostTimes = 60;

/** Whether members are `all` there are, `some` of them, or those that the agent has `forgotten`. */
type Scope = "all" | "some" | "forgotten";

/** The one way in which a member changes here, whether the agent's list, an event or a deed says so. */
export function withMembers(
  state: PageState,
  scope: Scope,
  news: readonly MemberInfo[],
): PageState {
  const members = new Map(scope === "all" ? [] : state.members);
  for (const info of news) {
    if (scope === "forgotten") members.delete(info.name);
    else members.set(info.name, watched(info, state.members.get(info.name)));
  }
  return { ...state, members };
}

/** `news` is all that the agent has on record after the entry `after`; 0 begins anew. */
export function withPast(state: PageState, after: number, news: readonly TimedEntry[]): PageState {
  const known = state.happenings.filter(({ seq }) => seq <= after);
  return { ...state, happenings: [...known, ...news.map(entryOf)].slice(-mostHappenings) };
}

/** What an event of the stream changes. Of a failure the deed comes first, and the agent's member event later. */
export function withEvent(state: PageState, event: StreamEvents[keyof StreamEvents]): PageState {
  if ("deed" in event) return withEntry(state, entryOf(event));
  if (!("members" in event)) return state;
  return withMembers(state, event.event === "member-reap" ? "forgotten" : "some", event.members);
}

function entryOf(entry: TimedEntry): Entry {
  return { ...entry, at: Date.parse(entry.at) };
}

/** A deed shows on its member at once. */
function withEntry(state: PageState, entry: Entry): PageState {
  const last = state.happenings.at(-1);
  // The past and the stream may both have it.
  if (last !== undefined && entry.seq <= last.seq) return state;
  const next = { ...state, happenings: [...state.happenings.slice(1 - mostHappenings), entry] };
  const member = "node" in entry.deed ? state.members.get(entry.deed.node)?.info : undefined;
  if (member === undefined) return next;
  const changed = changedBy(member, entry);
  return changed === member ? next : withMembers(next, "some", [changed]);
}

function changedBy(member: MemberInfo, { at, deed }: Entry): MemberInfo {
  switch (deed.kind) {
    case "suspected":
    case "confirmed": {
      if (member.suspectedBy.includes(deed.by)) return member;
      const suspectedSince = member.suspectedSince ?? new Date(at).toISOString();
      return { ...member, suspectedSince, suspectedBy: [...member.suspectedBy, deed.by] };
    }
    case "cleared":
      return { ...member, suspectedBy: [], suspectedSince: null };
    case "gone": {
      // A member that dies while it leaves has left, as the agent's event will say.
      const status = member.status === "leaving" ? "left" : deed.state;
      return { ...member, status, suspectedBy: [], suspectedSince: null };
    }
    default:
      return member;
  }
}

function watched(info: MemberInfo, before: WatchedMember | undefined): WatchedMember {
  // The same object, so that nothing of it is drawn anew.
  if (before !== undefined && JSON.stringify(before.info) === JSON.stringify(info)) return before;
  const { change, times = [] } = before ?? {};
  const { lastRttMillis: rtt, status } = info;
  const isMeasured = status === "alive" && rtt !== null && rtt !== times.at(-1);
  const words = before === undefined ? "" : changeWords(before.info, info);
  return {
    info,
    times: isMeasured ? [...times.slice(1 - mostTimes), rtt] : times,
    change: words === "" ? change : { at: Date.now(), words },
  };
}

function changeWords(before: MemberInfo, after: MemberInfo): string {
  const words: string[] = [];
  if (before.address !== after.address) words.push(`${before.address} → ${after.address}`);
  for (const key of new Set([...Object.keys(before.tags), ...Object.keys(after.tags)])) {
    const [old, now] = [tagOf(before, key), tagOf(after, key)];
    if (old === now) continue;
    if (old === undefined) words.push(`${key}=${now} added`);
    else words.push(now === undefined ? `${key}=${old} removed` : `${key}: ${old} → ${now}`);
  }
  return words.join(", ");
}
