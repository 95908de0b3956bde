import { getHealthCheck, type LbConfig } from "./config/config.js";
import { listPoolSettings } from "./config/service-pools.js";
import type { LbMember } from "./model/membership-view.js";
import { matchesSelector } from "./model/selector.js";

/**
 * Returns the names of the members that the agent should watch directly: the alive members of every
 * pool that can act on a local suspicion. Such a pool needs a health check to confirm it.
 */
export function selectWatchedMembers(
  { balancers }: LbConfig,
  members: readonly LbMember[],
): string[] {
  const pools = balancers.flatMap(listPoolSettings).filter(({ onSuspect }) => onSuspect !== "none");
  return members
    .filter(
      ({ status, tags }) =>
        status === "alive" &&
        pools.some((pool) => getHealthCheck(pool, { tags }) && matchesSelector(pool.select, tags)),
    )
    .map(({ name }) => name);
}
