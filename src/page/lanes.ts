import { groupBy } from "../base/collections.js";
import type { MemberInfo } from "../observe/member-info.js";
import { compareNames, compareNaturally, tagOf } from "./members.js";

/** Members with one value of the tag by which they are arranged. */
interface Lane {
  readonly value: string;
  readonly members: readonly MemberInfo[];
}

const mostLanes = 40;
const mostTags = 12;

/** The tags by which members can be arranged: each has at least two values, and not too many. */
export function arrangingTags(members: readonly MemberInfo[]): readonly string[] {
  const values = new Map<string, Set<string>>();
  for (const { tags } of members) {
    for (const [key, value] of Object.entries(tags)) {
      const seen = values.get(key) ?? new Set();
      if (seen.size <= mostLanes) values.set(key, seen.add(value));
    }
  }
  const most = Math.min(mostLanes, Math.max(4, members.length / 2));
  return [...values]
    .filter(([, { size }]) => size >= 2 && size <= most)
    .map(([key]) => key)
    .sort(compareNaturally)
    .slice(0, mostTags);
}

/** One lane for each value of the tag, sorted; those without it come last. Without a tag there is one lane. */
export function lanesOf(members: readonly MemberInfo[], tag: string | undefined): readonly Lane[] {
  const laneOf = (member: MemberInfo) => (tag === undefined ? undefined : tagOf(member, tag)) ?? "";
  return [...groupBy(members.toSorted(compareNames), laneOf)]
    .map(([value, those]) => ({ value, members: those }))
    .sort(
      (one, other) =>
        Number(one.value === "") - Number(other.value === "") ||
        compareNaturally(one.value, other.value),
    );
}

/** How much of each member is shown: two lines, its name, its name in small, or a dot. */
export type Detail = "full" | "name" | "small" | "dot";

export interface Cells {
  readonly detail: Detail;
  /** Of each cell, in pixels. */
  readonly width: number;
}

/**
 * In pixels, with the gap to the next cell: of a letter, of what is beside the name, and of the cell; `most`: as
 * high as all may grow before less is shown. Names are worth a look further down, what is beside them is not.
 */
const sizes = [
  { detail: "full", letter: 8.9, beside: 46, least: 150, height: 54, most: 400 },
  { detail: "name", letter: 8.9, beside: 42, least: 90, height: 34, most: 620 },
  { detail: "small", letter: 7.1, beside: 18, least: 44, height: 23, most: 900 },
] as const;

/** Longer names are shortened in their middle. */
export const mostLetters = 30;

/** As much of each member as there is room for, so that a thousand are seen at once as well as three. */
export function cellsFor(lanes: readonly Lane[], roomWidth: number): Cells {
  const letters = lanes.flatMap(({ members }) => members.map(({ name }) => name.length));
  const longest = Math.min(mostLetters, Math.max(...letters, 1));
  for (const { beside, detail, height, least, letter, most } of sizes) {
    const width = Math.min(roomWidth, Math.max(least, Math.ceil(longest * letter + beside)));
    const columns = Math.max(1, Math.floor(roomWidth / width));
    const rows = lanes.reduce((sum, { members }) => sum + Math.ceil(members.length / columns), 0);
    if (rows * height + lanes.length * 12 <= most) return { detail, width };
  }
  return { detail: "dot", width: 16 };
}
