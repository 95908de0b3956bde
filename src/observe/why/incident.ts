import type { Millis } from "../../base/units.js";
import type { AgentEvent } from "../agent-event.js";
import type { WallTime } from "../event-history.js";
import {
  countEventOccurrences,
  getReportedEvents,
  type MemberReport,
  type MergedHistoryEntry,
  type ReportedEvent,
} from "./member-report.js";

/** A period in which one member showed symptoms of failure, from the first symptom to the last. */
export interface Incident {
  readonly begin: WallTime;
  readonly end: WallTime;
  /** Events about the member, reported by itself and by others, oldest first. */
  readonly events: readonly ReportedEvent[];
  /**
   * Whether no responding member still considers the member suspect, failed or left at the end of
   * the incident.
   */
  readonly isResolved: boolean;
}

/**
 * Maximum time between two symptoms of the same incident. It does not apply while the member is
 * down.
 */
const incidentGap: Millis = 45_000;

/**
 * Time after a join within which another symptom is grouped with it. Otherwise the join is an
 * incident of its own.
 */
const joinGap: Millis = 2_000;

/**
 * Minimum duration at which a local stall counts as an incident even if no other member noticed it.
 */
const minStallDuration: Millis = 1_000;

/** Up to this many late acks, with no other symptom, do not count as an incident. */
const maxIgnoredLateAcks = 2;

const suspicionKinds: readonly AgentEvent["kind"][] = ["suspected", "gone"];
/**
 * Events after which the reporter no longer suspects the member. `started` is included because a
 * restarted agent has no suspicions.
 */
const recoveryKinds: readonly AgentEvent["kind"][] = ["cleared", "appeared", "moved", "started"];

/** Groups the reported events about `node` into incidents, oldest first. */
export function findIncidents(node: string, reports: readonly MemberReport[]): Incident[] {
  const symptoms = reports
    .flatMap(getReportedEvents)
    .filter(({ deed: event }) => isSymptom(event, node))
    .sort((a, b) => getEventStartTime(a) - getEventStartTime(b));
  const incidents: Incident[] = [];
  let events: ReportedEvent[] = [];
  let end = Number.NEGATIVE_INFINITY;
  /** The members that currently consider `node` suspect, failed or left. */
  const suspectingMembers = new Set<string>();
  const closeIncident = (): void => {
    const [first] = events;
    if (first !== undefined && isSignificant(events)) {
      incidents.push({
        begin: getEventStartTime(first),
        end,
        events,
        isResolved: suspectingMembers.size === 0,
      });
    }
    events = [];
  };
  for (const symptom of symptoms) {
    const gap = getEventStartTime(symptom) - end;
    if (suspectingMembers.size === 0 && gap > (events.every(isJoinEvent) ? joinGap : incidentGap))
      closeIncident();
    events.push(symptom);
    end = Math.max(end, symptom.until);
    if (suspicionKinds.includes(symptom.deed.kind)) suspectingMembers.add(symptom.from);
    if (recoveryKinds.includes(symptom.deed.kind)) suspectingMembers.delete(symptom.from);
  }
  closeIncident();
  return incidents;
}

/**
 * Splits an ongoing incident after the member's last return, if it has been lost again since. Returns
 * undefined otherwise.
 */
export function splitAfterLastReturn(incident: Incident): readonly Incident[] | undefined {
  const { begin, events, isResolved } = incident;
  const index = events.findLastIndex((event) => isJoinEvent(event) || event.deed.kind === "moved");
  const lastReturn = events[index];
  const later = events.slice(index + 1);
  const [next] = later;
  if (isResolved || lastReturn === undefined || next === undefined) return undefined;
  if (!later.some(({ deed: event }) => suspicionKinds.includes(event.kind))) return undefined;
  return [
    { begin, end: lastReturn.until, events: events.slice(0, index + 1), isResolved: true },
    { ...incident, begin: getEventStartTime(next), events: later },
  ];
}

/**
 * Returns the time at which an event began. A stall is recorded when it ends, so its duration is
 * subtracted.
 */
export function getEventStartTime({ at, deed: event }: MergedHistoryEntry): WallTime {
  return event.kind === "stalled" ? at - event.took : at;
}

function isSymptom(event: AgentEvent, node: string): boolean {
  if (!("node" in event) || event.node !== node || event.kind === "health") return false;
  return event.kind !== "stalled" || event.took >= minStallDuration;
}

export function isJoinEvent({ deed: event }: MergedHistoryEntry): boolean {
  return event.kind === "started" || event.kind === "appeared";
}

function isSignificant(events: readonly MergedHistoryEntry[]): boolean {
  const isOnlyLate = events.every(
    ({ deed: event }) => event.kind === "probe" && event.outcome === "late",
  );
  return !isOnlyLate || countEventOccurrences(events) > maxIgnoredLateAcks;
}
