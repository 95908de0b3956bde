import { weakMemoize } from "../../base/collections.ts";
import type { Instant, Millis } from "../../base/units.ts";
import type { HealthCheckConfig } from "../config/config.ts";
import type { AdminState, DesiredState } from "../model/desired-state.ts";

/** The result of evaluating the policy for one membership view. */
export interface PolicyDecision {
  readonly desired: DesiredState;
  /** The health checks that the policy needs. Their results affect the next decision. */
  readonly checkTargets: readonly HealthCheckTarget[];
  /**
   * Time at which to evaluate the policy again even without new input, or undefined if no timer is
   * pending.
   */
  readonly deadline: Instant | undefined;
  readonly damped: readonly DampedMember[];
}

/** A member that has a flap damping penalty. */
export interface DampedMember {
  readonly node: string;
  readonly penalty: number;
  /** Time until which the member is suppressed, or undefined if it is not. */
  readonly until: Instant | undefined;
}

/** A service to health-check, and how to check it. */
export interface HealthCheckTarget {
  /** The pool that the service belongs to or would join, which determines the transport. */
  readonly pool?: string;
  /** The member that provides the service. */
  readonly node?: string;
  readonly ip: string;
  readonly port: number;
  readonly probe: HealthCheckConfig;
  /** If true, the check fails only when the connection is refused, and not on a timeout. */
  readonly failOnlyIfRefused?: boolean;
  /**
   * Keeps the result apart from that of the same check for a decision. A failure during an isolation
   * would otherwise still be cached when the isolation ends.
   */
  readonly isOnlyReported?: true;
  /** Present if the check waits for a late response. Such an attempt is not repeated after its timeout. */
  readonly extended?: {
    /** Commands wait only this long, because a service that does not speak HTTP may never respond. */
    readonly expectedWithin: Millis;
    /** A shorter timeout for establishing the connection. */
    readonly connectTimeout?: Millis;
  };
  /**
   * Returns the round-trip time to the member, or undefined if it has not been measured yet. Without
   * this function, the timeout includes the round trips.
   */
  readonly getRoundTripTime?: () => Millis | undefined;
  /** Fails the check when it is aborted. */
  readonly signal?: AbortSignal;
}

export type HealthCheckResult = "yes" | "no" | "unknown";

export interface HealthCheckResults {
  result(target: HealthCheckTarget): HealthCheckResult;
  /**
   * Returns the service's fingerprint from its last successful check. Undefined or empty if there
   * is none.
   */
  fingerprint?(target: HealthCheckTarget): string | undefined;
  /** Returns false if the pool's protocol cannot be health-checked. The pool then relies on gossip. */
  canCheck?(pool: string): boolean;
  /** Returns how much longer than its timeouts a check can take if the server is distant. */
  getMaxNetworkDelay?(probe: HealthCheckConfig): Millis;
}

/**
 * Returns the key that deduplicates health checks. It includes the pool, because the pool determines
 * the transport.
 */
export const getHealthCheckKey = weakMemoize(
  ({ pool, ip, port, probe, failOnlyIfRefused, isOnlyReported }: HealthCheckTarget): string => {
    const { path, timeout, tries } = probe;
    return [pool, ip, port, timeout, tries, failOnlyIfRefused, isOnlyReported, path].join(" ");
  },
);

/** An operator command that the policy handles. */
export type PolicyCommand =
  | { readonly kind: "accept"; readonly pool?: string | undefined }
  | { readonly kind: "forgive"; readonly node: string }
  | {
      readonly kind: "override";
      readonly node: string;
      readonly admission: AdminState | "none";
      readonly until?: Instant;
    };
