import { compareStrings } from "../../base/compare-strings.js";
import type { AgentEvent } from "../agent-event.js";
import type { WallTime } from "../event-history.js";
import type { PhraseFormatter } from "./diagnosis.js";
import { getEventDescriptor } from "./event-descriptors.js";
import {
  getReporters,
  getSourcedFacts,
  type MemberReport,
  type SourcedFact,
} from "./member-report.js";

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
type FactGroup = [SourcedFact, ...SourcedFact[]];

/** Gossip reaches every member within this time, so a later report starts a new row. */
const mergeWindow = 40_000;

/**
 * Merges all reports into one chronological timeline, with one row for an event that several
 * members observed.
 */
export function buildTimeline(reports: readonly MemberReport[]): TimelineRow[] {
  const facts = reports.flatMap(getSourcedFacts);
  facts.sort((a, b) => a.at - b.at || compareStrings(a.from, b.from) || a.seq - b.seq);
  const groups: FactGroup[] = [];
  const latest = new Map<string, FactGroup>();
  for (const fact of facts) {
    const shared = getEventDescriptor(fact.deed).groupKey?.(fact.deed);
    const key = `${fact.deed.kind} ${shared}`;
    const group = shared === undefined ? undefined : latest.get(key);
    if (group === undefined || fact.at - group[0].at > mergeWindow) {
      const newGroup: FactGroup = [fact];
      groups.push(newGroup);
      latest.set(key, newGroup);
    } else group.push(fact);
  }
  return groups.map(mergeGroup);
}

function mergeGroup(group: FactGroup): TimelineRow {
  const [first] = group;
  // The member that detected the event has more detail than one that learned of it through gossip.
  const { deed } = group.findLast(({ deed, from }) => "by" in deed && deed.by === from) ?? first;
  const until = Math.max(...group.map((fact) => fact.until));
  return { at: first.at, until, who: getReporters(group), deed, times: first.times };
}

/** Describes a timeline row, without its reporters and start time. */
export function formatTimelineRow(
  { deed, times, until }: TimelineRow,
  fmt: PhraseFormatter,
): string {
  const description = getEventDescriptor(deed).describe(deed, fmt);
  return times === 1
    ? description
    : `${description} (${fmt.times(times)}, until ${fmt.clock(until)})`;
}
