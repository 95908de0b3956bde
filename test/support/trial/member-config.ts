import type { SimNodeConfig } from "../../../src/sim/engine/cluster-simulator.ts";
import type { NodePlan } from "./plan.ts";

/**
 * Returns the protocol options that an agent derives from how it was started (see
 * `buildSerfConfig`). agent-options.test.ts fails if one is missing.
 */
export function getMemberConfig({
  seedless = false,
  snapshot,
}: Pick<NodePlan, "seedless" | "snapshot">): SimNodeConfig {
  return { hasSeeds: !seedless, requestsReconnect: seedless && !snapshot };
}
