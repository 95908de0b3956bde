import { binarySearch } from "../../base/collections.js";
import { compareStrings } from "../../base/compare-texts.js";
import {
  type Chronicle,
  type Entry,
  entriesAbout,
  type RoundTrip,
  type WallTime,
} from "../chronicle.js";
import type { Deed } from "../deed.js";
import type { Fact, Loss } from "./account.js";
import { rowOf } from "./deed-rows.js";

/** One item of a why response. A page holds as many items as fit. */
export type Item =
  | { readonly kind: "fact"; readonly fact: Fact }
  | { readonly kind: "loss"; readonly loss: Loss }
  | { readonly kind: "rtt"; readonly roundTrip: RoundTrip };

/**
 * Maximum number of other lost members to report. More would add nothing to the evidence of a
 * correlated failure.
 */
const maxLosses = 24;

/** Maximum number of RTT samples to report. */
const maxRoundTrips = 10;

/**
 * Failures of other members are reported if they are within this time of an event of the subject.
 */
const nearBy = 60_000;

/** Maximum length of a string that comes from configuration or program output. */
const maxText = 120;

/**
 * Selects the items that `self` reports about `node`, ordered by relevance and then newest first.
 */
export function itemsAbout(node: string, self: string, chronicle: Chronicle, since: WallTime) {
  const entries = chronicle.since(since);
  const roundTrips = chronicle.roundTrips(node).filter(({ at }) => at >= since);
  const about = new Set(entriesAbout(entries, node));
  const told = entries.filter((entry) => about.has(entry) || isOwn(entry.deed, self));
  const facts = condense(told.map((entry) => ({ ...entry, deed: fitToTell(entry.deed, node) })));
  const moments = facts.filter(({ deed }) => weightOf(deed) === 0).map(({ at }) => at);
  const ranked = facts.toSorted(
    (one, other) => weightOf(one.deed) - weightOf(other.deed) || other.seq - one.seq,
  );
  const items = ranked.map((fact): Item => ({ kind: "fact", fact }));
  const losses = lossesOf(entries, node, self, self === node ? () => true : nearTo(moments));
  return [
    ...items.slice(0, moments.length),
    ...roundTripsAround(roundTrips, moments).map((roundTrip): Item => ({ kind: "rtt", roundTrip })),
    ...losses.map((loss): Item => ({ kind: "loss", loss })),
    ...items.slice(moments.length),
  ];
}

/**
 * Returns true for events about the reporter itself, which matter because the reporter may be the
 * faulty node.
 */
function isOwn(deed: Deed, self: string): boolean {
  const kinds: readonly Deed["kind"][] = ["stalled", "health", "accused", "started", "leaving"];
  return "node" in deed && deed.node === self && kinds.includes(deed.kind);
}

function weightOf(deed: Deed): number {
  return rowOf(deed).weight?.(deed) ?? 0;
}

/** Truncates long fields and removes details that other members should not receive. */
function fitToTell(deed: Deed, node: string): Deed {
  if (!("nodes" in deed)) return deed;
  const nodes = deed.nodes.includes(node) ? [node] : [];
  if (deed.kind === "told") return { ...deed, nodes };
  const failure = deed.failure?.slice(0, maxText);
  if (deed.kind === "handler") return { ...deed, nodes, script: programName(deed.script), failure };
  return { ...deed, nodes, cause: deed.cause.slice(0, maxText), failure };
}

/**
 * Matches the `NAME=value` assignments, quoted or not, that precede the program in a shell command.
 */
const assignments = /^\s*(?:[A-Za-z_]\w*=(?:"(?:[^"\\]|\\.)*"|'[^']*'|\\.|[^\s"'\\])*\s+)*/su;

/**
 * Returns only the program name. Variables and arguments may contain secrets, and the response is
 * sent over the network.
 */
function programName(script: string): string {
  const [word = ""] = script.replace(assignments, "").split(/\s+/, 1);
  return word.slice(word.lastIndexOf("/") + 1).slice(0, maxText);
}

/** Returns the latest loss of each other member, newest first. */
function lossesOf(
  entries: readonly Entry[],
  node: string,
  self: string,
  isNear: (at: WallTime) => boolean,
): Loss[] {
  const losses = new Map<string, Loss>();
  for (const { at, deed } of entries) {
    const loss = lossIn(deed, at, self);
    if (loss === undefined || loss.node === node || !isNear(at)) continue;
    const before = losses.get(loss.node);
    // A total loss of contact is stronger evidence than a later partial one, so it takes
    // precedence.
    const how = before?.how === "lost" && at - before.at <= nearBy ? "lost" : loss.how;
    const unheard = loss.unheard || (before?.unheard === true && at - before.at <= nearBy);
    losses.set(loss.node, { ...loss, how, unheard });
  }
  return [...losses.values()]
    .sort((one, other) => other.at - one.at || compareStrings(one.node, other.node))
    .slice(0, maxLosses);
}

/**
 * Returns a predicate for whether a time is within {@link correlationWindow} of any of `keyTimes`.
 * It uses binary search because it is called for every history entry.
 */
function nearTo(moments: readonly WallTime[]): (at: WallTime) => boolean {
  const sorted = moments.toSorted((one, other) => one - other);
  return (at) => {
    // Find the first time that is not too early, then check that it is not too late.
    const moment =
      sorted[binarySearch(0, sorted.length, (index) => (sorted[index] ?? 0) >= at - nearBy)];
    return moment !== undefined && moment <= at + nearBy;
  };
}

function lossIn(deed: Deed, at: WallTime, self: string): Loss | undefined {
  switch (deed.kind) {
    case "probe":
      if (deed.outcome === "late") return undefined;
      return { node: deed.node, at, how: deed.outcome, unheard: deed.unheard };
    case "suspected":
      if (deed.by !== self || deed.exchanged === true) return undefined;
      return { node: deed.node, at, how: "lost", unheard: deed.unheard };
    case "gone":
      if (deed.state === "left") return undefined;
      return { node: deed.node, at, how: deed.by === self ? "lost" : "told", unheard: false };
    default:
      return undefined;
  }
}

/**
 * Returns the samples just before and after each key time, plus the most recent ones, oldest first.
 */
function roundTripsAround(
  roundTrips: readonly RoundTrip[],
  moments: readonly WallTime[],
): RoundTrip[] {
  const kept = new Set(roundTrips.slice(-2));
  for (const moment of moments.toReversed()) {
    if (kept.size >= maxRoundTrips) break;
    const last = roundTrips.findLast(({ at }) => at <= moment);
    const next = roundTrips.find(({ at }) => at > moment);
    if (last !== undefined) kept.add(last);
    if (next !== undefined) kept.add(next);
  }
  return [...kept].sort((one, other) => one.at - other.at).slice(-maxRoundTrips);
}

/**
 * Merges consecutive equivalent entries about the same member into one fact, preserving their
 * order.
 */
function condense(entries: readonly Entry[]): Fact[] {
  const facts: Fact[] = [];
  /** The latest fact for each repeat key. An event without a repeat key ends all runs. */
  const open = new Map<string | undefined, { times: number; until: WallTime }>();
  for (const entry of entries) {
    const { deed } = entry;
    const repeated = rowOf(deed).repeated?.(deed);
    const key = repeated && `${deed.kind} ${repeated}`;
    const before = open.get(key);
    if (before !== undefined) {
      before.times += 1;
      before.until = entry.at;
      continue;
    }
    const fact = { ...entry, times: 1, until: entry.at };
    facts.push(fact);
    if (key === undefined) open.clear();
    else open.set(key, fact);
  }
  return facts;
}
