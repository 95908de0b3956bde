import { tryParseJson } from "../base/json/json-object.ts";
import type { MemberInfo } from "../observe/member-info.ts";
import { type DisplayStatus, getDisplayStatus } from "./members.ts";

/**
 * The criteria of a member search. Every term in `text` must match, and the member's status must be
 * in `statuses` unless that list is empty.
 */
export interface MemberSearch {
  readonly text: string;
  readonly statuses: readonly DisplayStatus[];
}

type MemberPredicate = (member: MemberInfo) => boolean;

export const emptyMemberSearch: MemberSearch = { text: "", statuses: [] };

/** Whitespace separates terms, except within double quotes. The last quote may not be typed yet. */
const termPattern = /(?:"(?:[^"\\]|\\.)*"?|[^\s"])+/g;
const tagTermPattern = /^("(?:[^"\\]|\\.)*"|[^="]+)=(.*)$/s;

export function isSearchActive({ text, statuses }: MemberSearch): boolean {
  return statuses.length > 0 || text.trim() !== "";
}

/**
 * Returns a predicate for a search. A term like `role=web` or `team="web ops"` matches that whole tag,
 * and `role=` any value of it. It also matches a name that contains it. Any other term matches a
 * substring of the name, the address or a tag. Case is ignored throughout.
 */
export function createSearchFilter({ text, statuses }: MemberSearch): MemberPredicate {
  const terms = (text.match(termPattern) ?? []).map(parseTerm);
  return (member) => {
    if (statuses.length > 0 && !statuses.includes(getDisplayStatus(member))) return false;
    return terms.every((matches) => matches(member));
  };
}

/** Returns the term that finds the members with this tag. */
export function formatTagTerm(key: string, value: string): string {
  return `${quote(key)}=${quote(value)}`;
}

function parseTerm(term: string): MemberPredicate {
  const [, quotedKey, quotedValue = ""] = tagTermPattern.exec(term) ?? [];
  if (quotedKey === undefined) return createSubstringFilter(unquote(term).toLowerCase());
  const [key, value] = [unquote(quotedKey).toLowerCase(), unquote(quotedValue).toLowerCase()];
  const isWantedTag = ([tagKey, tagValue]: readonly [string, string]): boolean =>
    tagKey.toLowerCase() === key && (quotedValue === "" || tagValue.toLowerCase() === value);
  return ({ name, tags }) =>
    Object.entries(tags).some(isWantedTag) || name.toLowerCase().includes(`${key}=${value}`);
}

function createSubstringFilter(substring: string): MemberPredicate {
  const contains = (text: string) => text.toLowerCase().includes(substring);
  return ({ name, address, tags }) =>
    contains(name) ||
    contains(address) ||
    Object.entries(tags).some(([key, value]) => contains(`${key}=${value}`));
}

function quote(text: string): string {
  return /^[^\s"=\p{Cc}]+$/u.test(text) ? text : JSON.stringify(text);
}

function unquote(text: string): string {
  if (!text.startsWith('"')) return text;
  const parsed = tryParseJson(text);
  return typeof parsed === "string" ? parsed : text.replaceAll('"', "");
}
