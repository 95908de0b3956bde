import { compareTexts } from "../../base/compare-texts.js";
import type { WallTime } from "../chronicle.js";
import type { Deed } from "../deed.js";
import { type Account, type Testimony, tellers, testimoniesOf } from "./account.js";
import { rowOf } from "./deed-rows.js";
import type { Words } from "./verdict.js";

/** One thing that happened, told by one member or by several. */
export interface TimelineRow {
  /** When the first of them saw it. */
  readonly at: WallTime;
  /** When the last of them did, or when it was for the last time. */
  readonly until: WallTime;
  /** The members that tell it, in the order in which they saw it. */
  readonly who: readonly string[];
  /** As the member that found it out saw it, or else the first. */
  readonly deed: Deed;
  /** How often it was, if one member tells it. */
  readonly times: number;
}

/** What members tell of one thing, oldest first. */
type Group = [Testimony, ...Testimony[]];

/** Gossip has reached all members by then; what a member learns later is another row. */
const sameWithin = 40_000;

/** What all members tell, in one order; what several saw of one thing is one row. */
export function timelineOf(accounts: readonly Account[]): TimelineRow[] {
  const told = accounts.flatMap(testimoniesOf);
  told.sort(
    (one, other) => one.at - other.at || compareTexts(one.from, other.from) || one.seq - other.seq,
  );
  const groups: Group[] = [];
  const latest = new Map<string, Group>();
  for (const one of told) {
    const shared = rowOf(one.deed).shared?.(one.deed);
    const key = `${one.deed.kind} ${shared}`;
    const group = shared === undefined ? undefined : latest.get(key);
    if (group === undefined || one.at - group[0].at > sameWithin) {
      const begun: Group = [one];
      groups.push(begun);
      latest.set(key, begun);
    } else group.push(one);
  }
  return groups.map(merged);
}

function merged(group: Group): TimelineRow {
  const [first] = group;
  // The member that found it out knows more than one that was told.
  const { deed } = group.findLast(({ deed, from }) => "by" in deed && deed.by === from) ?? first;
  const until = Math.max(...group.map((one) => one.until));
  return { at: first.at, until, who: tellers(group), deed, times: first.times };
}

/** What happened, without its tellers and its time. */
export function sayRow({ deed, times, until }: TimelineRow, words: Words): string {
  const said = rowOf(deed).say(deed, words);
  return times === 1 ? said : `${said} (${words.times(times)}, until ${words.clock(until)})`;
}
