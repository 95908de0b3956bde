import { compareStrings } from "../../base/text/compare-strings.ts";
import type { AgentEvent } from "../agent-event.ts";
import type { WallTime } from "../event-history.ts";
import type { ExplanationFormatter } from "./diagnosis.ts";
import { getEventDescriptor } from "./event-descriptors.ts";
import {
  getReportedEvents,
  getReporterNames,
  type MemberReport,
  type ReportedEvent,
} from "./member-report.ts";

/** One event in the timeline, reported by one or more members. */
export interface TimelineRow {
  /** Time of the first observation. */
  readonly at: WallTime;
  /** Time of the last observation or repetition. */
  readonly until: WallTime;
  /** The reporting members, in the order in which they observed the event. */
  readonly who: readonly string[];
  /** The event as recorded by the member that detected it, or else by the first reporter. */
  readonly deed: AgentEvent;
  /** Number of repetitions, if a single member reports the event. */
  readonly times: number;
}

/** The reports of one event, oldest first. */
type EventGroup = [ReportedEvent, ...ReportedEvent[]];

/**
 * Maximum time between reports that are merged into one timeline row. Gossip is expected to reach
 * every member within this time.
 */
const mergeWindow = 40_000;

/**
 * Merges all reports into one chronological timeline, with one row for an event that several
 * members observed.
 */
export function buildTimeline(reports: readonly MemberReport[]): TimelineRow[] {
  const events = reports.flatMap(getReportedEvents);
  events.sort((a, b) => a.at - b.at || compareStrings(a.from, b.from) || a.seq - b.seq);
  const groups: EventGroup[] = [];
  const latest = new Map<string, EventGroup>();
  for (const reportedEvent of events) {
    const shared = getEventDescriptor(reportedEvent.deed).groupKey?.(reportedEvent.deed);
    const key = `${reportedEvent.deed.kind} ${shared}`;
    const group = shared === undefined ? undefined : latest.get(key);
    if (group === undefined || reportedEvent.at - group[0].at > mergeWindow) {
      const newGroup: EventGroup = [reportedEvent];
      groups.push(newGroup);
      latest.set(key, newGroup);
    } else group.push(reportedEvent);
  }
  return groups.map(mergeGroup);
}

function mergeGroup(group: EventGroup): TimelineRow {
  const [first] = group;
  // The member that detected the event has more detail than one that learned of it through gossip.
  const { deed: event } =
    group.findLast(({ deed: event, from }) => "by" in event && event.by === from) ?? first;
  const until = Math.max(...group.map((reportedEvent) => reportedEvent.until));
  return { at: first.at, until, who: getReporterNames(group), deed: event, times: first.times };
}

/** Describes a timeline row, without its reporters and start time. */
export function formatTimelineRow(
  { deed: event, times, until }: TimelineRow,
  fmt: ExplanationFormatter,
): string {
  const description = getEventDescriptor(event).describe(event, fmt);
  return times === 1
    ? description
    : `${description} (${fmt.times(times)}, until ${fmt.clock(until)})`;
}
