import { tryParseJsonObject } from "../../base/json/json-object.ts";
import * as json from "../../base/json/json-schema.ts";
import { compareStrings, sortEntriesByKey } from "../../base/text/compare-strings.ts";
import { utf8Length } from "../../base/text/utf8-length.ts";
import {
  computeTagsDigest,
  isAliveOrLeaving,
  type MemberDigestEntry,
  type MemberListDigest,
  memberListBucketCount,
} from "./view-digest.ts";

/**
 * Name of the query that gossipd agents use to compare their member lists. Serf agents do not
 * respond to it. The response's `v` field is the digest format version (default 1), and digests of
 * different versions are not comparable (docs/reference/formats.md).
 */
export const memberListQueryName = "gossipd-view";

export type MemberListQueryRequest = json.Infer<typeof requestSchema>;
export type MemberListDigestResponse = json.Infer<typeof digestResponse>;
export type MemberListPageEntry = json.Infer<typeof pageEntry>;
export type MemberListPageResponse = json.Infer<typeof pageResponse>;

/**
 * The payload of a `gossipd-view` query. The client first requests the digest from all members.
 * From a member that differs it then requests the bucket digests, and finally pages through the
 * members of the differing buckets.
 */
const requestSchema = json.anyOf(
  json.object({ ask: json.oneOf("digest", "buckets") }),
  json.object({
    ask: json.oneOf("list"),
    buckets: json.lenientArray(json.integer),
    /** Pagination cursor: the last name of the previous page, or undefined for the first page. */
    after: json.string.orUndefined,
  }),
);

const digest = json.string.refine((text) => /^[0-9a-f]{16}$/.test(text));
const digestResponse = json.object({ digest, present: digest, members: json.integer.orElse(0) });

/** A member in a list response. Its tags are omitted if they do not fit. */
const pageEntry = json.tuple({
  name: json.string,
  address: json.string,
  status: json.string,
  tagsDigest: json.string,
  tags: json.lenientStringMap.orUndefined,
});

const pageResponse = json.object({
  entries: json.lenientArray(pageEntry),
  /** Whether another page follows. */
  more: json.boolean.orElse(false),
});

export function encodeMemberListRequest(request: MemberListQueryRequest): string {
  return JSON.stringify(request);
}

/**
 * Returns the response to the request in `text`, limited to `maxBytes` of UTF-8, or undefined if
 * the request is not recognised.
 */
export function handleMemberListRequest(
  text: string,
  view: MemberListDigest,
  maxBytes: number,
): string | undefined {
  const request = requestSchema.parseText(text);
  if (request?.ask === "digest") return JSON.stringify(toMemberListDigestResponse(view));
  if (request?.ask === "buckets") return JSON.stringify({ buckets: view.buckets.join("") });
  if (request?.ask !== "list") return undefined;
  const { after, buckets } = request;
  const rest = view.entriesIn(buckets).filter(({ name }) => after === undefined || name > after);
  return encodeListPage(rest, maxBytes);
}

export function toMemberListDigestResponse({
  digest,
  members,
  present,
}: MemberListDigest): MemberListDigestResponse {
  return { digest, present, members };
}

export function parseMemberListDigestResponse(text: string): MemberListDigestResponse | undefined {
  return digestResponse.parse(parseResponse(text));
}

/** Returns the digest of each bucket, or undefined if the response is malformed. */
export function parseBucketDigestsResponse(text: string): readonly string[] | undefined {
  const { buckets } = parseResponse(text) ?? {};
  if (typeof buckets !== "string") return undefined;
  const digests = buckets.match(/[0-9a-f]{8}/g) ?? [];
  return digests.length === memberListBucketCount ? digests : undefined;
}

/** Parses a list response, skipping malformed entries. */
export function parseMemberListPageResponse(text: string): MemberListPageResponse | undefined {
  return pageResponse.parse(parseResponse(text));
}

/** Encodes as many members as fit in `maxBytes`, but at least one. */
function encodeListPage(rest: readonly MemberDigestEntry[], maxBytes: number): string {
  const page: string[] = [];
  let remainingBytes = maxBytes - utf8Length('{"entries":[],"more":false}');
  for (const entry of rest) {
    const text = encodeEntry(entry, page.length === 0 ? remainingBytes : Number.POSITIVE_INFINITY);
    remainingBytes -= utf8Length(text) + 1;
    if (remainingBytes < 0 && page.length > 0) break;
    page.push(text);
  }
  return `{"entries":[${page.join(",")}],"more":${page.length < rest.length}}`;
}

function encodeEntry({ name, address, status, tags }: MemberDigestEntry, maxBytes: number): string {
  const head = [name, address, status, computeTagsDigest(tags)];
  const withTags = JSON.stringify([...head, Object.fromEntries(tags)]);
  return utf8Length(withTags) <= maxBytes ? withTags : JSON.stringify(head);
}

function parseResponse(text: string): Readonly<Record<string, unknown>> | undefined {
  const response = tryParseJsonObject(text);
  return (response?.v ?? 1) === 1 ? response : undefined;
}

/** A difference between two agents' member list entries for the same member. */
export interface MemberListDifference {
  readonly member: string;
  readonly what: "status" | "address" | "tags";
  /**
   * The value in the local view. Null if the local agent does not know the member, or if only the
   * tag digests are available.
   */
  readonly here: string | null;
  readonly there: string | null;
  /**
   * Whether the only difference is that one agent still has a tombstone for a failed or left
   * member. This is harmless: an agent that joined later never saw the member, and each agent reaps
   * at a different time. The field name is part of the JSON output.
   */
  readonly remembered: boolean;
}

/** Returns the differences between the local and remote member lists, sorted by member name. */
export function findMemberListDifferences(
  local: readonly MemberDigestEntry[],
  remote: readonly MemberListPageEntry[],
): MemberListDifference[] {
  const localByName = new Map(local.map((entry) => [entry.name, entry]));
  const remoteByName = new Map(remote.map((entry) => [entry.name, entry]));
  const names = [...new Set([...localByName.keys(), ...remoteByName.keys()])].sort(compareStrings);
  return names.flatMap((name) => diffMember(name, localByName.get(name), remoteByName.get(name)));
}

function diffMember(
  member: string,
  local: MemberDigestEntry | undefined,
  remote: MemberListPageEntry | undefined,
): MemberListDifference[] {
  if (local === undefined || remote === undefined) {
    const statuses = { here: local?.status ?? null, there: remote?.status ?? null };
    const isTombstoneOnly = !isAliveOrLeaving(statuses.here ?? statuses.there ?? "");
    return [{ member, what: "status", ...statuses, remembered: isTombstoneOnly }];
  }
  const differences: MemberListDifference[] = [];
  const add = (
    field: MemberListDifference["what"],
    localValue: string | null,
    remoteValue: string | null,
  ): void => {
    differences.push({
      member,
      what: field,
      here: localValue,
      there: remoteValue,
      remembered: false,
    });
  };
  if (local.status !== remote.status) add("status", local.status, remote.status);
  if (local.address !== remote.address) add("address", local.address, remote.address);
  if (computeTagsDigest(local.tags) === remote.tagsDigest) return differences;
  if (remote.tags === undefined) add("tags", null, null);
  else add("tags", formatTagDiff(local.tags, remote.tags), formatTagDiff(remote.tags, local.tags));
  return differences;
}

/** Formats the tags that are missing from `baseline` or have a different value there. */
function formatTagDiff(
  tags: MemberDigestEntry["tags"],
  baseline: MemberDigestEntry["tags"],
): string {
  const differing = sortEntriesByKey(tags).filter(([key, value]) => baseline.get(key) !== value);
  return differing.map(([key, value]) => `${key}=${value}`).join(",");
}
