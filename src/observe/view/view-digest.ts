import { weakMemoize } from "../../base/collections.ts";
import { fmix32 } from "../../base/random.ts";
import { compareByName, sortEntriesByKey } from "../../base/text/compare-strings.ts";

/** The fields of a member on which all agents should agree. */
export interface MemberDigestEntry {
  readonly name: string;
  /** Gossip address, as `ip:port`. */
  readonly address: string;
  /** One of `alive`, `leaving`, `left` or `failed`. */
  readonly status: string;
  readonly tags: ReadonlyMap<string, string>;
}

/** Returns true for alive and leaving members, as opposed to tombstones that wait to be reaped. */
export function isAliveOrLeaving(status: string): boolean {
  return status === "alive" || status === "leaving";
}

/**
 * Number of hash buckets. The members of a bucket are compared individually only if the bucket
 * digests differ.
 */
export const memberListBucketCount = 64;

/**
 * Length of a bucket digest in characters, chosen so that all buckets fit in one query response.
 */
const bucketDigestLength = 8;

/**
 * An order-independent digest of an agent's member list. Two agents have equal digests if they
 * agree on the name, address, status and tags of every member.
 */
export class MemberListDigest {
  /** Digest of all members, as 16 hex digits. */
  readonly digest: string;
  /**
   * Digest of the alive and leaving members only. It excludes failed and left members, which each
   * agent reaps at a different time.
   */
  readonly present: string;
  /** Digest of each bucket, as 8 hex digits. */
  readonly buckets: readonly string[];
  /** Number of known members, including failed and left ones. */
  readonly members: number;
  /** The entries of each bucket, sorted by name. */
  readonly #entries: readonly (readonly MemberDigestEntry[])[];

  constructor(entries: Iterable<MemberDigestEntry>) {
    const sorted: Fingerprint[][] = Array.from({ length: memberListBucketCount }, () => []);
    for (const entry of entries) {
      const fingerprint = getFingerprint(entry);
      sorted[fingerprint.bucket]?.push(fingerprint);
    }
    for (const bucket of sorted) bucket.sort((a, b) => compareByName(a.entry, b.entry));
    const digests = sorted.map((bucket) => hashStrings(bucket.map(({ digest }) => digest)));
    const present = sorted.flat().filter(({ entry }) => isAliveOrLeaving(entry.status));
    this.#entries = sorted.map((bucket) => bucket.map(({ entry }) => entry));
    this.members = sorted.reduce((sum, bucket) => sum + bucket.length, 0);
    this.digest = hashStrings(digests);
    this.present = hashStrings(present.map(({ digest }) => digest));
    this.buckets = digests.map((digest) => digest.slice(0, bucketDigestLength));
  }

  /** Returns the members in the given buckets, sorted by name. */
  entriesIn(buckets: Iterable<number>): MemberDigestEntry[] {
    return [...new Set(buckets)]
      .flatMap((bucket) => this.#entries[bucket] ?? [])
      .sort(compareByName);
  }
}

/** Returns a digest of the tags, for responses in which the tags themselves do not fit. */
export function computeTagsDigest(tags: ReadonlyMap<string, string>): string {
  return hashStrings(sortEntriesByKey(tags).flat());
}

/** Derived values that are memoised per entry. */
interface Fingerprint {
  /** The entry after invalid UTF-8 has been normalised by {@link normalizeEntry}. */
  readonly entry: MemberDigestEntry;
  readonly bucket: number;
  readonly digest: string;
}

const getFingerprint = weakMemoize((raw: MemberDigestEntry): Fingerprint => {
  const entry = normalizeEntry(raw);
  const { name, address, status, tags } = entry;
  const bucket = getMemberBucket(name);
  return { entry, bucket, digest: hashStrings([name, address, status, computeTagsDigest(tags)]) };
});

/** Normalises invalid UTF-8, which the gossip and RPC decoders represent differently. */
function normalizeEntry(entry: MemberDigestEntry): MemberDigestEntry {
  const { name, address, status, tags } = entry;
  let isPlain = !mayHaveInvalidUtf8(name);
  for (const [key, value] of tags) {
    isPlain &&= !mayHaveInvalidUtf8(key) && !mayHaveInvalidUtf8(value);
  }
  if (isPlain) return entry;
  const normalize = (text: string): string => text.replace(invalidUtf8Pattern, "\ufffd");
  const normalizedTags = new Map(
    [...tags].map(([key, value]) => [normalize(key), normalize(value)]),
  );
  return { name: normalize(name), address, status, tags: normalizedTags };
}

const invalidUtf8Pattern = /[\p{Cs}\ufffd]+/gu;

/**
 * Whether `text` may contain invalid UTF-8. This is a fast pre-check that can return false
 * positives.
 */
const mayHaveInvalidUtf8 = (text: string): boolean => /[\ud800-\uffff]/.test(text);

/**
 * Returns a platform-independent 64-bit hash of `strings` in hex. It is not collision-resistant
 * against an attacker.
 *
 * Uses two lanes of MurmurHash3 mixing over UTF-16 code units. Each string is prefixed with its
 * length, so that `["ab", "c"]` and `["a", "bc"]` differ.
 */
function hashStrings(strings: readonly string[]): string {
  let low = 0x9e3779b9 | 0;
  let high = 0x85ebca6b | 0;
  for (const text of strings) {
    // The length is mixed in before the first code unit. The loop is inlined because it runs for
    // thousands of members at a time.
    let value = text.length;
    for (let index = 0; index <= text.length; index += 1) {
      low = Math.imul(low ^ value, 0x85ebca77);
      low = (low << 13) | (low >>> 19);
      high = Math.imul(high ^ value, 0xc2b2ae3d);
      high = (high << 15) | (high >>> 17);
      value = text.charCodeAt(index);
    }
  }
  return finalizeHash(low ^ high) + finalizeHash(high + Math.imul(low, 5));
}

function finalizeHash(lane: number): string {
  return fmix32(lane).toString(16).padStart(8, "0");
}

/** Returns the index of the bucket that a member belongs to. */
export function getMemberBucket(name: string): number {
  return Number.parseInt(hashStrings([name]).slice(0, 8), 16) % memberListBucketCount;
}
