import { formatAddress } from "../../base/cluster/address.ts";
import type { Member } from "../../base/cluster/member.ts";
import { sortEntriesByKey } from "../../base/text/compare-strings.ts";

/** The change to one member between two member lists. */
export interface MemberListChange {
  readonly member: Member;
  /** `gone` means that the member was reaped or no longer matches the filter. */
  readonly kind: "new" | "changed" | "gone";
  /** Human-readable description, such as `alive -> failed`. */
  readonly description: string;
}

/** Returns the differences between two member lists, sorted by name. */
export function diffMemberLists(
  before: readonly Member[],
  after: readonly Member[],
): MemberListChange[] {
  const previous = new Map(before.map((member) => [member.name, member]));
  const current = new Map(after.map((member) => [member.name, member]));
  return sortEntriesByKey(new Map([...previous, ...current])).flatMap(([name, member]) => {
    const previousMember = previous.get(name);
    if (previousMember === undefined) {
      const description = `new, ${member.status} at ${formatAddress(member.address)}`;
      return { member, kind: "new", description };
    }
    if (!current.has(name)) {
      return { member, kind: "gone", description: `removed from the list, was ${member.status}` };
    }
    const description = describeMemberChanges(previousMember, member).join(", ");
    return description === "" ? [] : { member, kind: "changed", description };
  });
}

function describeMemberChanges(before: Member, after: Member): string[] {
  const changes: string[] = [];
  const add = (from: string, to: string): void => {
    if (from !== to) changes.push(`${from} -> ${to}`);
  };
  add(before.status, after.status);
  add(formatAddress(before.address), formatAddress(after.address));
  const keys = new Map([...before.tags, ...after.tags]);
  for (const [key] of sortEntriesByKey(keys)) {
    const [oldValue, newValue] = [before.tags.get(key), after.tags.get(key)];
    if (oldValue === newValue) continue;
    if (newValue === undefined) changes.push(`tag ${key}=${oldValue} removed`);
    else if (oldValue === undefined) changes.push(`tag ${key}=${newValue} added`);
    else changes.push(`tag ${key}=${oldValue} -> ${newValue}`);
  }
  return changes;
}
