import type { Millis } from "../../base/units.js";
import type { WallTime } from "../chronicle.js";
import type { Deed } from "../deed.js";
import { type Account, type Fact, sum, type Testimony, testimoniesOf } from "./account.js";

/** What happened to a member in one go, from the first sign until all was well again, or until now. */
export interface Episode {
  readonly begin: WallTime;
  readonly end: WallTime;
  /** Told about the member, by others and by itself, oldest first. */
  readonly seen: readonly Testimony[];
  /** True if no member that answered treats it as suspect or gone at the end. */
  readonly over: boolean;
}

/** Signs that are further apart belong to different episodes, unless the member was gone in between. */
const quiet: Millis = 45_000;

/** A join is an episode of its own, unless something happens within this time. */
const arrival: Millis = 2_000;

/** A pause of ours that is an episode even if no other member noticed it. */
const longPause: Millis = 1_000;

/** So many late acks, and nothing else, make no episode. */
const unremarkable = 2;

const accusing: readonly Deed["kind"][] = ["suspected", "gone"];
/** An agent that starts again suspects no member. */
const acquitting: readonly Deed["kind"][] = ["cleared", "appeared", "moved", "started"];

/** What happened to `node`, oldest first. */
export function episodesOf(node: string, accounts: readonly Account[]): Episode[] {
  const signs = accounts
    .flatMap(testimoniesOf)
    .filter(({ deed }) => isSign(deed, node))
    .sort((one, other) => beginOf(one) - beginOf(other));
  const episodes: Episode[] = [];
  let seen: Testimony[] = [];
  let end = Number.NEGATIVE_INFINITY;
  /** The members that treat it as suspect or gone. */
  const against = new Set<string>();
  const close = (): void => {
    const [first] = seen;
    if (first !== undefined && isRemarkable(seen)) {
      episodes.push({ begin: beginOf(first), end, seen, over: against.size === 0 });
    }
    seen = [];
  };
  for (const sign of signs) {
    const gap = beginOf(sign) - end;
    if (against.size === 0 && gap > (seen.every(isArrival) ? arrival : quiet)) close();
    seen.push(sign);
    end = Math.max(end, sign.until);
    if (accusing.includes(sign.deed.kind)) against.add(sign.from);
    if (acquitting.includes(sign.deed.kind)) against.delete(sign.from);
  }
  close();
  return episodes;
}

/** When it began; a stall is told at its end. */
export function beginOf({ at, deed }: Fact): WallTime {
  return deed.kind === "stalled" ? at - deed.took : at;
}

function isSign(deed: Deed, node: string): boolean {
  if (!("node" in deed) || deed.node !== node || deed.kind === "health") return false;
  return deed.kind !== "stalled" || deed.took >= longPause;
}

export function isArrival({ deed }: Fact): boolean {
  return deed.kind === "started" || deed.kind === "appeared";
}

function isRemarkable(seen: readonly Fact[]): boolean {
  const isOnlyLate = seen.every(({ deed }) => deed.kind === "probe" && deed.outcome === "late");
  return !isOnlyLate || sum(seen) > unremarkable;
}
