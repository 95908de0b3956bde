import type { Millis } from "../base/units.ts";
import { allGossipExtensions, type SwimConfig } from "./config.ts";
import type { MemberTable } from "./members/member-table.ts";

/**
 * Lower bound on the cluster size from which the retransmit limit is computed. Without it, smaller
 * clusters would transmit each broadcast only 4 times, and 1 to 5% of broadcasts would miss a
 * member until the next push/pull.
 */
const minRetransmitClusterSize = 10;

/** Cluster size above which the push/pull interval is scaled. */
const pushPullThreshold = 32;

/**
 * Returns how many times a broadcast is transmitted. `memberCount` includes members in any state.
 * Epidemic dissemination needs a logarithmic number of transmissions to reach everyone (SWIM
 * section 4.1).
 */
export function computeRetransmitLimit(mult: number, memberCount: number): number {
  return mult * Math.ceil(Math.log10(memberCount + 1));
}

/**
 * Returns the cluster size to use for the retransmit limit. memberlist uses the total member count.
 * We apply a minimum, except when a single tick reaches all peers, where extra transmissions would
 * only slow down a leave.
 *
 * Departed members count only up to the number of active ones. Under sustained churn they can be a
 * hundred times as many, and the extra transmissions would saturate the gossip.
 */
export function getRetransmitClusterSize(
  { activeCount, totalCount }: Pick<MemberTable, "activeCount" | "totalCount">,
  { gossipExtensions, timing }: Pick<SwimConfig, "gossipExtensions" | "timing">,
): number {
  const { neighbours } = gossipExtensions ?? allGossipExtensions;
  const memberCount = Math.min(totalCount, Math.max(2 * activeCount, minRetransmitClusterSize));
  return neighbours && activeCount > timing.gossipNodes + 1
    ? Math.max(memberCount, minRetransmitClusterSize)
    : memberCount;
}

/**
 * Returns the number of transmissions that eager gossip sends at once. The origin of a broadcast
 * adds them to its retransmit limit, so that it keeps sending for as long as memberlist does.
 * Otherwise a brief outage could swallow every copy before any other node has one.
 */
export function countEagerTransmits(
  { activeCount }: Pick<MemberTable, "activeCount">,
  { gossipExtensions, timing }: Pick<SwimConfig, "gossipExtensions" | "timing">,
): number {
  const { eagerGossip } = gossipExtensions ?? allGossipExtensions;
  return eagerGossip ? Math.min(timing.gossipNodes, Math.max(0, activeCount - 1)) : 0;
}

/**
 * Returns the minimum suspicion timeout for a cluster of `count` members (Lifeguard,
 * LHA-Suspicion). As in memberlist, the logarithm is truncated to three decimals.
 */
export function computeMinSuspicionTimeout(
  mult: number,
  count: number,
  probeInterval: Millis,
): Millis {
  const scale = Math.max(1, Math.log10(Math.max(1, count)));
  return (mult * Math.floor(scale * 1_000) * probeInterval) / 1_000;
}

/**
 * Scales the push/pull interval with the cluster size, because the cost of each push/pull grows
 * with it.
 */
export function scalePushPullInterval(interval: Millis, memberCount: number): Millis {
  if (memberCount <= pushPullThreshold) return interval;
  return interval * (Math.ceil(Math.log2(memberCount) - Math.log2(pushPullThreshold)) + 1);
}

/** Returns the default query timeout. `alive` is the number of members that can respond. */
export function computeQueryTimeout(gossipInterval: Millis, mult: number, alive: number): Millis {
  return gossipInterval * mult * Math.ceil(Math.log10(alive + 1));
}
