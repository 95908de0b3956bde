import type { SimNodeConfig } from "../../../src/sim/engine/cluster-simulator.js";
import type { NodePlan } from "./plan.js";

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
