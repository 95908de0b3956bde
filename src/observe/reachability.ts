import { getErrnoCode } from "../base/system-errors.js";
import type { ApplicationReport } from "./agent-setup.js";

/**
 * Outcome of a reachability check with a SWIM ping: `answers` (acked), `refused` (no process
 * listens on the port), `unreachable` (no route), `silent` (timed out) or `mute` (connected but no
 * reply, because the peer has different keys or is not an agent).
 */
export type PingOutcome = "answers" | "refused" | "unreachable" | "silent" | "mute";

/**
 * System error codes that mean there is no route to an address, or that using it is not permitted.
 */
const unreachableCodes = ["EHOSTUNREACH", "ENETUNREACH", "EADDRNOTAVAIL", "EACCES", "EPERM"];

/** Maps a socket error to the reachability of the target address. */
export function classifySocketError(error: unknown): "refused" | "unreachable" | "silent" {
  const code = getErrnoCode(error) ?? "";
  if (code === "ECONNREFUSED") return "refused";
  return unreachableCodes.includes(code) ? "unreachable" : "silent";
}

/** The TCP and UDP reachability of a member's gossip address from one node. */
export interface Reachability {
  /** The address that the checking node has on record, as `ip:port`. */
  readonly address: string;
  readonly tcp: PingOutcome;
  readonly udp: PingOutcome;
}

/** Whether an agent's advertised address is right for the path to one peer. */
export interface AddressDiagnosis {
  /**
   * - `correct`: the agent listens on the address, and the peer sees it or shares its subnet.
   * - `nat`: the peer sees an address that is neither advertised nor one of this host's.
   * - `other-network`: the address belongs to this host, but the peer is reached from another one.
   * - `foreign`: the address does not belong to this host, although there is no NAT on the path.
   * - `forwarded`: the address may be right, but works only through port forwarding.
   * - `self`: the peer's address leads to this agent.
   * - `unknown`: the peer does not report what it sees, so NAT cannot be ruled out.
   */
  readonly verdict:
    | "correct"
    | "nat"
    | "other-network"
    | "foreign"
    | "forwarded"
    | "self"
    | "unknown";
  /** The advertised address, as `ip:port`. */
  readonly advertised: string;
  /** The IP address that the peer sees or, if it does not report one, the route's source address. */
  readonly seenAs: string | null;
}

/** The result of probing the path from an agent to a peer. */
export interface PathDiagnosis {
  readonly reach: Reachability;
  /** The diagnosis of the probing agent's own address. Undefined for older agents. */
  readonly local?: AddressDiagnosis;
}

/** The result of resolving a seed and probing its addresses. */
export interface SeedProbe {
  /** The seed, as written in the configuration. */
  readonly seed: string;
  /** The reason that the seed did not resolve, or null if it did. */
  readonly error: string | null;
  readonly targets: readonly SeedTarget[];
}

export interface SeedTarget extends PathDiagnosis {
  readonly ip: string;
  readonly port: number;
  /** Whether the seed ignored an encrypted ping but answered an unencrypted one. */
  readonly isPlaintext: boolean;
}

/** The listening state of a TCP port, as reported by the host itself. */
export interface HostPortStatus {
  readonly port: number;
  /**
   * `loopback` means that only local clients can connect; `unknown` means that the host cannot
   * determine the state.
   */
  readonly listens: "yes" | "loopback" | "no" | "unknown";
  /** The host's other listening ports that accept remote connections. At most 16. */
  readonly others: readonly number[];
}

/** Name of the query that members use to check each other's reachability. */
export const reachabilityQueryName = "gossipd-reach";

/**
 * JSON payload of the reachability query. It names a member instead of an address, so that a
 * responder cannot be made to connect to an arbitrary host.
 */
export interface ReachabilityRequest {
  /** Name of the member whose gossip address should be checked. */
  readonly node?: string;
  /** TCP port to check on the responder's host. */
  readonly port?: number;
  /**
   * If set, the responder returns the diagnostic findings for its supervised application, starting
   * at this index.
   */
  readonly application?: number;
}

/** JSON response to a {@link ReachabilityRequest}. */
export interface ReachabilityResponse {
  /** The responder's wall-clock time, in milliseconds since the Unix epoch. */
  readonly now: number;
  /** Number of members that the responder considers alive, including itself. */
  readonly alive: number;
  /**
   * The reachability of the requested member, or null if none was requested or the responder does
   * not know it.
   */
  readonly reach: Reachability | null;
  readonly port: HostPortStatus | null;
  /**
   * The problems of the responder's application. Null if it supervises none, and undefined if they
   * were not requested or the responder is an older version.
   */
  readonly application?: ApplicationReport | null;
}
