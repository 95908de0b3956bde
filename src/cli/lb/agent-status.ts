import {
  describeStatusStaleness,
  readAgentLbStatus,
  upgradeLbStatus,
} from "../../lb/report/read-status.js";
import type { LbStatus } from "../../lb/report/status.js";
import type { RpcStats } from "../../rpc/api.js";
import type { RpcClient } from "../../rpc/client.js";
import { isPidRunning } from "../../system/processes/process-group.js";

export interface LoadedLbStatus {
  readonly status: LbStatus;
  /** Why the status is out of date, if it is. */
  readonly stale: string | undefined;
  /** Whether a one-shot command wrote the status. */
  readonly isOneShot: boolean;
}

/**
 * Returns the load balancer status of the agent that returned `stats`, or undefined if it has no
 * balancer. Throws OperatorError.
 */
export async function fetchAgentLbStatus(
  agent: RpcClient,
  stats: RpcStats,
): Promise<LoadedLbStatus | undefined> {
  if (!stats.has("load_balancer")) return undefined;
  // The status file may be missing or impossible to write, but earlier releases have only that.
  const live = (await agent.askIfSupported("lb-status", {}))?.status;
  if (live) return { status: upgradeLbStatus(live), stale: undefined, isOneShot: false };
  const status = readAgentLbStatus(stats);
  return status && assessStoredStatus(status);
}

export function assessStoredStatus(status: LbStatus): LoadedLbStatus {
  const stale = describeStatusStaleness(status, new Date(), isPidRunning);
  return { status, stale, isOneShot: status.keeper === null };
}
