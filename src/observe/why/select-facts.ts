import { binarySearch } from "../../base/collections.js";
import { compareStrings } from "../../base/compare-strings.js";
import type { AgentEvent } from "../agent-event.js";
import {
  type EventHistory,
  filterEntriesByNode,
  type HistoryEntry,
  type RoundTrip,
  type WallTime,
} from "../event-history.js";
import { getEventDescriptor } from "./event-descriptors.js";
import type { Fact, PeerLoss } from "./member-report.js";

/** One item of a why response. A page holds as many items as fit. */
export type ReportItem =
  | { readonly kind: "fact"; readonly fact: Fact }
  | { readonly kind: "loss"; readonly loss: PeerLoss }
  | { readonly kind: "rtt"; readonly roundTrip: RoundTrip };

/**
 * Maximum number of other members' failures to report. This many are enough to show a correlated
 * failure.
 */
const maxLosses = 24;

/** Maximum number of RTT samples to report. */
const maxRoundTrips = 10;

/**
 * Failures of other members are reported if they are within this time of an event of the subject.
 */
const correlationWindow = 60_000;

/** Maximum length of a string that comes from configuration or program output. */
const maxStringLength = 120;

/**
 * Selects the items that `self` reports about `node`, ordered by relevance and then newest first.
 */
export function selectFacts(node: string, self: string, history: EventHistory, since: WallTime) {
  const entries = history.since(since);
  const roundTrips = history.roundTrips(node).filter(({ at }) => at >= since);
  const subjectEntries = new Set(filterEntriesByNode(entries, node));
  const relevant = entries.filter(
    (entry) => subjectEntries.has(entry) || isSelfEvent(entry.deed, self),
  );
  const facts = mergeRepeats(
    relevant.map((entry) => ({ ...entry, deed: redact(entry.deed, node) })),
  );
  const keyTimes = facts.filter(({ deed }) => getWeight(deed) === 0).map(({ at }) => at);
  const ranked = facts.toSorted((a, b) => getWeight(a.deed) - getWeight(b.deed) || b.seq - a.seq);
  const items = ranked.map((fact): ReportItem => ({ kind: "fact", fact }));
  const losses = collectPeerLosses(
    entries,
    node,
    self,
    self === node ? () => true : createProximityCheck(keyTimes),
  );
  return [
    ...items.slice(0, keyTimes.length),
    ...selectRoundTrips(roundTrips, keyTimes).map(
      (roundTrip): ReportItem => ({ kind: "rtt", roundTrip }),
    ),
    ...losses.map((loss): ReportItem => ({ kind: "loss", loss })),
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
  if (event.kind === "told") return { ...event, nodes };
  const failure = event.failure?.slice(0, maxStringLength);
  if (event.kind === "handler")
    return { ...event, nodes, script: programName(event.script), failure };
  return { ...event, nodes, cause: event.cause.slice(0, maxStringLength), failure };
}

/**
 * Matches the `NAME=value` assignments, quoted or not, that precede the program in a shell command.
 */
const envAssignmentsPattern =
  /^\s*(?:[A-Za-z_]\w*=(?:"(?:[^"\\]|\\.)*"|'[^']*'|\\.|[^\s"'\\])*\s+)*/su;

/**
 * Returns only the program name. Variables and arguments may contain secrets, and the response is
 * sent over the network.
 */
function programName(script: string): string {
  const [word = ""] = script.replace(envAssignmentsPattern, "").split(/\s+/, 1);
  return word.slice(word.lastIndexOf("/") + 1).slice(0, maxStringLength);
}

/** Returns the latest failure of each member other than `node`, newest first. */
function collectPeerLosses(
  entries: readonly HistoryEntry[],
  node: string,
  self: string,
  isNear: (at: WallTime) => boolean,
): PeerLoss[] {
  const losses = new Map<string, PeerLoss>();
  for (const { at, deed } of entries) {
    const loss = toPeerLoss(deed, at, self);
    if (loss === undefined || loss.node === node || !isNear(at)) continue;
    const previous = losses.get(loss.node);
    // A total loss of contact is stronger evidence than a later partial one, so it takes
    // precedence.
    const how =
      previous?.how === "lost" && at - previous.at <= correlationWindow ? "lost" : loss.how;
    const unheard =
      loss.unheard || (previous?.unheard === true && at - previous.at <= correlationWindow);
    losses.set(loss.node, { ...loss, how, unheard });
  }
  return [...losses.values()]
    .sort((a, b) => b.at - a.at || compareStrings(a.node, b.node))
    .slice(0, maxLosses);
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

function toPeerLoss(event: AgentEvent, at: WallTime, self: string): PeerLoss | undefined {
  switch (event.kind) {
    case "probe":
      if (event.outcome === "late") return undefined;
      return { node: event.node, at, how: event.outcome, unheard: event.unheard };
    case "suspected":
      if (event.by !== self || event.exchanged === true) return undefined;
      return { node: event.node, at, how: "lost", unheard: event.unheard };
    case "gone":
      if (event.state === "left") return undefined;
      return { node: event.node, at, how: event.by === self ? "lost" : "told", unheard: false };
    default:
      return undefined;
  }
}

/**
 * Returns the samples just before and after each key time, plus the most recent ones, oldest first.
 */
function selectRoundTrips(
  roundTrips: readonly RoundTrip[],
  keyTimes: readonly WallTime[],
): RoundTrip[] {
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
function mergeRepeats(entries: readonly HistoryEntry[]): Fact[] {
  const facts: Fact[] = [];
  /**
   * The latest merged event for each repeat key. An event without a repeat key clears the map, so
   * that nothing is merged across it.
   */
  const open = new Map<string | undefined, { times: number; until: WallTime }>();
  for (const entry of entries) {
    const { deed } = entry;
    const repeated = getEventDescriptor(deed).repeatKey?.(deed);
    const key = repeated && `${deed.kind} ${repeated}`;
    const previous = open.get(key);
    if (previous !== undefined) {
      previous.times += 1;
      previous.until = entry.at;
      continue;
    }
    const fact = { ...entry, times: 1, until: entry.at };
    facts.push(fact);
    if (key === undefined) open.clear();
    else open.set(key, fact);
  }
  return facts;
}
