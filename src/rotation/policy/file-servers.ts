// The state directory can be empty or older than the config file, as in a new container. The servers
// in the file are then restored like saved ones, so that a member list that does not have them yet is
// no reason to remove them.

import { groupBy } from "../../base/collections.ts";
import { type FileServer, getAddressKey } from "../model/live-state.ts";
import { defaultWeight } from "../model/weights.ts";
import type { PoolCandidate, ServiceEndpoint } from "./candidates.ts";
import type { PoolContext } from "./pool-context.ts";
import { savedEndpoint } from "./saved-state.ts";

/** The largest nominal weight. */
const maxWeight = 256;

/**
 * Returns the endpoints for a pool's `servers` in the file. A line that names no member belongs to
 * the candidate with its address, or else is named after that address.
 */
export function restoreEndpoints(
  { candidates, pool }: Pick<PoolContext, "candidates" | "pool">,
  servers: readonly FileServer[],
): readonly ServiceEndpoint[] {
  const byAddress = groupBy(candidates.byKey.values(), getAddressKey);
  const poolWeight = pool.weight ?? defaultWeight;
  const weights = servers.flatMap(({ isAdopted, weight }) => (isAdopted ? [] : weight));
  const scale = pool.weight === undefined ? defaultWeight / findUnitWeight(weights) : 1;
  return servers.slice(0, pool.maxServers).flatMap((server) => {
    const { ip, port } = server;
    const owner = findOwner(server, byAddress.get(getAddressKey(server)) ?? []);
    if (owner !== undefined) return owner;
    const node = server.node ?? `ip-${ip}-${port}`.replaceAll(":", "-");
    const weight = server.isAdopted ? poolWeight : Math.max(1, Math.round(server.weight * scale));
    const tags = weight === poolWeight ? {} : { [pool.weightTag]: String(weight) };
    return savedEndpoint.parse({ node, ip, port, weight, tags }) ?? [];
  });
}

/** A failed member may have had the address long ago, so it never owns a line that names another. */
function findOwner(
  { node }: FileServer,
  atAddress: readonly PoolCandidate[],
): PoolCandidate | undefined {
  return (
    atAddress.find(({ requestedState }) => requestedState !== "failed") ??
    atAddress.findLast((candidate) => node === undefined || candidate.node === node)
  );
}

/** Returns the weight in the file that stands for the default. Any choice preserves the ratios. */
function findUnitWeight(weights: readonly number[]): number {
  const [smallest, largest] = [Math.min(...weights), Math.max(...weights)];
  const unit = weights.includes(defaultWeight) ? defaultWeight : smallest;
  return (largest / unit) * defaultWeight <= maxWeight ? unit : largest;
}
