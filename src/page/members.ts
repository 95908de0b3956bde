import type { MemberInfo } from "../observe/member-info.js";

/** In the order in which the page counts them. */
export const standings = ["alive", "suspected", "failed", "leaving", "left"] as const;

/** What the page shows of a member: its status, and whether it is suspected. */
export type ShownStatus = (typeof standings)[number];

export function standingOf({ status, suspectedBy }: MemberInfo): ShownStatus {
  if (status === "failed" || status === "left") return status;
  if (suspectedBy.length > 0) return "suspected";
  return status === "leaving" ? "leaving" : "alive";
}

/** A tag may have the name of something that every object inherits. */
export function tagOf({ tags }: MemberInfo, key: string): string | undefined {
  return Object.hasOwn(tags, key) ? tags[key] : undefined;
}

export function countStandings(members: Iterable<MemberInfo>): Record<ShownStatus, number> {
  const counts = { alive: 0, suspected: 0, leaving: 0, left: 0, failed: 0 };
  for (const member of members) counts[standingOf(member)] += 1;
  return counts;
}

/** What the members are narrowed to: all words must fit, and the standing be one of those; none: any. */
export interface Search {
  readonly text: string;
  readonly standings: readonly ShownStatus[];
}

export const everyone: Search = { text: "", standings: [] };

export function isNarrow({ text, standings }: Search): boolean {
  return standings.length > 0 || text.trim() !== "";
}

/** A test for one search; `role=web` asks for a tag, all other words occur in name, address or a tag. */
export function searchTest({ text, standings }: Search): (member: MemberInfo) => boolean {
  const words = text.toLowerCase().split(/\s+/).filter(Boolean);
  return (member) => {
    if (standings.length > 0 && !standings.includes(standingOf(member))) return false;
    return words.every((word) => hasWord(member, word));
  };
}

function hasWord({ name, address, tags }: MemberInfo, word: string): boolean {
  const equals = word.indexOf("=");
  if (equals > 0) {
    const [key, value] = [word.slice(0, equals), word.slice(equals + 1)];
    return Object.entries(tags).some(
      ([name, tag]) => name.toLowerCase() === key && tag.toLowerCase().startsWith(value),
    );
  }
  if (name.toLowerCase().includes(word) || address.includes(word)) return true;
  return Object.entries(tags).some(([key, tag]) => `${key}=${tag}`.toLowerCase().includes(word));
}

/** A column of the list by which it can be sorted. */
export type SortColumn = keyof typeof sortKeys;

export interface Sorting {
  readonly column: SortColumn;
  readonly descending: boolean;
}

/** `web-2` before `web-10`. */
export const compareNaturally = new Intl.Collator("en", { numeric: true }).compare;

export function compareNames(one: MemberInfo, other: MemberInfo): number {
  return compareNaturally(one.name, other.name);
}

/** First those that the operator must look at. */
const byUrgency: readonly ShownStatus[] = ["failed", "suspected", "leaving", "left", "alive"];

/** What each column sorts by; undefined if that is not known. */
const sortKeys = {
  name: ({ name }) => name,
  standing: (member) => byUrgency.indexOf(standingOf(member)),
  role: ({ tags }) => tags.role || undefined,
  address: ({ address }) => address,
  rtt: rttOf,
  heard: ({ lastAckedAt }) => (lastAckedAt === null ? undefined : -Date.parse(lastAckedAt)),
} satisfies Record<string, (member: MemberInfo) => string | number | undefined>;

/** What is not known comes last, in both directions. */
export function sorted(members: readonly MemberInfo[], sorting: Sorting): readonly MemberInfo[] {
  const keyOf = sortKeys[sorting.column];
  const sign = sorting.descending ? -1 : 1;
  const compare = (one?: string | number, other?: string | number): number => {
    if (typeof one === "number" && typeof other === "number") return sign * (one - other);
    if (typeof one === "string" && typeof other === "string")
      return sign * compareNaturally(one, other);
    return Number(one === undefined) - Number(other === undefined);
  };
  return members.toSorted(
    (one, other) => compare(keyOf(one), keyOf(other)) || compareNames(one, other),
  );
}

/** Measured if it can be had, else estimated. */
export function rttOf({ lastRttMillis, rttMillis }: MemberInfo): number | undefined {
  return lastRttMillis ?? rttMillis ?? undefined;
}
