import { groupBy } from "../../base/collections.js";
import { type DesiredServer, getAddressKey, pickLeastRestricted } from "../model/state.js";
import { type Inheritance, maxInheritances } from "./adoption-record.js";

/** Returns `known` plus `added`, which replace earlier records for the same member or address. */
export function mergeInheritedOptions(
  known: readonly Inheritance[],
  added: readonly Inheritance[],
): readonly Inheritance[] {
  if (added.length === 0) return known;
  const nodes = new Set(added.flatMap(({ node }) => node ?? []));
  const addresses = new Set(added.map(getAddressKey));
  const kept = known.filter(
    (old) => !nodes.has(old.node ?? "") && !addresses.has(getAddressKey(old)),
  );
  return [...kept, ...added].slice(-maxInheritances);
}

/**
 * Sets `inheritedOptions` on the servers that have inherited any.
 *
 * Options follow their member to a new address. While that member is not in the pool, they apply to
 * a member with another name at the original address, such as a rebuilt host. They never apply to
 * two servers at once, because options such as `id` and `cookie` must be unique.
 */
export function applyInheritedOptions(
  servers: readonly DesiredServer[],
  inheritances: readonly Inheritance[],
): readonly DesiredServer[] {
  if (inheritances.length === 0) return servers;
  const byNode = groupBy(servers, ({ node }) => node);
  const byAddress = new Map(servers.map((server) => [getAddressKey(server), server]));
  const byServer = new Map<DesiredServer, Inheritance>();
  for (const inheritance of inheritances) {
    // A member that has just moved is also listed at its old address, where it is out of rotation.
    const sameMember = byNode.get(inheritance.node ?? "")?.reduce(pickLeastRestricted);
    const target = sameMember ?? byAddress.get(getAddressKey(inheritance));
    if (target === undefined) continue;
    if (target === sameMember || !byServer.has(target)) byServer.set(target, inheritance);
  }
  // A host with both an IPv4 and an IPv6 address counts once.
  const getLineKey = ({ ip, line }: Inheritance): string => `${ip.includes(":")} ${line}`;
  const byLine = groupBy(inheritances, getLineKey);
  return servers.map((server) => {
    const inheritance = byServer.get(server);
    if (inheritance === undefined) return server;
    const hasMoved = getAddressKey(server) !== getAddressKey(inheritance);
    const isShared = (byLine.get(getLineKey(inheritance)) ?? []).length > 1;
    return {
      ...server,
      inheritedOptions: inheritance.options,
      inheritedLine: inheritance.line,
      ...((hasMoved || isShared) && { needsOwnAddress: true }),
    };
  });
}
