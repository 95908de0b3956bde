// The contract between the two halves of `-handler-pool`. The load balancer decides which servers
// are in rotation, and the event handlers apply that decision.

import type { AbortSignalLike } from "../abort-signal.js";

/** The name of the balancer that runs the handler pool. */
export const handlerBalancerName = "handlers";

/** A member's service. A different name, IP address or port makes it a different server. */
export interface PoolServer {
  readonly node: string;
  readonly ip: string;
  /** The value of the `port` tag, or the gossip port if the member has no such tag. */
  readonly port: number;
  /** Undefined until the member has been looked up. */
  readonly gossipPort?: number | undefined;
  readonly tags: ReadonlyMap<string, string>;
}

/**
 * Whether a server should receive traffic, and why.
 *
 * - `ready`: it is in rotation.
 * - `held`: a safeguard keeps it in rotation, although its member is not known to be alive.
 * - `waiting`: it is starting or has not passed its health check.
 * - `drained`: it was taken out of rotation on purpose.
 * - `failed`: it does not respond or is flapping.
 */
export type Rotation = "ready" | "held" | "waiting" | "drained" | "failed";

export interface TargetServer extends PoolServer {
  readonly rotation: Rotation;
}

export interface PoolHandlers {
  /** Adds the servers that the handlers may have been given before the agent restarted. */
  restore(servers: readonly PoolServer[]): void;
  /** Sets the state that {@link deliver} applies. Servers that are omitted must be removed. */
  setTarget(servers: readonly TargetServer[]): void;
  /** Returns the servers that are in rotation, and those that a handler has yet to remove. */
  listServers(): readonly (PoolServer & { readonly isJoinPending: boolean })[];
  /** Whether every handler has applied the target. */
  readonly isApplied: boolean;
  /**
   * Runs the handlers for the changes that they have not applied. Rejects with `OperatorError` if a
   * change remains. Failed changes are not tried again once `superseded` has aborted.
   */
  deliver(superseded: AbortSignalLike): Promise<void>;
}
