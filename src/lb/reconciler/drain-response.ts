import type { DrainResponse } from "../host.js";
import { compareBySeverity, trafficStates } from "../model/verdict.js";
import type { DrainDeadlines } from "./drain-deadlines.js";
import type { VerdictInputs, Verdicts } from "./verdict-table.js";

/** Maximum number of emptied pools in a response, which must fit in one packet. */
const maxEmptiedPools = 3;

/**
 * Builds a balancer's response to `lb-drained` from the verdicts for `node` in all pools. Fields that
 * do not apply are omitted.
 */
export function buildDrainResponse(
  node: string,
  { memberships }: Verdicts,
  { effective, proxy }: VerdictInputs,
  deadlines: Pick<DrainDeadlines, "countClosed" | "hasDeadline">,
): Omit<DrainResponse, "balancer"> {
  const own = memberships
    .filter((membership) => membership.node === node)
    .sort((a, b) => Number(b.isMissing) - Number(a.isMissing) || compareBySeverity(a, b));
  const absent = proxy === undefined ? "unknown" : "out";
  const state = trafficStates.find((name) => own.some((item) => item.state === name)) ?? absent;
  const { verdict = absent, reason = null, isMissing = false } = own[0] ?? {};
  const removedFrom = own.filter(({ isRemoved }) => isRemoved).map(({ pool }) => pool);
  const isDraining = removedFrom.length > 0 && (state === "serving" || state === "draining");
  const closed = deadlines.countClosed(node);
  const emptied = effective.pools.filter(
    ({ name, staticServers = [] }) =>
      removedFrom.includes(name) &&
      staticServers.length === 0 &&
      !memberships.some((other) => other.pool === name && other.node !== node && other.isUsable),
  );
  return {
    node,
    state,
    inUse: own.reduce((sum, { inUse }) => sum + inUse, 0),
    ...(isDraining && { hasDeadline: deadlines.hasDeadline(node) }),
    ...(closed > 0 && { closed }),
    ...(emptied.length > 0 && {
      emptied: emptied.slice(0, maxEmptiedPools).map(({ name }) => name),
    }),
    ...(isMissing && { missing: true }),
    // These come last, because scripts may match the earlier fields as one string.
    verdict,
    ...(reason !== null && { reason }),
  };
}
