import { compareTexts, sortedByKey } from "../../base/compare-texts.js";
import { parseObject } from "../../base/json-object.js";
import {
  bucketCount,
  isPresent,
  tagsDigest,
  type ViewDigest,
  type ViewEntry,
} from "./view-digest.js";

/**
 * The query in which agents of ours ask each other what they see; Serf's do not answer it. Answers without a
 * `v` are of its first form; digests of another form cannot be compared with ours (docs/formats.md).
 */
export const viewQuery = "gossipd-view";

/**
 * What is asked in {@link viewQuery}: first the digest, of all; then, of one of those that differ, the
 * digests of the buckets, and the members in those that differ, a page at a time.
 */
export type ViewQuestion =
  | { readonly ask: "digest" }
  | { readonly ask: "buckets" }
  | {
      readonly ask: "list";
      readonly buckets: readonly number[];
      /** The name that the page before ended with; undefined: from the first on. */
      readonly after?: string | undefined;
    };

export type DigestAnswer = Pick<ViewDigest, "digest" | "present" | "members">;

/** A member in a page: its tags are left out if they have no room beside it. */
export interface ListedEntry extends Omit<ViewEntry, "tags"> {
  readonly tags: ReadonlyMap<string, string> | undefined;
  readonly tagsDigest: string;
}

export interface ListAnswer {
  readonly entries: readonly ListedEntry[];
  /** There are further members after the last one. */
  readonly more: boolean;
}

export function encodeQuestion(question: ViewQuestion): string {
  return JSON.stringify(question);
}

/** The answer to `text`, at most `room` bytes of UTF-8; undefined if it asks nothing that we know. */
export function answerView(text: string, view: ViewDigest, room: number): string | undefined {
  const { after, ask, buckets } = parseObject(text) ?? {};
  if (ask === "digest") return JSON.stringify(shortAnswer(view));
  if (ask === "buckets") return JSON.stringify({ buckets: view.buckets.join("") });
  if (ask !== "list" || !Array.isArray(buckets)) return undefined;
  const entries = view.entriesIn(buckets.filter(Number.isSafeInteger));
  const rest = entries.filter(({ name }) => typeof after !== "string" || name > after);
  return listPage(rest, room);
}

export function shortAnswer({ digest, members, present }: ViewDigest): DigestAnswer {
  return { digest, present, members };
}

export function parseDigestAnswer(text: string): DigestAnswer | undefined {
  const { digest, members, present } = parseAnswer(text) ?? {};
  if (!isDigest(digest) || !isDigest(present)) return undefined;
  return { digest, present, members: Number.isSafeInteger(members) ? Number(members) : 0 };
}

function isDigest(value: unknown): value is string {
  return typeof value === "string" && /^[0-9a-f]{16}$/.test(value);
}

/** The digest of each bucket. */
export function parseBucketsAnswer(text: string): readonly string[] | undefined {
  const { buckets } = parseAnswer(text) ?? {};
  if (typeof buckets !== "string") return undefined;
  const digests = buckets.match(/[0-9a-f]{8}/g) ?? [];
  return digests.length === bucketCount ? digests : undefined;
}

/** Skips entries that are not members. */
export function parseListAnswer(text: string): ListAnswer | undefined {
  const { entries, more } = parseAnswer(text) ?? {};
  if (!Array.isArray(entries)) return undefined;
  return { entries: entries.flatMap(parseEntry), more: more === true };
}

function parseEntry(entry: unknown): ListedEntry[] {
  if (!Array.isArray(entry)) return [];
  const [name, address, status, digest, tags] = entry as readonly unknown[];
  if (typeof name !== "string" || typeof address !== "string") return [];
  if (typeof status !== "string" || typeof digest !== "string") return [];
  return [{ name, address, status, tagsDigest: digest, tags: parseTags(tags) }];
}

function parseTags(tags: unknown): ReadonlyMap<string, string> | undefined {
  if (typeof tags !== "object" || tags === null) return undefined;
  return new Map(Object.entries(tags).filter(([, value]) => typeof value === "string"));
}

/** The first members that fit, at least one. */
function listPage(rest: readonly ViewEntry[], room: number): string {
  const page: string[] = [];
  let left = room - utf8Length('{"entries":[],"more":false}');
  for (const entry of rest) {
    const text = entryJson(entry, page.length === 0 ? left : Number.POSITIVE_INFINITY);
    left -= utf8Length(text) + 1;
    if (left < 0 && page.length > 0) break;
    page.push(text);
  }
  return `{"entries":[${page.join(",")}],"more":${page.length < rest.length}}`;
}

function entryJson({ name, address, status, tags }: ViewEntry, room: number): string {
  const head = [name, address, status, tagsDigest(tags)];
  const whole = JSON.stringify([...head, Object.fromEntries(tags)]);
  return utf8Length(whole) <= room ? whole : JSON.stringify(head);
}

/** Of a text in UTF-8. */
function utf8Length(text: string): number {
  let bytes = 0;
  for (const character of text) {
    const code = character.codePointAt(0) ?? 0;
    bytes += code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x1_0000 ? 3 : 4;
  }
  return bytes;
}

function parseAnswer(text: string): Readonly<Record<string, unknown>> | undefined {
  const answer = parseObject(text);
  return (answer?.v ?? 1) === 1 ? answer : undefined;
}

/** How the views of two agents differ on one member. */
export interface ViewDifference {
  readonly member: string;
  readonly what: "status" | "address" | "tags";
  /** null: it does not know the member, or of tags: not more than that they differ. */
  readonly here: string | null;
  readonly there: string | null;
  /**
   * True if one of the two still remembers a member that is gone, and the other does not: an agent that joined
   * later never heard of it, and each forgets at its own time.
   */
  readonly remembered: boolean;
}

/** Between what is seen here and there, of the members that stand in either list; sorted by name. */
export function viewDifferences(
  here: readonly ViewEntry[],
  there: readonly ListedEntry[],
): ViewDifference[] {
  const own = new Map(here.map((entry) => [entry.name, entry]));
  const theirs = new Map(there.map((entry) => [entry.name, entry]));
  const names = [...new Set([...own.keys(), ...theirs.keys()])].sort(compareTexts);
  return names.flatMap((name) => differencesOf(name, own.get(name), theirs.get(name)));
}

function differencesOf(
  member: string,
  here: ViewEntry | undefined,
  there: ListedEntry | undefined,
): ViewDifference[] {
  if (here === undefined || there === undefined) {
    const seen = { here: here?.status ?? null, there: there?.status ?? null };
    const remembered = !isPresent(seen.here ?? seen.there ?? "");
    return [{ member, what: "status", ...seen, remembered }];
  }
  const differences: ViewDifference[] = [];
  const add = (what: ViewDifference["what"], own: string | null, their: string | null): void => {
    differences.push({ member, what, here: own, there: their, remembered: false });
  };
  if (here.status !== there.status) add("status", here.status, there.status);
  if (here.address !== there.address) add("address", here.address, there.address);
  if (tagsDigest(here.tags) === there.tagsDigest) return differences;
  if (there.tags === undefined) add("tags", null, null);
  else add("tags", tagsUnlike(here.tags, there.tags), tagsUnlike(there.tags, here.tags));
  return differences;
}

/** The tags that `others` lacks, or has with another value. */
function tagsUnlike(tags: ViewEntry["tags"], others: ViewEntry["tags"]): string {
  const differing = sortedByKey(tags).filter(([key, value]) => others.get(key) !== value);
  return differing.map(([key, value]) => `${key}=${value}`).join(",");
}
