import type { Millis } from "../../base/units.js";
import type { WallTime } from "../chronicle.js";
import type { Deed } from "../deed.js";
import { type Account, type Fact, sum, type Testimony, testimoniesOf } from "./account.js";

/** A period of trouble for one member, from the first symptom until it recovered, or until now. */
export interface Episode {
  readonly begin: WallTime;
  readonly end: WallTime;
  /** Facts about the member, reported by itself and by others, oldest first. */
  readonly seen: readonly Testimony[];
  /**
   * Whether, by the end of the incident, no responding member considers it suspect, failed or left.
   */
  readonly over: boolean;
}

/**
 * Symptoms further apart than this belong to separate incidents, unless the member was down in
 * between.
 */
const quiet: Millis = 45_000;

/** A join is a separate incident unless another symptom follows within this time. */
const arrival: Millis = 2_000;

/**
 * Minimum duration at which a local stall counts as an incident even if no other member noticed it.
 */
const longPause: Millis = 1_000;

/** Up to this many late acks, with no other symptom, do not count as an incident. */
const unremarkable = 2;

const accusing: readonly Deed["kind"][] = ["suspected", "gone"];
/** `started` is included because a restarted agent has no suspicions. */
const acquitting: readonly Deed["kind"][] = ["cleared", "appeared", "moved", "started"];

/** Groups the reported facts about `node` into incidents, oldest first. */
export function episodesOf(node: string, accounts: readonly Account[]): Episode[] {
  const signs = accounts
    .flatMap(testimoniesOf)
    .filter(({ deed }) => isSign(deed, node))
    .sort((one, other) => beginOf(one) - beginOf(other));
  const episodes: Episode[] = [];
  let seen: Testimony[] = [];
  let end = Number.NEGATIVE_INFINITY;
  /** The members that currently consider `node` suspect, failed or left. */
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

/**
 * Returns the time at which a fact began. A stall is recorded when it ends, so its duration is
 * subtracted.
 */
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
