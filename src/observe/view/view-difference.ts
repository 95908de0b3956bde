import { compareTexts, sortedByKey } from "../../base/compare-texts.js";
import { isPresent, tagsDigest, type ViewEntry } from "./view-digest.js";
import type { ListedEntry } from "./view-exchange.js";

/** What two agents see otherwise of one member. */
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
