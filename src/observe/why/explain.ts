import type { Account } from "./account.js";
import { accuserAtFault, refuted } from "./causes/accuser.js";
import {
  contested,
  joined,
  left,
  movedOr,
  readdressed,
  restartedOr,
} from "./causes/coming-and-going.js";
import { cutOff, heardHere, hostGone, partition, unheardThere } from "./causes/network.js";
import { lossyPaths, pairPath, udpBlocked } from "./causes/paths.js";
import { processGone, slow, stoodStill, stranger } from "./causes/process.js";
import { type Episode, episodesOf } from "./episode.js";
import { Evidence } from "./evidence.js";
import { type Row, timelineOf } from "./timeline.js";
import type { Rule, Verdict, Words } from "./verdict.js";

/** What can have made a member go: the first that fits. What a member knows comes before what only fits. */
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

/** What happened to a member in one go, and why. */
export interface Explained {
  readonly episode: Episode;
  readonly verdict: Verdict;
}

export interface Explanation {
  /** Newest first. */
  readonly episodes: readonly Explained[];
  /** Oldest first. */
  readonly rows: readonly Row[];
}

/** What `accounts` say together of `node`. */
export function explain(node: string, accounts: readonly Account[], words: Words): Explanation {
  const episodes = episodesOf(node, accounts)
    .map((episode) => ({ episode, verdict: causeOf(node, episode, accounts, words) }))
    .reverse();
  return { episodes, rows: timelineOf(accounts).filter((row) => concerns(row, node, episodes)) };
}

/** What members tell of themselves is of interest only while something happened to `node`. */
function concerns({ at, deed, until }: Row, node: string, episodes: readonly Explained[]): boolean {
  const passing = deed.kind === "stalled" || deed.kind === "health";
  if (!passing && (!("node" in deed) || deed.node === node)) return true;
  return episodes.some(
    ({ episode }) => until >= episode.begin - around && at <= episode.end + around,
  );
}

const around = 5_000;

/** The likely cause of `episode`, as far as `accounts` tell. */
function causeOf(
  node: string,
  episode: Episode,
  accounts: readonly Account[],
  words: Words,
): Verdict {
  const evidence = new Evidence(node, episode, accounts);
  const departure = (): Verdict | undefined => firstOf(departures, evidence, words);
  const rules = [
    contested,
    readdressed,
    movedOr(departure),
    restartedOr(departure),
    joined,
    ...departures,
  ];
  return firstOf(rules, evidence, words) ?? unexplained(node, words);
}

function firstOf(rules: readonly Rule[], evidence: Evidence, words: Words): Verdict | undefined {
  for (const rule of rules) {
    const verdict = rule(evidence, words);
    if (verdict !== undefined) return verdict;
  }
  return undefined;
}

function unexplained(node: string, words: Words): Verdict {
  return {
    cause: "unknown",
    confidence: "possible",
    members: [],
    summary: `What was seen of ${words.name(node)} fits no cause that is known here.`,
    because: [],
  };
}
