import type { LbStatus, PoolStatus, ServerStatus } from "../lb/report/status.js";
import type { MemberInfo } from "../observe/member-info.js";
import type { DisplayMember } from "./members.js";

/** Whether a server's live state matches its desired state. */
export type SyncStatus = "in-sync" | "drifted" | "unknown";

/**
 * Compares a server's desired and live state. Returns `unknown` while the proxy is unreachable,
 * because the live state may be stale.
 */
export function getSyncStatus(server: ServerStatus, isProxyReachable: boolean): SyncStatus {
  if (!isProxyReachable) return "unknown";
  return isInSync(server) ? "in-sync" : "drifted";
}

function isInSync({ desired, served, weight }: ServerStatus): boolean {
  if (desired?.admission === "ready") return served?.state === "ready" && served.weight === weight;
  // A completed drain leaves the server in the `maint` state in HAProxy, and removes it from the
  // pool in nginx.
  if (served === null || served.state === "maint") return true;
  // A server that was taken out of rotation may still be finishing requests, for example in old
  // nginx workers.
  return served.state === "drain" && (desired?.admission === "drain" || served.inUse > 0);
}

/** Returns the servers whose live state differs from the desired state. */
export function findDriftedServers(
  pools: readonly PoolStatus[],
  isProxyReachable: boolean,
): ServerStatus[] {
  return pools
    .flatMap(({ servers }) => servers)
    .filter((server) => getSyncStatus(server, isProxyReachable) === "drifted");
}

/** The state that the page displays for a server, derived from its live and desired state. */
export type ServerDisplayState =
  | "ready"
  | "draining"
  | "drained"
  | "maintenance"
  | "out"
  | "absent";

/**
 * Returns the state to display for a server. The proxy does not record why a server is disabled, so
 * the reason is taken from the desired state.
 */
export function getServerDisplayState({ desired, served }: ServerStatus): ServerDisplayState {
  if (served?.state === "ready") return "ready";
  if (served?.state === "drain") return "draining";
  if (desired?.cause === "maintenance") return "maintenance";
  if (desired?.admission === "drain") return (served?.inUse ?? 0) > 0 ? "draining" : "drained";
  return served === null ? "absent" : "out";
}

/** Flags the members whose servers have finished draining in all of this agent's balancers. */
export function markDrainedMembers(
  members: readonly MemberInfo[],
  lb: LbStatus | undefined,
): readonly DisplayMember[] {
  const drained = new Map<string, boolean>();
  for (const { pools, process } of lb?.balancers ?? []) {
    for (const server of pools.flatMap(({ servers }) => servers)) {
      const isDrained = process !== null && getServerDisplayState(server) === "drained";
      drained.set(server.node, isDrained && drained.get(server.node) !== false);
    }
  }
  return members.map((member) =>
    drained.get(member.name) ? { ...member, isDrained: true } : member,
  );
}
