import { groupBy } from "../base/collections.ts";
import type { MemberInfo } from "../observe/member-info.ts";
import {
  compareMemberNames,
  compareNaturally,
  countByDisplayStatus,
  type DisplayStatus,
  displayStatuses,
  getDisplayStatus,
  getMemberTag,
} from "./members.ts";

/** The members that share one value of the grouping tag. */
interface Lane {
  readonly value: string;
  readonly members: readonly MemberInfo[];
}

const maxLanes = 40;
const maxTags = 12;

/**
 * Returns the tags that are useful for grouping: those with at least two distinct values, but not
 * too many.
 */
export function findGroupingTags(members: readonly MemberInfo[]): readonly string[] {
  const values = new Map<string, Set<string>>();
  for (const { tags } of members) {
    for (const [key, value] of Object.entries(tags)) {
      const seen = values.get(key) ?? new Set();
      if (seen.size <= maxLanes) values.set(key, seen.add(value));
    }
  }
  const maxValues = Math.min(maxLanes, Math.max(4, members.length / 2));
  return [...values]
    .filter(([, { size }]) => size >= 2 && size <= maxValues)
    .map(([key]) => key)
    .sort(compareNaturally)
    .slice(0, maxTags);
}

/**
 * Groups members by the value of `tag`. The groups are sorted, with untagged members last. Returns
 * a single group if `tag` is undefined.
 */
export function groupMembersByTag(
  members: readonly MemberInfo[],
  tag: string | undefined,
): readonly Lane[] {
  const getLaneValue = (member: MemberInfo) =>
    (tag === undefined ? undefined : getMemberTag(member, tag)) ?? "";
  return [...groupBy(members.toSorted(compareMemberNames), getLaneValue)]
    .map(([value, laneMembers]) => ({ value, members: laneMembers }))
    .sort(
      (a, b) =>
        Number(a.value === "") - Number(b.value === "") || compareNaturally(a.value, b.value),
    );
}

/** Level of detail of a member cell: name, role and address; the name; the name in small type; or a dot. */
export type CellDetailLevel = "full" | "name" | "small" | "dot";

export interface CellLayout {
  readonly detail: CellDetailLevel;
  /** Cell width in pixels. */
  readonly width: number;
}

/**
 * Cell metrics in pixels, including gaps, for each detail level: `charWidth` is the width of a
 * character, `padding` the padding around the name and `minWidth` the minimum width. `maxHeight` is
 * the board height above which the next, less detailed level is used. It is larger for the compact
 * levels, because scrolling is preferable to hiding the names.
 */
const cellSizes = [
  { detail: "full", charWidth: 8.9, padding: 46, minWidth: 200, height: 72, maxHeight: 560 },
  { detail: "name", charWidth: 8.9, padding: 42, minWidth: 90, height: 34, maxHeight: 620 },
  { detail: "small", charWidth: 7.1, padding: 25, minWidth: 44, height: 23, maxHeight: 900 },
] as const;

/** Width in pixels of a character in the lines below the name. */
const captionCharWidth = 7.2;

/** Maximum displayed length of a member name. Longer names are truncated in the middle. */
export const maxDisplayedNameLength = 30;

/**
 * Returns the most detailed cell layout in which all members fit on the board. Larger clusters get
 * smaller cells.
 */
export function chooseCellLayout(lanes: readonly Lane[], availableWidth: number): CellLayout {
  const nameLengths = lanes.flatMap(({ members }) => members.map(({ name }) => name.length));
  const longest = Math.min(maxDisplayedNameLength, Math.max(...nameLengths, 1));
  const captionLengths = lanes.flatMap(({ members }) => members.map(getCaptionLength));
  const captionWidth = Math.max(...captionLengths, 1) * captionCharWidth;
  for (const { padding, detail, height, minWidth, charWidth, maxHeight } of cellSizes) {
    const textWidth = Math.max(longest * charWidth, detail === "full" ? captionWidth : 0);
    const width = Math.min(availableWidth, Math.max(minWidth, Math.ceil(textWidth + padding)));
    const columns = Math.max(1, Math.floor(availableWidth / width));
    const rows = lanes.reduce((sum, { members }) => sum + Math.ceil(members.length / columns), 0);
    if (rows * height + lanes.length * 12 <= maxHeight) return { detail, width };
  }
  return { detail: "dot", width: 16 };
}

/** Returns the length of the longest line below a member's name: its address, or its role and status. */
function getCaptionLength(member: MemberInfo): number {
  const roleLength = Math.min(maxDisplayedNameLength, getMemberTag(member, "role")?.length ?? 0);
  return Math.max(member.address.length, roleLength + " · maintenance".length);
}

/**
 * Statuses whose members are still shown by name when the board draws other members as dots, most
 * urgent first.
 */
export const highlightedStatuses: readonly DisplayStatus[] = [
  "failed",
  "suspected",
  "draining",
  "out",
  "maintenance",
];

/**
 * Moves the members whose status is in `highlightedStatuses` to the front, so that their names do
 * not interrupt the rows of dots that represent the other members.
 */
export function sortHighlightedFirst(members: readonly MemberInfo[]): readonly MemberInfo[] {
  const getRank = (member: MemberInfo) => {
    const index = highlightedStatuses.indexOf(getDisplayStatus(member));
    return index < 0 ? highlightedStatuses.length : index;
  };
  return members.toSorted((a, b) => getRank(a) - getRank(b));
}

/**
 * Counts the members of a group for every status other than alive, most urgent first. A status that no
 * member has is omitted, unless it is in `required`.
 */
export function countNonAliveStatuses(
  members: readonly MemberInfo[],
  required: readonly DisplayStatus[] = [],
): readonly { status: DisplayStatus; count: number }[] {
  const counts = countByDisplayStatus(members);
  return displayStatuses
    .filter((status) => status !== "alive" && (counts[status] > 0 || required.includes(status)))
    .map((status) => ({ status, count: counts[status] }));
}
