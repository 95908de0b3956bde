import { compareStrings, sortEntriesByKey } from "../../base/text/compare-strings.ts";
import { formatTruncatedList, pluralize } from "../../base/text/format-text.ts";
import { type Finding, FindingCollector } from "../finding.ts";

/** The release of each gossipd agent that has responded, or undefined if it has named none. */
export type MemberReleases = ReadonlyMap<string, string | undefined>;

const unnamedRelease = "an unknown release";

/** Maximum number of releases, and of members for each, to list. */
const maxListed = 8;

/**
 * Reports the members that run another release than the local agent. Those that have not responded are
 * only named, because a Serf agent cannot be told from one whose response was lost.
 */
export function checkReleases(
  self: string,
  alive: readonly string[],
  releases: MemberReleases,
): readonly Finding[] {
  const findings = new FindingCollector("members", "releases");
  const getRelease = (name: string): string => {
    const release = releases.get(name);
    return release === undefined ? unnamedRelease : `gossipd ${release}`;
  };
  const formatNames = (names: readonly string[]): string => formatTruncatedList(names, maxListed);
  const responders = [...releases.keys()].sort(compareStrings);
  const [first] = responders;
  if (first === undefined)
    return findings.skip(
      "not checked: no member responded (Serf agents do not support this check)",
    );
  const silent = alive.filter((name) => !releases.has(name)).sort(compareStrings);
  const note = silent.length === 0 ? "" : `; Serf or no response: ${formatNames(silent)}`;
  const reference = releases.has(self) ? self : first;
  const release = getRelease(reference);
  const others = Map.groupBy(
    responders.filter((name) => getRelease(name) !== release),
    getRelease,
  );
  if (others.size === 0)
    return findings.ok(`${release} on ${pluralize(responders.length, "member")}${note}`);
  const groups = sortEntriesByKey(others)
    .slice(0, maxListed)
    .map(([other, names]) => `${other} on ${formatNames(names)}`);
  return findings.warn(`${reference} runs ${release}, but there is ${groups.join("; ")}${note}`, {
    cause: "a rolling upgrade is in progress, or has missed some members",
    remedy: "upgrade the members that run an older release",
  });
}
