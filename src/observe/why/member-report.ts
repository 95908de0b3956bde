import * as json from "../../base/json/json-schema.ts";
import type { Millis } from "../../base/units.ts";
import type { AgentEvent, AgentEventOfKind } from "../agent-event.ts";
import type { EventHistoryEntry, RttSample, WallTime } from "../event-history.ts";

/**
 * Name of the query that `gossipd why` uses to collect every member's observations of one member.
 * Serf agents treat it as an ordinary query and pass it to their handlers.
 */
export const memberReportQueryName = "gossipd-why";

/**
 * Maximum event age accepted from a peer. It is longer than any agent's history, but small enough
 * to yield a valid date.
 */
const maxAge: Millis = 10 * 366 * 24 * 3_600_000;

export const eventAgeSchema = json.number.refine((age) => age >= 0 && age <= maxAge);

/**
 * Maximum number of response pages per member. If the events do not fit, the least relevant and
 * oldest are dropped.
 */
export const maxMemberReportPages = 8;

/** A history entry, or several consecutive equivalent entries merged into one. */
export interface MergedHistoryEntry extends EventHistoryEntry {
  /** Number of entries that were merged. */
  readonly times: number;
  /** Time of the last merged entry. Equals `at` if there is only one. */
  readonly until: WallTime;
}

/**
 * A failure of some other member that the reporter saw at about the same time. Used to detect
 * correlated failures.
 */
export interface PeerFailure {
  readonly node: string;
  readonly at: WallTime;
  /**
   * How the reporter observed the failure: `lost` if its probe failed or it suspected the member or
   * declared it dead, `tcp` if only the TCP ping succeeded, `helped` if only an indirect ping
   * succeeded, and `told` if it learned of the failure through gossip.
   */
  readonly outcome: "lost" | "tcp" | "helped" | "told";
  /** Whether the reporter was isolated at the time. */
  readonly wasIsolated: boolean;
}

/**
 * One member's report of what it observed about another member. All times are converted to the
 * clock of the querying agent.
 */
export interface MemberReport {
  /** Name of the reporting member. */
  readonly from: string;
  /** Start of the reporter's history. */
  readonly historyStart: WallTime;
  /** The reported events, oldest first. */
  readonly events: readonly MergedHistoryEntry[];
  /**
   * RTT samples of the subject from around the reported events, plus the most recent ones. Oldest
   * first.
   */
  readonly roundTrips: readonly RttSample[];
  readonly peerFailures: readonly PeerFailure[];
  /** Whether all of the reporter's pages were fetched. */
  readonly isComplete: boolean;
}

/** An event together with the member that reported it. */
export interface ReportedEvent<Kind extends AgentEvent["kind"] = AgentEvent["kind"]>
  extends MergedHistoryEntry {
  readonly from: string;
  readonly deed: AgentEventOfKind<Kind>;
}

export function getReportedEvents({ events, from }: MemberReport): ReportedEvent[] {
  return events.map((event) => ({ ...event, from }));
}

/** Returns the distinct members that reported these events. */
export function getReporterNames(events: readonly { readonly from: string }[]): string[] {
  return [...new Set(events.map(({ from }) => from))];
}

/** Returns the total number of events, counting each merged repetition. */
export function countEventOccurrences(events: readonly MergedHistoryEntry[]): number {
  return events.reduce((count, { times }) => count + times, 0);
}
