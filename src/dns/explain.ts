import { formatIp } from "../base/address.js";
import type { Resolution, ResolvedPlace } from "../observe/resolution.js";
import { Directory, type DnsView, type Naming } from "./directory.js";
import type { DnsPlace } from "./group.js";

/**
 * Returns the DNS result for `name` with the reason for each member. The domain suffix is optional.
 */
export function resolutionOf(
  naming: Naming,
  view: DnsView,
  name: string,
): Omit<Resolution, "servers"> {
  const directory = new Directory(naming, view);
  const bare = name.replace(/\.$/, "") || naming.domain;
  const isWhole = directory.find(bare).kind !== "foreign";
  const whole = isWhole ? bare : `${bare}.${naming.domain}`;
  const found = directory.find(whole);
  const nothing = { name: whole, places: [], some: null, members: [] };
  if (found.kind === "foreign" || found.kind === "unknown") {
    return { ...nothing, result: found.kind };
  }
  if (found.kind !== "group") return { ...nothing, result: "found" };
  const { group, members = [], some } = found;
  const places = [false, true].flatMap((suspected) =>
    group.places.filter((place) => place.suspected === suspected),
  );
  return {
    name: whole,
    result: places.length === 0 ? "empty" : "found",
    places: places.map(resolvedPlace),
    some: some ?? null,
    members: members.map((member) => {
      const { place, words: reason } = directory.nameStandingOf(member);
      return { name: member.name, place: place ? resolvedPlace(place) : null, reason };
    }),
  };
}

function resolvedPlace({ ip, port, target, weight }: DnsPlace): ResolvedPlace {
  return { ip: formatIp(ip), port: port ?? null, weight, target };
}
