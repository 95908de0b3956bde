import { binarySearch } from "../../base/collections.ts";
import { compareStrings } from "../../base/text/compare-strings.ts";
import { getProgramName } from "../../base/text/shell-words.ts";
import type { AgentEvent } from "../agent-event.ts";
import {
  type EventHistory,
  type EventHistoryEntry,
  filterHistoryByNode,
  type RttSample,
  type WallTime,
} from "../event-history.ts";
import { getEventDescriptor } from "./event-descriptors.ts";
import type { MergedHistoryEntry, PeerFailure } from "./member-report.ts";

/** One item of a why response. A page holds as many items as fit. */
export type WhyReportItem =
  | { readonly kind: "fact"; readonly fact: MergedHistoryEntry }
  | { readonly kind: "loss"; readonly loss: PeerFailure }
  | { readonly kind: "rtt"; readonly roundTrip: RttSample };

/**
 * Maximum number of other members' failures to report. A sample of this size is enough to detect a
 * correlated failure.
 */
const maxPeerFailures = 24;

/** Maximum number of RTT samples to report. */
const maxRoundTrips = 10;

/**
 * Maximum time between another member's failure and an event about the queried member for the
 * failure to be reported.
 */
const correlationWindow = 60_000;

/** Maximum length of a string that comes from configuration or program output. */
const maxStringLength = 120;

/**
 * Selects the items that `self` reports about `node`, ordered by relevance and then newest first.
 */
export function selectWhyReportItems(
  node: string,
  self: string,
  history: EventHistory,
  since: WallTime,
) {
  const entries = history.since(since);
  const roundTrips = history.getRttSamples(node).filter(({ at }) => at >= since);
  const subjectEntries = new Set(filterHistoryByNode(entries, node));
  const relevant = entries.filter(
    (entry) => subjectEntries.has(entry) || isSelfEvent(entry.deed, self),
  );
  const events = mergeRepeats(
    relevant.map((entry) => ({ ...entry, deed: redact(entry.deed, node) })),
  );
  const keyTimes = events.filter(({ deed: event }) => getWeight(event) === 0).map(({ at }) => at);
  const ranked = events.toSorted((a, b) => getWeight(a.deed) - getWeight(b.deed) || b.seq - a.seq);
  const items = ranked.map((mergedEvent): WhyReportItem => ({ kind: "fact", fact: mergedEvent }));
  const peerFailures = collectPeerFailures(
    entries,
    node,
    self,
    self === node ? () => true : createProximityCheck(keyTimes),
  );
  return [
    ...items.slice(0, keyTimes.length),
    ...selectRoundTrips(roundTrips, keyTimes).map(
      (roundTrip): WhyReportItem => ({ kind: "rtt", roundTrip }),
    ),
    ...peerFailures.map((failure): WhyReportItem => ({ kind: "loss", loss: failure })),
    ...items.slice(keyTimes.length),
  ];
}

/**
 * Returns true for events about the reporter itself, which matter because the reporter may be the
 * faulty node.
 */
function isSelfEvent(event: AgentEvent, self: string): boolean {
  const kinds: readonly AgentEvent["kind"][] = [
    "stalled",
    "health",
    "accused",
    "started",
    "leaving",
  ];
  return "node" in event && event.node === self && kinds.includes(event.kind);
}

function getWeight(event: AgentEvent): number {
  return getEventDescriptor(event).weight?.(event) ?? 0;
}

/** Truncates long fields and removes details that other members should not receive. */
function redact(event: AgentEvent, node: string): AgentEvent {
  if (!("nodes" in event)) return event;
  const nodes = event.nodes.includes(node) ? [node] : [];
  if (event.kind === "told") return { kind: "told", event: event.event, nodes, count: event.count };
  const failure = event.failure?.slice(0, maxStringLength);
  if (event.kind === "handler")
    return { ...event, nodes, script: getProgramBaseName(event.script), failure };
  return { ...event, nodes, cause: event.cause.slice(0, maxStringLength), failure };
}

/** Variables and arguments may contain secrets, and the response is sent over the network. */
function getProgramBaseName(script: string): string {
  return getProgramName(script).replace(/.*\//s, "").slice(0, maxStringLength);
}

/** Returns the latest failure of each member other than `node`, newest first. */
function collectPeerFailures(
  entries: readonly EventHistoryEntry[],
  node: string,
  self: string,
  isNear: (at: WallTime) => boolean,
): PeerFailure[] {
  const peerFailures = new Map<string, PeerFailure>();
  for (const { at, deed: event } of entries) {
    const failure = toPeerFailure(event, at, self);
    if (failure === undefined || failure.node === node || !isNear(at)) continue;
    const previous = peerFailures.get(failure.node);
    // A total loss of contact is stronger evidence than a later partial one, so it takes
    // precedence.
    const outcome =
      previous?.outcome === "lost" && at - previous.at <= correlationWindow
        ? "lost"
        : failure.outcome;
    const wasIsolated =
      failure.wasIsolated ||
      (previous?.wasIsolated === true && at - previous.at <= correlationWindow);
    peerFailures.set(failure.node, { ...failure, outcome, wasIsolated });
  }
  return [...peerFailures.values()]
    .sort((a, b) => b.at - a.at || compareStrings(a.node, b.node))
    .slice(0, maxPeerFailures);
}

/**
 * Returns a predicate for whether a time is within {@link correlationWindow} of any of `keyTimes`.
 * It uses binary search because it is called for every history entry.
 */
function createProximityCheck(keyTimes: readonly WallTime[]): (at: WallTime) => boolean {
  const sorted = keyTimes.toSorted((a, b) => a - b);
  return (at) => {
    // Find the first time that is not too early, then check that it is not too late.
    const keyTime =
      sorted[
        binarySearch(0, sorted.length, (index) => (sorted[index] ?? 0) >= at - correlationWindow)
      ];
    return keyTime !== undefined && keyTime <= at + correlationWindow;
  };
}

function toPeerFailure(event: AgentEvent, at: WallTime, self: string): PeerFailure | undefined {
  switch (event.kind) {
    case "probe":
      if (event.outcome === "late") return undefined;
      return { node: event.node, at, outcome: event.outcome, wasIsolated: event.unheard };
    case "suspected":
      if (event.by !== self || event.exchanged === true) return undefined;
      return { node: event.node, at, outcome: "lost", wasIsolated: event.unheard };
    case "gone":
      if (event.state === "left") return undefined;
      return {
        node: event.node,
        at,
        outcome: event.by === self ? "lost" : "told",
        wasIsolated: false,
      };
    default:
      return undefined;
  }
}

/**
 * Returns the samples just before and after each key time, plus the most recent ones, oldest first.
 */
function selectRoundTrips(
  roundTrips: readonly RttSample[],
  keyTimes: readonly WallTime[],
): RttSample[] {
  const selected = new Set(roundTrips.slice(-2));
  for (const keyTime of keyTimes.toReversed()) {
    if (selected.size >= maxRoundTrips) break;
    const last = roundTrips.findLast(({ at }) => at <= keyTime);
    const next = roundTrips.find(({ at }) => at > keyTime);
    if (last !== undefined) selected.add(last);
    if (next !== undefined) selected.add(next);
  }
  return [...selected].sort((a, b) => a.at - b.at).slice(-maxRoundTrips);
}

/**
 * Merges consecutive equivalent entries about the same member into one event, preserving their
 * order.
 */
function mergeRepeats(entries: readonly EventHistoryEntry[]): MergedHistoryEntry[] {
  const events: MergedHistoryEntry[] = [];
  /**
   * The latest merged event for each repeat key. An event without a repeat key clears the map, so
   * that nothing is merged across it.
   */
  const open = new Map<string | undefined, { times: number; until: WallTime }>();
  for (const entry of entries) {
    const { deed: event } = entry;
    const repeated = getEventDescriptor(event).repeatKey?.(event);
    const key = repeated && `${event.kind} ${repeated}`;
    const previous = open.get(key);
    if (previous !== undefined) {
      previous.times += 1;
      previous.until = entry.at;
      continue;
    }
    const mergedEvent = { ...entry, times: 1, until: entry.at };
    events.push(mergedEvent);
    if (key === undefined) open.clear();
    else open.set(key, mergedEvent);
  }
  return events;
}
