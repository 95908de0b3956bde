import { hasLeftUndrained } from "../../base/cluster/departure.js";
import { weakMemoize } from "../../base/collections.js";
import { compareByName } from "../../base/text/compare-strings.js";
import type { LbMember, MembershipView } from "./membership-view.js";
import { matchesSelector, type TagSelector } from "./selector.js";

const listAll = weakMemoize(({ members, self }: MembershipView) =>
  members.filter((member) => hasLeftUndrained(member) && member.name !== self).sort(compareByName),
);

/** Returns the members of a pool that have left without draining, sorted by name. */
export function listUndrainedMembers(
  pool: { readonly select: TagSelector } | undefined,
  view: MembershipView | undefined,
): readonly LbMember[] {
  if (pool === undefined || view === undefined) return [];
  return listAll(view).filter(({ tags }) => matchesSelector(pool.select, tags));
}
