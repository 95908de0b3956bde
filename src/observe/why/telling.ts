import { firstIndex } from "../../base/collections.js";
import { compareTexts } from "../../base/compare-texts.js";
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

/** One thing to tell, of which as many go into an answer as there is room for. */
export type Item =
  | { readonly kind: "fact"; readonly fact: Fact }
  | { readonly kind: "loss"; readonly loss: Loss }
  | { readonly kind: "rtt"; readonly roundTrip: RoundTrip };

/** A member names at most so many others that it lost; more would only say again that it was not one alone. */
const maxLosses = 24;

/** A member tells at most so many round trips. */
const maxRoundTrips = 10;

/** What happened to others counts if it was so near to what happened to the one in question. */
const nearBy = 60_000;

/** Characters of a text that an operator configured or a program wrote. */
const maxText = 120;

/** What `self` has to tell of `node`: what tells most first, of these the newest. */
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

/** What the teller says of itself, as it may be the one at fault. */
function isOwn(deed: Deed, self: string): boolean {
  const kinds: readonly Deed["kind"][] = ["stalled", "health", "accused", "started", "leaving"];
  return "node" in deed && deed.node === self && kinds.includes(deed.kind);
}

function weightOf(deed: Deed): number {
  return rowOf(deed).weight?.(deed) ?? 0;
}

/** Without what is too long for an answer, or does not concern other members. */
function fitToTell(deed: Deed, node: string): Deed {
  if (!("nodes" in deed)) return deed;
  const nodes = deed.nodes.includes(node) ? [node] : [];
  if (deed.kind === "told") return { ...deed, nodes };
  const failure = deed.failure?.slice(0, maxText);
  if (deed.kind === "handler") return { ...deed, nodes, script: programName(deed.script), failure };
  return { ...deed, nodes, cause: deed.cause.slice(0, maxText), failure };
}

/** What a shell takes as variables of one command: `NAME=value`, with quotes or without, before the program. */
const assignments = /^\s*(?:[A-Za-z_]\w*=(?:"(?:[^"\\]|\\.)*"|'[^']*'|\\.|[^\s"'\\])*\s+)*/su;

/** The program alone: variables and arguments may be secrets, and an answer goes over the network. */
function programName(script: string): string {
  const [word = ""] = script.replace(assignments, "").split(/\s+/, 1);
  return word.slice(word.lastIndexOf("/") + 1).slice(0, maxText);
}

/** The newest of each, newest first. */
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
    // That nothing came through at all says more than what came later.
    const how = before?.how === "lost" && at - before.at <= nearBy ? "lost" : loss.how;
    const unheard = loss.unheard || (before?.unheard === true && at - before.at <= nearBy);
    losses.set(loss.node, { ...loss, how, unheard });
  }
  return [...losses.values()]
    .sort((one, other) => other.at - one.at || compareTexts(one.node, other.node))
    .slice(0, maxLosses);
}

/** Whether a time is {@link nearBy} to one of `moments`; asked once for each entry of a chronicle. */
function nearTo(moments: readonly WallTime[]): (at: WallTime) => boolean {
  const sorted = moments.toSorted((one, other) => one - other);
  return (at) => {
    // The first that is not too early: it is near unless it is too late.
    const moment =
      sorted[firstIndex(0, sorted.length, (index) => (sorted[index] ?? 0) >= at - nearBy)];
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

/** The last before each moment, the first after it, and the newest; oldest first. */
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

/** Records in a row that say the same of the same member become one; oldest first, as they came. */
function condense(entries: readonly Entry[]): Fact[] {
  const facts: Fact[] = [];
  /** The last fact of each kind of repetition; a fact of another kind ends them all. */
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
