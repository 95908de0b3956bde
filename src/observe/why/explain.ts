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

/** What can have made a member go: the first that fits. What a member knows comes before what only fits. */
const departure = firstOf([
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
]);

const anyCause = firstOf([
  contested,
  readdressed,
  moved(departure),
  restarted(departure),
  joined,
  departure,
]);

/** What happened to a member in one go, and why. */
export interface Explained {
  readonly episode: Episode;
  readonly verdict: Verdict;
}

export interface Explanation {
  /** Newest first. */
  readonly episodes: readonly Explained[];
  /** Oldest first. */
  readonly rows: readonly TimelineRow[];
}

/** What `accounts` say together of `node`. */
export function explain(node: string, accounts: readonly Account[], words: Words): Explanation {
  const episodes = episodesOf(node, accounts)
    .map((episode) => ({ episode, verdict: causeOf(new Evidence(node, episode, accounts), words) }))
    .reverse();
  return { episodes, rows: timelineOf(accounts).filter((row) => concerns(row, node, episodes)) };
}

/** What members tell of themselves is of interest only while something happened to `node`. */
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

const around = 5_000;

function causeOf(evidence: Evidence, words: Words): Verdict {
  const name = words.name(evidence.node);
  const ruling: Ruling = anyCause(evidence, words, name) ?? {
    cause: "unknown",
    confidence: "possible",
    summary: `What was seen of ${name} fits no cause that is known here.`,
    because: [],
  };
  const { cause, confidence, members = [], ...said } = ruling;
  const because = said.because.filter((one) => one !== false);
  return { cause, confidence, members, ...said, because };
}

function firstOf(rules: readonly Rule[]): Rule {
  return (...given) => {
    for (const rule of rules) {
      const ruling = rule(...given);
      if (ruling !== undefined) return ruling;
    }
    return undefined;
  };
}
