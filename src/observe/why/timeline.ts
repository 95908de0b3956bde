import { compareTexts } from "../../base/compare-texts.js";
import type { WallTime } from "../chronicle.js";
import type { Deed } from "../deed.js";
import { type Account, testimoniesOf } from "./account.js";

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

/** Gossip is through with all members by then; what comes later came otherwise and is another row. */
const sameWithin = 40_000;

/** What all members tell, in one order; what several saw of one thing is one row. */
export function timelineOf(accounts: readonly Account[]): TimelineRow[] {
  const told = accounts.flatMap(testimoniesOf);
  told.sort(
    (one, other) => one.at - other.at || compareTexts(one.from, other.from) || one.seq - other.seq,
  );
  const rows: TimelineRow[] = [];
  const latest = new Map<
    string | undefined,
    { -readonly [Key in keyof TimelineRow]: TimelineRow[Key] }
  >();
  for (const { at, deed, from, times, until } of told) {
    const key = sharedKey(deed);
    const row = latest.get(key);
    if (row === undefined || at - row.at > sameWithin) {
      const begun = { at, until, who: [from], deed, times };
      rows.push(begun);
      if (key !== undefined) latest.set(key, begun);
      continue;
    }
    row.until = Math.max(row.until, until);
    if (!row.who.includes(from)) row.who = [...row.who, from];
    // The member that found it out knows more than one that was told.
    if ("by" in deed && deed.by === from) row.deed = deed;
  }
  return rows;
}

/** The same for all that saw the same thing; undefined: only its teller did. */
function sharedKey(deed: Deed): string | undefined {
  switch (deed.kind) {
    case "suspected":
      // A member that keeps its suspicion to itself tells no other.
      return deed.unheard ? undefined : `suspected ${deed.incarnation} ${deed.by}`;
    case "confirmed":
      return `confirmed ${deed.by}`;
    case "gone":
      return `gone ${deed.state} ${deed.incarnation} ${deed.by}`;
    case "cleared":
      return `cleared ${deed.why} ${deed.incarnation}`;
    case "appeared":
      return `appeared ${deed.incarnation} ${deed.address}`;
    case "moved":
      return `moved ${deed.incarnation} ${deed.to}`;
    case "strayed":
      return `strayed ${deed.held} ${deed.seen}`;
    case "contested":
      return `contested ${deed.held} ${deed.claimed}`;
    case "told":
      return `told ${deed.event}`;
    default:
      return undefined;
  }
}
