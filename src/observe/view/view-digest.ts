import { oncePer } from "../../base/collections.js";
import { byName, sortedByKey } from "../../base/compare-texts.js";
import { mixed } from "../../base/random.js";

/** One member as an agent sees it, in what all agents have to see alike. */
export interface ViewEntry {
  readonly name: string;
  /** `ip:port`. */
  readonly address: string;
  /** alive, leaving, left or failed. */
  readonly status: string;
  readonly tags: ReadonlyMap<string, string>;
}

/** Whether it counts as a member that is here, not as one that is remembered for a while. */
export function isPresent(status: string): boolean {
  return status === "alive" || status === "leaving";
}

/** Groups of members that are compared one by one only if their digests differ. */
export const bucketCount = 64;

/** Characters of a bucket's digest: all of them fit in one answer to a query. */
const bucketDigestLength = 8;

/**
 * What an agent sees, in short: two agents see the same members at the same addresses, in the same
 * states and with the same tags if and only if their digests are equal, in any order of the entries.
 */
export class ViewDigest {
  /** 16 hex digits. */
  readonly digest: string;
  /** The same of the present members alone: each agent forgets the others at its own time. */
  readonly present: string;
  /** By bucket, 8 hex digits each. */
  readonly buckets: readonly string[];
  /** All that are known, those that are gone included. */
  readonly members: number;
  /** By bucket, sorted by name. */
  readonly #entries: readonly (readonly ViewEntry[])[];

  constructor(entries: Iterable<ViewEntry>) {
    const sorted: Fingerprint[][] = Array.from({ length: bucketCount }, () => []);
    for (const entry of entries) {
      const fingerprint = fingerprintOf(entry);
      sorted[fingerprint.bucket]?.push(fingerprint);
    }
    for (const bucket of sorted) bucket.sort((one, other) => byName(one.entry, other.entry));
    const digests = sorted.map((bucket) => textDigest(bucket.map(({ digest }) => digest)));
    const present = sorted.flat().filter(({ entry }) => isPresent(entry.status));
    this.#entries = sorted.map((bucket) => bucket.map(({ entry }) => entry));
    this.members = sorted.reduce((sum, bucket) => sum + bucket.length, 0);
    this.digest = textDigest(digests);
    this.present = textDigest(present.map(({ digest }) => digest));
    this.buckets = digests.map((digest) => digest.slice(0, bucketDigestLength));
  }

  /** The members in these buckets, sorted by name. */
  entriesIn(buckets: Iterable<number>): ViewEntry[] {
    return [...new Set(buckets)].flatMap((bucket) => this.#entries[bucket] ?? []).sort(byName);
  }
}

/** Of the tags alone, for where they have no room. */
export function tagsDigest(tags: ReadonlyMap<string, string>): string {
  return textDigest(sortedByKey(tags).flat());
}

/** What is computed once of an entry, however often it is looked at. */
interface Fingerprint {
  /** {@link comparable}. */
  readonly entry: ViewEntry;
  readonly bucket: number;
  readonly digest: string;
}

const fingerprintOf = oncePer((given: ViewEntry): Fingerprint => {
  const entry = comparable(given);
  const { name, address, status, tags } = entry;
  const bucket = Number.parseInt(textDigest([name]).slice(0, 8), 16) % bucketCount;
  return { entry, bucket, digest: textDigest([name, address, status, tagsDigest(tags)]) };
});

/** Bytes that are no UTF-8 are read in one way from gossip and in another from RPC. */
function comparable(entry: ViewEntry): ViewEntry {
  const { name, address, status, tags } = entry;
  let isPlain = !mayBeUnreadable(name);
  for (const [key, value] of tags) {
    isPlain &&= !mayBeUnreadable(key) && !mayBeUnreadable(value);
  }
  if (isPlain) return entry;
  const read = (text: string): string => text.replace(unreadable, "\ufffd");
  const readTags = new Map([...tags].map(([key, value]) => [read(key), read(value)]));
  return { name: read(name), address, status, tags: readTags };
}

const unreadable = /[\p{Cs}\ufffd]+/gu;

/** Cheap, and true as well for what only looks like it. */
const mayBeUnreadable = (text: string): boolean => /[\ud800-\uffff]/.test(text);

/**
 * 64 bits of `texts` in hex, the same on every machine. It tells texts apart that differ by chance, not
 * those that were made up to be taken for each other.
 *
 * Two lanes of MurmurHash3's mixing over UTF-16 units; each text goes in with its length, so that
 * `["ab", "c"]` and `["a", "bc"]` differ.
 */
function textDigest(texts: readonly string[]): string {
  let low = 0x9e3779b9 | 0;
  let high = 0x85ebca6b | 0;
  for (const text of texts) {
    // The length goes in before the first unit. Nothing is called here: a thousand members are read at once.
    let value = text.length;
    for (let index = 0; index <= text.length; index += 1) {
      low = Math.imul(low ^ value, 0x85ebca77);
      low = (low << 13) | (low >>> 19);
      high = Math.imul(high ^ value, 0xc2b2ae3d);
      high = (high << 15) | (high >>> 17);
      value = text.charCodeAt(index);
    }
  }
  return finish(low ^ high) + finish(high + Math.imul(low, 5));
}

function finish(lane: number): string {
  return mixed(lane).toString(16).padStart(8, "0");
}
