import { lookup } from "node:dns/promises";
import { normalizeIp } from "../base/cluster/address.ts";
import { type Millis, seconds } from "../base/units.ts";
import { raceTimeout } from "../system/timers.ts";

/** Maximum time that an unresponsive name server can delay a reconciliation. */
const lookupTimeout: Millis = seconds(2);

/**
 * Resolves host names with the system resolver, as the proxies do when they load their config.
 * Names that do not resolve in time are omitted from the result. Never throws.
 */
export async function resolveHosts(
  hosts: readonly string[],
): Promise<ReadonlyMap<string, readonly string[]>> {
  const resolved = new Map<string, readonly string[]>();
  const lookups = hosts.map(async (host) => {
    const records = await lookup(host, { all: true });
    resolved.set(host, [...new Set(records.flatMap(({ address }) => normalizeIp(address) ?? []))]);
  });
  await raceTimeout(lookupTimeout, Promise.allSettled(lookups));
  // Return a copy, because lookups that timed out may still complete.
  return new Map(resolved);
}
