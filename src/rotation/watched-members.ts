import { getHealthCheck, type LbConfig } from "./config/config.ts";
import { getPoolMatcher } from "./config/service-pools.ts";
import type { LbMember } from "./model/membership-view.ts";

/**
 * Returns the names of the members that the agent should watch directly: the alive members of every
 * pool that can act on a local suspicion. Such a pool needs a health check to confirm it.
 */
export function selectWatchedMembers(
  { balancers }: LbConfig,
  members: readonly LbMember[],
): string[] {
  const matchers = balancers.map(getPoolMatcher);
  const isWatched = (member: LbMember): boolean =>
    matchers.some((match) =>
      match(member.tags).some(
        ({ settings }) => settings.onSuspect !== "none" && getHealthCheck(settings, member),
      ),
    );
  return members.filter((it) => it.status === "alive" && isWatched(it)).map(({ name }) => name);
}
