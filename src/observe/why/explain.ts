import type { Account } from "./account.js";
import {
  contested,
  joined,
  left,
  moved,
  readdressed,
  restarted,
} from "./causes/coming-and-going.js";
import { cutOff, heardHere, hostGone, partition, unheardThere } from "./causes/network.js";
import { accuserAtFault, lossyPaths, pairPath, refuted, udpBlocked } from "./causes/paths.js";
import { processGone, slow, stoodStill, stranger } from "./causes/process.js";
import { type Episode, episodesOf } from "./episode.js";
import { Evidence } from "./evidence.js";
import { type TimelineRow, timelineOf } from "./timeline.js";
import type { Rule, Ruling, Verdict, Words } from "./verdict.js";

/**
 * Rules that explain why a member went away; the first match wins. Rules based on direct evidence
 * come before those based on inference.
 */
const departures: readonly Rule[] = [
  left,
  processGone,
  stoodStill,
  stranger,
  accuserAtFault,
  pairPath,
  partition,
  unheardThere,
  heardHere,
  cutOff,
  udpBlocked,
  lossyPaths,
  refuted,
  hostGone,
  slow,
];

/**
 * The timeline includes members' stalls and health changes from this long before an incident until
 * this long after it.
 */
const around = 5_000;

/** An incident with its diagnosis. */
export interface Explained {
  readonly episode: Episode;
  readonly verdict: Verdict;
}

export interface Explanation {
  /** The incidents, newest first. */
  readonly episodes: readonly Explained[];
  /** The timeline, oldest first. */
  readonly rows: readonly TimelineRow[];
}

/** Combines the members' reports into diagnosed incidents and a timeline for `node`. */
export function tellWhy(node: string, accounts: readonly Account[], words: Words): Explanation {
  const episodes = episodesOf(node, accounts)
    .map((episode) => ({ episode, verdict: causeOf(new Evidence(node, episode, accounts), words) }))
    .reverse();
  return { episodes, rows: timelineOf(accounts).filter((row) => concerns(row, node, episodes)) };
}

function concerns(
  { at, deed, until }: TimelineRow,
  node: string,
  episodes: readonly Explained[],
): boolean {
  const passing = deed.kind === "stalled" || deed.kind === "health";
  if (!passing && (!("node" in deed) || deed.node === node)) return true;
  return episodes.some(
    ({ episode }) => until >= episode.begin - around && at <= episode.end + around,
  );
}

function causeOf(evidence: Evidence, words: Words): Verdict {
  const name = words.name(evidence.node);
  const before = departureOf(evidence, words, name);
  const found =
    contested(evidence, words, name) ??
    readdressed(evidence, words, name) ??
    moved(evidence, words, name, before) ??
    restarted(evidence, words, name, before) ??
    joined(evidence, words, name) ??
    before;
  const summary = `What was seen of ${name} fits no cause that is known here.`;
  const unknown: Ruling = { cause: "unknown", confidence: "possible", summary, because: [] };
  const { cause, confidence, members = [], ...said } = found ?? unknown;
  const because = said.because.filter((one) => one !== false);
  return { cause, confidence, members, ...said, because };
}

function departureOf(evidence: Evidence, words: Words, name: string): Ruling | undefined {
  for (const rule of departures) {
    const ruling = rule(evidence, words, name);
    if (ruling !== undefined) return ruling;
  }
  return undefined;
}
