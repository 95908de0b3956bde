import { formatIp } from "../base/cluster/address.ts";
import type { Resolution, ResolvedPlace } from "../observe/resolution.ts";
import type { DnsNameIndex } from "./name-index.ts";
import { escapeBackslashes } from "./names.ts";
import type { DnsTarget } from "./targets.ts";

/**
 * Resolves `name` as the DNS server would, and explains why each candidate member is included or
 * excluded. The cluster domain may be omitted from `name`.
 */
export function explainDnsResolution(
  index: DnsNameIndex,
  name: string,
): Omit<Resolution, "servers"> {
  const { naming } = index;
  const bare = name.replace(/\.$/, "") || naming.domain;
  const isQualified = index.find(bare).kind !== "foreign";
  const fqdn = isQualified ? bare : `${bare}.${naming.domain}`;
  const lookup = index.find(escapeBackslashes(fqdn));
  const emptyResult = { name: fqdn, places: [], some: null, members: [] };
  if (lookup.kind === "foreign" || lookup.kind === "unknown") {
    return { ...emptyResult, result: lookup.kind };
  }
  if (lookup.kind !== "group") return { ...emptyResult, result: "found" };
  const { targetSet, members = [], maxTargets } = lookup;
  const targetsInOrder = [false, true].flatMap((suspected) =>
    targetSet.targets.filter((target) => target.suspected === suspected),
  );
  return {
    name: fqdn,
    result: targetsInOrder.length === 0 ? "empty" : "found",
    places: targetsInOrder.map(toResolvedPlace),
    some: maxTargets ?? null,
    members: members.map((member) => ({
      name: member.name,
      place: member.target ? toResolvedPlace(member.target) : null,
      reason: member.reason,
    })),
  };
}

function toResolvedPlace({ ip, port, target, weight }: DnsTarget): ResolvedPlace {
  return { ip: formatIp(ip), port: port ?? null, weight, target };
}
