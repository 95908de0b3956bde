import type { Millis } from "../../base/units.js";
import type { Entry, RoundTrip, WallTime } from "../chronicle.js";
import type { Deed, DeedOf } from "../deed.js";

/** The query by which all members are asked what they saw of one; Serf's leave it to their handlers. */
export const whyQuery = "gossipd-why";

/** Longer than any agent remembers, and short enough to give a valid date. */
const longestAge: Millis = 10 * 366 * 24 * 3_600_000;

export function isAge(value: unknown): value is Millis {
  return typeof value === "number" && value >= 0 && value <= longestAge;
}

/** A member tells at most so many pages; it leaves its oldest and least telling records out. */
export const maxPages = 8;

/** A record, or several in a row that say the same. */
export interface Fact extends Entry {
  /** How many records it stands for. */
  readonly times: number;
  /** When the last of them was; `at` if there is one. */
  readonly until: WallTime;
}

/** What the teller itself found of yet another member at about the same time: is it the only one? */
export interface Loss {
  readonly node: string;
  readonly at: WallTime;
  /**
   * As of a probe; `lost` as well if it was suspected or declared dead on the teller's own word, `told` if
   * that was on the word of others.
   */
  readonly how: "lost" | "tcp" | "helped" | "told";
  /** True if the teller heard no member at all then. */
  readonly unheard: boolean;
}

/** What one member tells of another. All times are of one clock: that of the agent that asked. */
export interface Account {
  /** The member that tells. */
  readonly from: string;
  /** What it knows begins here. */
  readonly reach: WallTime;
  /** Oldest first. */
  readonly facts: readonly Fact[];
  /** Of pings that the other answered in time: those around what happened, and the newest. Oldest first. */
  readonly roundTrips: readonly RoundTrip[];
  readonly losses: readonly Loss[];
  /** False if it had more to tell than was asked for. */
  readonly whole: boolean;
}

/** A fact with the member that tells it. */
export interface Testimony<Kind extends Deed["kind"] = Deed["kind"]> extends Fact {
  readonly from: string;
  readonly deed: DeedOf<Kind>;
}

export function testimoniesOf({ facts, from }: Account): Testimony[] {
  return facts.map((fact) => ({ ...fact, from }));
}

/** The members that tell these, each once. */
export function tellers(told: readonly { readonly from: string }[]): string[] {
  return [...new Set(told.map(({ from }) => from))];
}

/** How often these happened in all. */
export function sum(facts: readonly Fact[]): number {
  return facts.reduce((count, { times }) => count + times, 0);
}
