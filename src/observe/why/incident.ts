import type { Millis } from "../../base/units.ts";
import type { AgentEvent } from "../agent-event.ts";
import type { WallTime } from "../event-history.ts";
import {
  countEventOccurrences,
  getReportedEvents,
  getReporterNames,
  type MemberReport,
  type MergedHistoryEntry,
  type ReportedEvent,
} from "./member-report.ts";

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

/** Time within which a new member and its peers learn of each other. */
export const joinPropagationTime: Millis = 5_000;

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
 * Splits off the symptoms from which the member had recovered before it was lost. That is its latest
 * loss if the incident is ongoing, and otherwise its first. Returns undefined if there are none.
 */
export function splitBeforeLoss(
  incident: Incident,
  reports: readonly MemberReport[],
): readonly Incident[] | undefined {
  const { events, isResolved } = incident;
  const lostAt = findLossTimes(incident).at(isResolved ? 0 : -1);
  if (lostAt === undefined) return undefined;
  const signsOfLife = [
    ...events.filter(isSignOfLife).map(({ until }) => until),
    ...reports.flatMap(({ roundTrips }) => roundTrips.map(({ at }) => at)),
  ];
  const lastSeenAt = Math.max(...signsOfLife.filter((at) => at <= lostAt));
  // Repetitions that were merged count from their first occurrence.
  const index = events.findIndex(({ at }) => at > lastSeenAt || at >= lostAt);
  // A new process can report its start before its peers notice that the old one is gone.
  const hasStarted = events.slice(0, index).some(({ deed: event }) => event.kind === "started");
  return isResolved && hasStarted ? undefined : splitAt(incident, index);
}

/**
 * Splits an incident where, after the last lost probe, the member keeps acking over TCP only. Its agent
 * was running then. One such ack for each prober is not enough, because that is also how a stall ends.
 */
export function splitBeforeUdpLoss(incident: Incident): readonly Incident[] | undefined {
  const { events } = incident;
  const lastLost = events.findLastIndex((event) => isProbe(event, "lost"));
  const tcpAcks = events.slice(lastLost + 1).filter((event) => isProbe(event, "tcp"));
  const [first] = tcpAcks;
  const isRepeated = countEventOccurrences(tcpAcks) > getReporterNames(tcpAcks).length;
  return first !== undefined && isRepeated ? splitAt(incident, events.indexOf(first)) : undefined;
}

/** Ends an incident before the event at `index`, and drops that part if it is insignificant. */
function splitAt(incident: Incident, index: number): readonly Incident[] | undefined {
  const { begin, events } = incident;
  const [earlier, later] = [events.slice(0, index), events.slice(index)];
  const [next] = later;
  if (index <= 0 || next === undefined) return undefined;
  const rest = { ...incident, begin: getEventStartTime(next), events: later };
  if (!isSignificant(earlier)) return [rest];
  const end = Math.max(...earlier.map(({ until }) => until));
  return [{ begin, end, events: earlier, isResolved: true }, rest];
}

/**
 * Returns the start of each outage in which the member was declared failed or left, or which has not
 * ended. An outage lasts from a first suspicion, or the start of a leave, until no member suspects it.
 */
function findLossTimes({ events }: Incident): readonly WallTime[] {
  const times = new Set<WallTime>();
  const suspectingMembers = new Set<string>();
  let outageStart: WallTime | undefined;
  for (const { at, deed: event, from } of events) {
    if (suspicionKinds.includes(event.kind)) suspectingMembers.add(from);
    if (suspectingMembers.size > 0 || event.kind === "leaving") outageStart ??= at;
    if (outageStart !== undefined && event.kind === "gone") times.add(outageStart);
    if (!recoveryKinds.includes(event.kind)) continue;
    suspectingMembers.delete(from);
    if (suspectingMembers.size === 0) outageStart = undefined;
  }
  return [...times, ...(outageStart === undefined ? [] : [outageStart])];
}

/** Whether the event shows that the member's agent was running and reachable. */
function isSignOfLife({ deed: event }: ReportedEvent): boolean {
  if (event.kind === "probe") return event.outcome !== "lost";
  return event.kind === "appeared" || (event.kind === "cleared" && event.why === "refuted");
}

/**
 * Returns the time at which an event began. A stall is recorded when it ends, so its duration is
 * subtracted.
 */
export function getEventStartTime({ at, deed: event }: MergedHistoryEntry): WallTime {
  return event.kind === "stalled" ? at - event.took : at;
}

function isSymptom(event: AgentEvent, node: string): boolean {
  if (!("node" in event) || event.node !== node) return false;
  if (event.kind === "health" || event.kind === "readiness") return false;
  return event.kind !== "stalled" || event.took >= minStallDuration;
}

export function isJoinEvent({ deed: event }: MergedHistoryEntry): boolean {
  return event.kind === "started" || event.kind === "appeared";
}

function isProbe({ deed: event }: MergedHistoryEntry, outcome: "late" | "tcp" | "lost"): boolean {
  return event.kind === "probe" && event.outcome === outcome;
}

function isSignificant(events: readonly MergedHistoryEntry[]): boolean {
  const isOnlyLate = events.every((event) => isProbe(event, "late"));
  return !isOnlyLate || countEventOccurrences(events) > maxIgnoredLateAcks;
}
