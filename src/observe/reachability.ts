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
