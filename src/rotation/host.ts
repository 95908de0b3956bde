import type { PoolHandlers } from "../base/cluster/pool-handlers.ts";
import type { StructuredLogger } from "../base/log.ts";
import type { Instant, Millis } from "../base/units.ts";
import type { BalancerReconciledEvent } from "../observe/agent-event.ts";
import type { DesiredState } from "./model/desired-state.ts";
import type { ProxyObservation, ProxyPlan } from "./model/live-state.ts";
import type { PolicyCommand } from "./policy/decision.ts";

/** The services that the load balancer needs from its host process. */
export interface LoadBalancerDeps {
  readonly log: StructuredLogger;
  now(): Instant;
  /** Returns the current time as ISO 8601 in UTC. */
  wallClock(): string;
  /** Calls `run` once after `delay`. Returns a function that cancels the timer. */
  after(delay: Millis, run: () => void): () => void;
  /**
   * Called after each reconciliation that changed something, failed with a new error, or recovered.
   */
  readonly onReconciled?: (event: BalancerReconciledEvent) => void;
  /**
   * Publishes this node's virtual IP claim in its `vip` tag. If absent, the virtual IP is disabled.
   */
  readonly publishClaim?: (text: string) => void;
  /**
   * Returns the latest round-trip time to a member, or undefined if it has not been measured yet.
   * Absent if the agent runs in another process.
   */
  readonly getRoundTripTime?: ((node: string) => Millis | undefined) | undefined;
  /** The agent's event handlers. Required if the configuration includes the handler pool. */
  readonly poolHandlers?: PoolHandlers | undefined;
}

/** Sets the time at which the connections of a draining node are closed. */
export interface DrainRequest {
  readonly node: string;
  readonly deadline: Instant;
  /** Leaves requests in flight open past the deadline, because the stopping application ends them. */
  readonly keepsRequests?: boolean | undefined;
}

/** An operator command for one balancer. */
export type BalancerCommand =
  | PolicyCommand
  | { readonly kind: "pause" | "resume" | "apply" }
  | ({ readonly kind: "drain" } & DrainRequest);

/** Selects the node that should hold the virtual IP. An undefined `node` clears the preference. */
type PreferCommand = { readonly kind: "prefer"; readonly node: string | undefined };

/**
 * An operator command. It applies to the named `balancer`, or to all balancers if none is named.
 */
export type LbCommand = (BalancerCommand | PreferCommand) & {
  readonly balancer?: string | undefined;
};

/** The file and runtime changes that a reconciliation would make for a given member list. */
export interface ReconcilePreview {
  readonly balancer: string;
  readonly file: string;
  /** Current contents of the file, or undefined if it does not exist. */
  readonly before: string | undefined;
  readonly after: string;
  readonly desired: DesiredState;
  readonly plan: ProxyPlan;
  readonly observation: ProxyObservation;
}

/**
 * The one-line response to a command. A command takes effect immediately, but if it changes a file, its
 * response waits for the write. The promise never rejects.
 */
export type LbResponse = string | Promise<string>;
