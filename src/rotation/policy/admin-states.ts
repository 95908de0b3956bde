import type { AdminState, AdminStateCause } from "../model/desired-state.ts";
import { admitServers } from "./admission.ts";
import type { ServiceEndpoint } from "./candidates.ts";
import { addDesiredServer, getServerRemovalDelay, type PoolContext } from "./pool-context.ts";
import { isServerDown, type PoolEntry, type PoolEntryTable } from "./pool-entries.ts";
import { getDrainDeadline, isServiceResponding } from "./server-failure.ts";
import { isOut, isUp, type OutState } from "./server-state.ts";

/** A server's place in the desired state. */
interface Rotation {
  readonly state: AdminState;
  readonly cause: AdminStateCause;
  /** Whether the server gets a tenth of its weight. */
  readonly isReduced?: true;
  readonly isResponding?: true;
}

/**
 * Adds a shared pool's servers to the desired state with their admin states. Call this after
 * failures have been evaluated. Returns true if the pool is verified: a ready server is held,
 * disputed or past its initial health check, and no ready server is waiting for that check's result.
 */
export function assignAdminStates(ctx: PoolContext, entries: PoolEntryTable): boolean {
  const { checked, damped, hasKeptServers, hasProvisionalServers } = admitServers(ctx, entries);
  const assign = (endpoint: ServiceEndpoint, rotation: Rotation | undefined): void => {
    if (rotation === undefined) return;
    const server = rotation.isReduced ? withReducedWeight(endpoint) : endpoint;
    addDesiredServer(ctx, server, rotation.state, rotation.cause, rotation.isResponding);
  };
  for (const entry of entries.all()) {
    const { endpoint, initialCheck, predecessor, state } = entry;
    if (predecessor !== undefined && isFirstCheckInFlight(ctx, entry))
      assign(predecessor, { state: "ready", cause: "alive" });
    const rotation = decideRotation(ctx, endpoint, entry, damped.has(entry));
    assign(endpoint, rotation);
    if (isUp(state)) initialCheck.isListed ||= rotation !== undefined;
  }
  for (const candidate of ctx.candidates.byKey.values())
    if (!entries.has(candidate)) assign(candidate, decideRotation(ctx, candidate));
  const isReady = ({ endpoint }: PoolEntry) => ctx.servers.get(endpoint.key)?.admission === "ready";
  return !hasProvisionalServers && (hasKeptServers || checked.some(isReady));
}

/**
 * Decides one server's admin state. The first rule that applies decides, and undefined means that the
 * server is not listed. A member that has not asked for traffic, or failed long ago, has no `entry`.
 */
function decideRotation(
  ctx: PoolContext,
  endpoint: ServiceEndpoint,
  entry?: PoolEntry,
  isDamped = false,
): Rotation | undefined {
  if (entry === undefined || isFirstCheckInFlight(ctx, entry))
    return decideRequested(ctx, endpoint);
  const { state } = entry;
  if (isOut(state)) return decideFailed(ctx, state);
  const removal = ctx.overrides.getRemoval(endpoint);
  if (removal !== undefined) return { state: removal, cause: "overridden" };
  if (isUp(state) && ctx.overrides.isForced(endpoint))
    return { state: "ready", cause: "overridden" };
  if (isDamped) return { state: "drain", cause: "damped" };
  switch (state.name) {
    case "pending":
      return { state: "drain", cause: "pending" };
    case "alive":
      return { state: "ready", cause: "alive" };
    case "suspended":
      return decideSuspended(ctx);
    case "failed":
    case "disputed":
      return { state: "ready", cause: "disputed", isReduced: true };
    case "held":
      return decideHeld(ctx, entry);
    case "restored":
    case "retained":
      return { state: "ready", cause: "held" };
  }
}

/** While a new server's first check is in flight, the proxy keeps what it has, which saves an update. */
function isFirstCheckInFlight(ctx: PoolContext, entry: PoolEntry): boolean {
  return entry.state.name === "pending" && entry.initialCheck.isInFlight(ctx, entry.endpoint);
}

/** Lists a member that is starting, draining, leaving or in maintenance, or that an override removes. */
function decideRequested(ctx: PoolContext, { key }: ServiceEndpoint): Rotation | undefined {
  const candidate = ctx.candidates.byKey.get(key);
  if (candidate === undefined) return undefined;
  const requested = ctx.overrides.resolve(candidate);
  if (requested === "ready" || requested === "failed") return undefined;
  const removal = ctx.overrides.getRemoval(candidate);
  if (removal !== undefined) return { state: removal, cause: "overridden" };
  return { state: "drain", cause: requested };
}

/** Keeps a failed server listed after it is out of rotation, until its sessions have been closed. */
function decideFailed(ctx: PoolContext, state: OutState): Rotation | undefined {
  const end = state.releasedAt + getServerRemovalDelay(ctx.pool);
  if (state.failure.reason !== "failed" || ctx.now >= end) return undefined;
  const drainUntil = getDrainDeadline(ctx, state);
  ctx.deadlines.push(end, drainUntil);
  return { state: drainUntil === undefined ? "out" : "drain", cause: "failed" };
}

function decideHeld(ctx: PoolContext, entry: PoolEntry): Rotation {
  const isResponding = isServerDown(entry) && isServiceResponding(ctx, entry);
  return { state: "ready", cause: "held", ...(isResponding && { isResponding }) };
}

function decideSuspended({ pool }: PoolContext): Rotation {
  if (pool.onSuspect === "weight") return { state: "ready", cause: "suspected", isReduced: true };
  return { state: pool.onSuspect === "out" ? "out" : "drain", cause: "suspected" };
}

/** Returns the endpoint with a tenth of its weight. A non-zero weight stays at least 1. */
function withReducedWeight(endpoint: ServiceEndpoint): ServiceEndpoint {
  const { weight } = endpoint;
  return { ...endpoint, weight: Math.min(weight, Math.max(1, Math.round(weight / 10))) };
}
