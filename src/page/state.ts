import type { LbStatus } from "../lb/report/status.js";
import type { HistoryEntry } from "../observe/chronicle.js";
import type { MemberInfo, SelfInfo } from "../observe/member-info.js";
import type { HistoryEntryJson, StreamEvents } from "../observe/topics.js";
import { tagOf } from "./members.js";

export type LinkState =
  | { readonly kind: "connecting" }
  | { readonly kind: "live" }
  /**
   * The displayed data dates from `since`, and the next attempt is at `retryAt`. Both are on the
   * browser's clock.
   */
  | {
      readonly kind: "lost";
      readonly since: number;
      readonly retryAt: number;
      readonly reason: string;
    };

/** The page's copy of the cluster state. */
export interface PageState {
  readonly connection: LinkState;
  /** Undefined until the agent's first response. */
  readonly self: SelfInfo | undefined;
  readonly members: ReadonlyMap<string, WatchedMember>;
  /** The event history, oldest first. Holds at most {@link maxHistoryEntries}. */
  readonly happenings: readonly HistoryEntry[];
  /** Undefined if it is not loaded yet or the agent runs no balancer. */
  readonly lb: LbStatus | undefined;
  /** How far the agent's clock is ahead of the browser's, in milliseconds. */
  readonly clockAhead: number;
}

/** A member plus the data collected for it since the page was opened. */
export interface WatchedMember {
  readonly info: MemberInfo;
  /** Recent RTT samples, at most {@link maxRttSamples}. */
  readonly times: readonly number[];
  /**
   * The last change of tags or address, such as `role: web → db`. `at` is on the browser's clock.
   */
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

/** Matches the capacity of the agent's event history. */
const mostHappenings = 4_096;

/** Number of RTT samples in a member's sparkline. */
const mostTimes = 60;

/**
 * Whether an update replaces the member list (`all`), upserts members (`some`) or removes reaped
 * ones (`forgotten`).
 */
type Scope = "all" | "some" | "forgotten";

/**
 * Applies a member update. All member changes go through this function, whether they come from
 * polling, a member event or a history entry.
 */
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

/**
 * Replaces the history after sequence number `after` with `entries`. Pass 0 to replace all of it.
 */
export function withPast(
  state: PageState,
  after: number,
  news: readonly HistoryEntryJson[],
): PageState {
  const known = state.happenings.filter(({ seq }) => seq <= after);
  return { ...state, happenings: [...known, ...news.map(entryOf)].slice(-mostHappenings) };
}

/**
 * Applies a server-sent event. For a failure, the history entry arrives before the member event.
 */
export function withEvent(state: PageState, event: StreamEvents[keyof StreamEvents]): PageState {
  if ("deed" in event) return withEntry(state, entryOf(event));
  if (!("members" in event)) return state;
  return withMembers(state, event.event === "member-reap" ? "forgotten" : "some", event.members);
}

function entryOf(entry: HistoryEntryJson): HistoryEntry {
  return { ...entry, at: Date.parse(entry.at) };
}

/** Appends a history entry and immediately updates the member that it concerns. */
function withEntry(state: PageState, entry: HistoryEntry): PageState {
  const last = state.happenings.at(-1);
  // The same entry can arrive both in the history snapshot and on the stream.
  if (last !== undefined && entry.seq <= last.seq) return state;
  const next = { ...state, happenings: [...state.happenings.slice(1 - mostHappenings), entry] };
  const member = "node" in entry.deed ? state.members.get(entry.deed.node)?.info : undefined;
  if (member === undefined) return next;
  const changed = changedBy(member, entry);
  return changed === member ? next : withMembers(next, "some", [changed]);
}

function changedBy(member: MemberInfo, { at, deed }: HistoryEntry): MemberInfo {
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
      // A member that dies while leaving counts as left, as the agent's member event will confirm.
      const status = member.status === "leaving" ? "left" : deed.state;
      return { ...member, status, suspectedBy: [], suspectedSince: null };
    }
    default:
      return member;
  }
}

function watched(info: MemberInfo, before: WatchedMember | undefined): WatchedMember {
  // Keep the object identity so that memoised components do not re-render.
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
