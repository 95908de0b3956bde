// A service is a pool, or one role of the handler pool. This module decides whether a service's
// traffic is served. The log and all views take their headline from that decision.

import { type Degradation, describeDegradation } from "../../base/cluster/degraded.ts";
import { groupBy } from "../../base/collections.ts";
import type { AdminStateCause, DesiredServer } from "./desired-state.ts";
import type { Judgement } from "./verdict.ts";

/**
 * The state of a service, in order of decreasing severity.
 *
 * - `down`: it has lost its last server, or its members have crashed before they could serve.
 * - `unverified`: it has servers in rotation, but none of them is known to work.
 * - `failing`: it uses servers that fail their readiness checks, as a last resort.
 * - `slow`: it uses servers that respond late.
 * - `unused`: it has had no server in rotation since the balancer started, which is not an outage.
 * - `unknown`: the balancer does not know what the proxy serves.
 * - `healthy`: it has a working server in rotation, and uses no degraded one.
 */
export type ServiceState = (typeof serviceStates)[number];
export const serviceStates = [
  "down",
  "unverified",
  "failing",
  "slow",
  "unused",
  "unknown",
  "healthy",
] as const;

/**
 * What is known about a server that the proxy has in rotation. A `leaving` one is being removed on
 * request, and is assumed to work until then. An `agentless` one works, but its member has failed.
 */
export type ServerCondition =
  "working" | "agentless" | "leaving" | "slow" | "failing" | "unverified";

/** The reason that most of a service's members share. */
export interface CommonCause {
  readonly cause: string;
  readonly nodes: readonly string[];
}

/** What is known about a member that left without ever being ready, and about its service. */
export interface NeverReadyDeparture {
  /** Whether the service is known to have no server in rotation. */
  readonly isServiceEmpty: boolean;
  readonly hasHadServer: boolean;
  /** False for a role that only an open selector, such as `role`, has matched. */
  readonly isServiceConfigured: boolean;
  /** Whether the member had already left once under the same name. */
  readonly hasRejoined: boolean;
  /** The number of the service's members that left without ever being ready, including this one. */
  readonly neverReadyCount: number;
}

/** The causes that cast no doubt on a server for as long as the proxy sends it requests. */
const workingCauses: readonly AdminStateCause[] = [
  "alive",
  "overridden",
  "draining",
  "maintenance",
  "rival",
];

/** Matches the address in a reason, which differs between members that have the same problem. */
const addressPattern = /\S+:\d+/g;

/**
 * Classifies a member's server that the proxy has in rotation. `desired` is undefined if the server
 * should have been removed. `isPoolUnverified` is `DesiredPool.isUnverified`.
 */
export function classifyServer(
  desired: Pick<DesiredServer, "admission" | "cause" | "isResponding"> | undefined,
  degradation: Degradation | undefined,
  isPoolUnverified: boolean,
): ServerCondition {
  if (desired?.cause === "disputed" || desired?.isResponding)
    return isPoolUnverified ? "unverified" : "agentless";
  if (desired === undefined || !workingCauses.includes(desired.cause)) return "unverified";
  if (desired.admission !== "ready") return "leaving";
  if (isPoolUnverified) return "unverified";
  if (degradation === undefined) return "working";
  return describeDegradation(degradation);
}

/** Returns the state of a service, given the conditions of the servers that it has in rotation. */
export function judgeService(
  inRotation: readonly ServerCondition[],
  hasHadServer: boolean,
): ServiceState {
  if (inRotation.length === 0) return hasHadServer ? "down" : "unused";
  // A failing server remains beside a working one only by override.
  const hasWorkingServer = inRotation.includes("working") || inRotation.includes("agentless");
  if (inRotation.includes("failing") && !hasWorkingServer) return "failing";
  if (inRotation.includes("slow")) return "slow";
  return hasWorkingServer || inRotation.includes("leaving") ? "healthy" : "unverified";
}

/** Returns true if clients of a service in this state may get errors. */
export function isPossibleOutage(state: ServiceState): boolean {
  return state === "down" || state === "unverified" || state === "failing";
}

/** Returns true if clients of a service in this state may get errors or late responses. */
export function isTrafficProblem(state: ServiceState): boolean {
  return isPossibleOutage(state) || state === "slow";
}

/** Returns the most common reason among `members`, or undefined if none has a reason. */
export function findCommonCause(
  members: readonly (Pick<Judgement, "reason"> & { readonly node: string })[],
): CommonCause | undefined {
  const explained = members.flatMap(({ node, reason }) => (reason ? { node, reason } : []));
  const groups = groupBy(explained, ({ reason }) => reason.replace(addressPattern, ""));
  const [largest] = [...groups.values()].sort((a, b) => b.length - a.length);
  return largest && { cause: largest[0].reason, nodes: largest.map(({ node }) => node) };
}

/**
 * Whether a member that was never ready is reported as a server that failed to start. A one-off job
 * looks the same, so it is reported only if it may be why its service is down. A restarted balancer does
 * not know which services have had a server, but it sees a crash loop.
 */
export function isFailedStart(departure: NeverReadyDeparture): boolean {
  if (!departure.isServiceEmpty) return false;
  if (departure.hasHadServer || departure.hasRejoined) return true;
  // A scheduler gives each attempt a new name. So do jobs, which may have a role of their own.
  return departure.isServiceConfigured && departure.neverReadyCount > 1;
}
