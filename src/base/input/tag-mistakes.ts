import { parseIp } from "../cluster/address.ts";
import { describeUnknownState, stateTagName } from "../cluster/member.ts";
import { findMistake, type MistakeRule, quoteValue, textRules } from "./input-mistakes.ts";

/** The values that the load balancer and the DNS server can use for a tag. */
interface TagFormat {
  readonly isValid: (value: string) => boolean;
  readonly expected: string;
}

/** The tags that have a built-in meaning by default. */
const wellKnownTags: ReadonlyMap<string, TagFormat> = new Map<string, TagFormat>([
  [
    "role",
    {
      isValid: (value) =>
        /^[^,;]+$/.test(value) && !/\s\w+:/.test(value) && !containsTagPair(value),
      expected: "a single name such as web",
    },
  ],
  ["port", integerFormat(1, 65_535)],
  ["weight", integerFormat(0, 256)],
  ["lb_addr", { isValid: isIpAddress, expected: "an IP address without a port" }],
  [
    stateTagName,
    {
      isValid: (value) => describeUnknownState(new Map([[stateTagName, value]])) === undefined,
      expected: "ready, starting, draining or maint; any other value means maintenance",
    },
  ],
]);

const tagNameRules: readonly MistakeRule[] = [
  ...textRules,
  [/[\s,;="'{}]|^\[/, "contains a separator or a quote; specify a single tag name"],
];

const tagValueRules: readonly MistakeRule[] = [
  ...textRules,
  [/^=/, 'starts with "="; use KEY=VALUE with a single "="'],
];

/** These rules see a selector without its quoted values, which are always taken literally. */
const selectorRules: readonly MistakeRule[] = [
  [/'/, "contains single quotes, which are matched literally; use double quotes"],
  [/[^\s*]\s*\*|\*[^\s*]/, 'contains "*", which is not a wildcard in a value; use "tag in (a|b)"'],
  [/[;&]/, 'contains ";" or "&", which is matched literally; separate terms with commas'],
  [/=~/, 'contains "=~", but regular expressions are not supported; use "tag in (a|b)"'],
  [/\$[{(]?[A-Za-z_]/, "contains a variable, but variables are not expanded; use a literal value"],
  [
    /(^|,)[\s!]*[\w.-]+:[\w.-]+\s*(,|$)/,
    "is treated as a tag name, not as a key and a value; use KEY=VALUE instead of KEY:VALUE",
  ],
];

/** Describes a likely mistake in the name of a tag. See {@link MistakeRule} for the wording. */
export function findTagNameMistake(name: string): string | undefined {
  const lowerCase = name.toLowerCase();
  if (name !== lowerCase && wellKnownTags.has(lowerCase))
    return `differs from the tag "${lowerCase}" only in letter case; tag names are case-sensitive`;
  return findMistake(tagNameRules, name);
}

/**
 * Describes a likely mistake in one of a member's tags, including the tag's name. `checkedPairs` are
 * the pairs given to {@link describeIgnoredTagPairs}, whose findings are not reported again.
 */
export function describeTagMistake(
  name: string,
  value: string,
  checkedPairs: readonly string[] = [],
): string | undefined {
  if (containsTagPair(value) && checkedPairs.includes(`${name}=${value}`)) return undefined;
  const nameMistake = findTagNameMistake(name);
  if (nameMistake !== undefined) return `the tag name ${quoteValue(name)} ${nameMistake}`;
  const format = wellKnownTags.get(name);
  const formatMistake =
    format?.isValid(value) === false
      ? `cannot be used for load balancing or DNS (expected ${format.expected})`
      : undefined;
  const mistake = findMistake(tagValueRules, value) ?? formatMistake;
  return mistake && `the value ${quoteValue(value)} of the tag ${quoteValue(name)} ${mistake}`;
}

/**
 * Describes the tags that a list of `KEY=VALUE` strings fails to set: those written inside another
 * tag's value, and those replaced by a later pair. `fix` explains how to set several tags.
 */
export function describeIgnoredTagPairs(pairs: readonly string[], fix: string): string[] {
  const earlierPairs = new Map<string, string>();
  return pairs.flatMap((pair) => {
    const [, name, value = ""] = /^([^=]+)=(.*)$/s.exec(pair) ?? [];
    if (name === undefined) return [];
    const earlier = earlierPairs.get(name) ?? pair;
    earlierPairs.set(name, pair);
    if (earlier !== pair)
      return `${quoteValue(earlier)} is overridden by ${quoteValue(pair)}, because a tag can have only one value; remove one of them`;
    if (!containsTagPair(value)) return [];
    return `${quoteValue(pair)} sets the single tag ${quoteValue(name)} to ${quoteValue(value)}; ${fix}`;
  });
}

/** Describes a likely mistake in a valid tag selector. See {@link MistakeRule} for the wording. */
export function findSelectorMistake(selector: string): string | undefined {
  const unquoted = selector.replace(/"(?:[^"\\]|\\.)*"/g, '""');
  const names = unquoted.replace(/\([^()]*\)/g, "").split(",");
  const nameMistakes = names.map((term) => {
    const name = /[\w.:/-]+/.exec(term)?.[0] ?? "";
    const mistake = findTagNameMistake(name);
    return mistake && `uses the tag ${quoteValue(name)}, which ${mistake}`;
  });
  return findMistake(selectorRules, unquoted) ?? nameMistakes.find(Boolean);
}

function containsTagPair(value: string): boolean {
  // A second "=" or the end of the value would indicate base64 padding.
  return /[\s,;|][A-Za-z_][\w.-]* ?=[^=]/.test(value);
}

function integerFormat(min: number, max: number): TagFormat {
  return {
    isValid: (value) => /^\d+$/.test(value) && Number(value) >= min && Number(value) <= max,
    expected: `an integer from ${min} to ${max}`,
  };
}

function isIpAddress(value: string): boolean {
  return parseIp(value) !== undefined;
}
