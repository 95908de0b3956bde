import type { Log } from "../base/log.js";
import type { Instant, Millis } from "../base/units.js";
import type { Applied } from "../observe/deed.js";
import type { BalancerConfig } from "./config/config.js";
import type { Desired, ProxyObservation, ProxyPlan } from "./model.js";
import type { PolicyOrder } from "./policy/decision.js";
import type { askService } from "./probe.js";
import type { Proxy, ProxyDeps } from "./proxy.js";

/** All that the load balancer's part needs of the process around it. */
export interface LbHost {
  readonly log: Log;
  now(): Instant;
  /** ISO 8601 in UTC. */
  wallClock(): string;
  /** Runs `run` once after `delay`; the function that comes back takes it off. */
  after(delay: Millis, run: () => void): () => void;
  /** Called after each round that changed something, failed for a new reason, or recovered. */
  readonly noteRound?: (round: Applied) => void;
  /**
   * Tells the cluster how we stand to the address that moves between balancers, in our tag `vip`.
   * Without it there is no such address.
   */
  readonly claim?: (text: string) => void;
  /** Instead of {@link openProxy}, for tests. */
  readonly proxies?: (config: BalancerConfig, deps: ProxyDeps) => Proxy;
  /** Instead of {@link askService}, for tests. */
  readonly probe?: typeof askService;
  /** Called at each boundary between two steps, for tests that end the process there. */
  readonly checkpoint?: (name: string) => void;
}

/** What a balancer can be told. */
export type BalancerOrder = PolicyOrder | { readonly kind: "pause" | "resume" | "apply" };

/** This node should hold the shared address; undefined: none is preferred any more. */
type Preference = { readonly kind: "prefer"; readonly node: string | undefined };

/** `balancer`: only for that one; without it for all. */
export type LbOrder = (BalancerOrder | Preference) & { readonly balancer?: string | undefined };

/** What would be done for a view, and nothing of it is. */
export interface Preview {
  readonly balancer: string;
  readonly file: string;
  /** undefined: there is no file. */
  readonly before: string | undefined;
  readonly after: string;
  readonly desired: Desired;
  readonly plan: ProxyPlan;
  readonly observation: ProxyObservation;
}

/** What one balancer says of a node that wants to stop. `unknown`: the proxy cannot be asked. */
export interface DrainAnswer {
  readonly balancer: string;
  readonly node: string;
  readonly state: "out" | "draining" | "serving" | "unknown";
  /** Requests or sessions under way on it. */
  readonly inUse: number;
}
