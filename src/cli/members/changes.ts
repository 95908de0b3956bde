import { formatAddress } from "../../base/address.js";
import { sortedByKey } from "../../base/compare-texts.js";
import type { Member } from "../../base/member.js";

/** The change to one member between two member lists. */
export interface ListedChange {
  readonly member: Member;
  /** `gone` means that the member was reaped or no longer matches the filter. */
  readonly what: "new" | "changed" | "gone";
  /** Human-readable description, such as `alive -> failed`. */
  readonly words: string;
}

/** Returns the differences between two member lists, sorted by name. */
export function memberChanges(before: readonly Member[], after: readonly Member[]): ListedChange[] {
  const old = new Map(before.map((one) => [one.name, one]));
  const present = new Map(after.map((one) => [one.name, one]));
  return sortedByKey(new Map([...old, ...present])).flatMap(([name, member]) => {
    const known = old.get(name);
    if (known === undefined) {
      const words = `new, ${member.status} at ${formatAddress(member.address)}`;
      return { member, what: "new", words };
    }
    if (!present.has(name)) {
      return { member, what: "gone", words: `gone from the list, was ${member.status}` };
    }
    const words = changeWords(known, member).join(", ");
    return words === "" ? [] : { member, what: "changed", words };
  });
}

function changeWords(before: Member, after: Member): string[] {
  const parts: string[] = [];
  const add = (one: string, other: string): void => {
    if (one !== other) parts.push(`${one} -> ${other}`);
  };
  add(before.status, after.status);
  add(formatAddress(before.address), formatAddress(after.address));
  const keys = new Map([...before.tags, ...after.tags]);
  for (const [key] of sortedByKey(keys)) {
    const [one, other] = [before.tags.get(key), after.tags.get(key)];
    if (one === other) continue;
    if (other === undefined) parts.push(`tag ${key}=${one} removed`);
    else if (one === undefined) parts.push(`tag ${key}=${other} added`);
    else parts.push(`tag ${key}=${one} -> ${other}`);
  }
  return parts;
}
