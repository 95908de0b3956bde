import type { PoolProgress, PoolServer } from "../../../base/cluster/pool-handlers.js";
import { groupBy } from "../../../base/collections.js";
import type { Instant } from "../../../base/units.js";
import type { DispatchContext } from "../context.js";
import type { ChangeDelivery } from "../delivery.js";
import { getRetryTime } from "../schedule/retries.js";
import { getServer, type Rotation } from "./rotation.js";

/** Maximum number of members that an error names. */
const maxNamedMembers = 5;

/** Describes a pool's pending changes to the balancer. */
export function describeProgress(
  ctx: DispatchContext,
  rotation: Rotation,
  pending: readonly ChangeDelivery[],
): Pick<PoolProgress, "error" | "isApplied" | "retryAt" | "servers"> {
  return {
    servers: listServers(rotation, pending),
    isApplied: pending.length === 0,
    error: describeFailures(ctx, pending),
    retryAt: findNextRetryTime(ctx, pending),
  };
}

/** Readers of the balancer's status may not see a script's arguments. */
export function getPublicName({ journal }: DispatchContext, script: string): string {
  return journal.getPublicName(journal.redactScript(script));
}

function listServers(
  rotation: Rotation,
  pending: readonly ChangeDelivery[],
): PoolProgress["servers"] {
  const joining = new Set<string>();
  const servers = new Map<string, PoolServer>();
  for (const { change, key, type } of pending) {
    if (type === "join") joining.add(key);
    if (type === "departure") servers.set(key, getServer(change));
  }
  for (const [key, server] of rotation.servers) servers.set(key, server);
  return Array.from(servers, ([key, server]) => ({ ...server, isJoinPending: joining.has(key) }));
}

function describeFailures(
  ctx: DispatchContext,
  pending: readonly ChangeDelivery[],
): string | undefined {
  const failed = pending.filter(({ lastFailure }) => lastFailure !== undefined);
  if (failed.length === 0) return undefined;
  const byScript = groupBy(failed, ({ handler }) => handler.script);
  const errors = Array.from(byScript, ([script, deliveries]) => {
    const names = deliveries.slice(0, maxNamedMembers).map(({ change }) => change.member.name);
    return `handler ${getPublicName(ctx, script)} failed for ${names.join(", ")}: ${deliveries[0].lastFailure}`;
  });
  return `${errors.join("; ")}; see "gossipd handlers log -failed -output"`;
}

function findNextRetryTime(
  ctx: DispatchContext,
  pending: readonly ChangeDelivery[],
): Instant | undefined {
  const times = pending
    .filter(({ isBackedOff }) => isBackedOff)
    .map((delivery) => getRetryTime(ctx, delivery));
  return times.length > 0 ? times.reduce((a, b) => Math.min(a, b)) : undefined;
}
