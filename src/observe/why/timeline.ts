import { compareStrings } from "../../base/compare-texts.js";
import type { WallTime } from "../chronicle.js";
import type { Deed } from "../deed.js";
import { type Account, type Testimony, tellers, testimoniesOf } from "./account.js";
import { rowOf } from "./deed-rows.js";
import type { Words } from "./verdict.js";

/** One event in the timeline, reported by one or more members. */
export interface TimelineRow {
  /** Time of the first observation. */
  readonly at: WallTime;
  /** Time of the last observation or repetition. */
  readonly until: WallTime;
  /** The reporting members, in the order in which they observed the event. */
  readonly who: readonly string[];
  /** The event as recorded by the member that detected it, or else by the first reporter. */
  readonly deed: Deed;
  /** Number of repetitions, if a single member reports the event. */
  readonly times: number;
}

/** The reports of one event, oldest first. */
type Group = [Testimony, ...Testimony[]];

/** Gossip reaches every member within this time, so a later report starts a new row. */
const sameWithin = 40_000;

/**
 * Merges all reports into one chronological timeline, with one row for an event that several
 * members observed.
 */
export function timelineOf(accounts: readonly Account[]): TimelineRow[] {
  const told = accounts.flatMap(testimoniesOf);
  told.sort(
    (one, other) =>
      one.at - other.at || compareStrings(one.from, other.from) || one.seq - other.seq,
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
  // The member that detected the event has more detail than one that learned of it through gossip.
  const { deed } = group.findLast(({ deed, from }) => "by" in deed && deed.by === from) ?? first;
  const until = Math.max(...group.map((one) => one.until));
  return { at: first.at, until, who: tellers(group), deed, times: first.times };
}

/** Describes a timeline row, without its reporters and start time. */
export function sayRow({ deed, times, until }: TimelineRow, words: Words): string {
  const said = rowOf(deed).say(deed, words);
  return times === 1 ? said : `${said} (${words.times(times)}, until ${words.clock(until)})`;
}
