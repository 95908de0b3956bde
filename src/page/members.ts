import type { MemberInfo } from "../observe/member-info.js";

/** The displayed statuses, in display order. */
export const standings = ["alive", "suspected", "failed", "leaving", "left"] as const;

/** A member's displayed status, which treats "suspected" as a status of its own. */
export type ShownStatus = (typeof standings)[number];

export function standingOf({ status, suspectedBy }: MemberInfo): ShownStatus {
  if (status === "failed" || status === "left") return status;
  if (suspectedBy.length > 0) return "suspected";
  return status === "leaving" ? "leaving" : "alive";
}

/** Returns a tag's value, ignoring inherited properties such as `constructor`. */
export function tagOf({ tags }: MemberInfo, key: string): string | undefined {
  return Object.hasOwn(tags, key) ? tags[key] : undefined;
}

export function countStandings(members: Iterable<MemberInfo>): Record<ShownStatus, number> {
  const counts = { alive: 0, suspected: 0, leaving: 0, left: 0, failed: 0 };
  for (const member of members) counts[standingOf(member)] += 1;
  return counts;
}

/**
 * A member filter. Every word in `text` must match, and the status must be in `statuses` unless
 * that is empty.
 */
export interface Search {
  readonly text: string;
  readonly standings: readonly ShownStatus[];
}

export const everyone: Search = { text: "", standings: [] };

export function isNarrow({ text, standings }: Search): boolean {
  return standings.length > 0 || text.trim() !== "";
}

/**
 * Returns a predicate for a search. A term like `role=web` matches a tag; any other term matches a
 * substring of the name, the address or a tag.
 */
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

/** A sortable column of the member list. */
export type SortColumn = keyof typeof sortKeys;

export interface Sorting {
  readonly column: SortColumn;
  readonly descending: boolean;
}

/** Natural sort order, which puts `web-2` before `web-10`. */
export const compareNaturally = new Intl.Collator("en", { numeric: true }).compare;

export function compareNames(one: MemberInfo, other: MemberInfo): number {
  return compareNaturally(one.name, other.name);
}

/** Statuses that need the operator's attention sort first. */
const byUrgency: readonly ShownStatus[] = ["failed", "suspected", "leaving", "left", "alive"];

/** The sort key of each column, or undefined if the value is unknown. */
const sortKeys = {
  name: ({ name }) => name,
  standing: (member) => byUrgency.indexOf(standingOf(member)),
  role: ({ tags }) => tags.role || undefined,
  address: ({ address }) => address,
  rtt: rttOf,
  heard: ({ lastAckedAt }) => (lastAckedAt === null ? undefined : -Date.parse(lastAckedAt)),
} satisfies Record<string, (member: MemberInfo) => string | number | undefined>;

/** Sorts members by a column. Unknown values come last in both directions. */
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

/** Returns the measured RTT, falling back to the estimate from network coordinates. */
export function rttOf({ lastRttMillis, rttMillis }: MemberInfo): number | undefined {
  return lastRttMillis ?? rttMillis ?? undefined;
}
