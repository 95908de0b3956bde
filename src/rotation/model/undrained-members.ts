import { hasLeftUndrained } from "../../base/cluster/departure.ts";
import { weakMemoize } from "../../base/collections.ts";
import { compareByName } from "../../base/text/compare-strings.ts";
import type { LbMember, MembershipView } from "./membership-view.ts";
import { matchesSelector, type TagSelector } from "./selector.ts";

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
