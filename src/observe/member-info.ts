import type { MemberStatus, VersionRange } from "../base/member.js";
import type { Millis } from "../base/units.js";

/**
 * The JSON representation of a member, including the local agent's measurements and suspicion
 * state.
 */
export interface MemberInfo {
  readonly name: string;
  /** Gossip address, as `ip:port`. */
  readonly address: string;
  readonly ip: string;
  readonly port: number;
  readonly status: MemberStatus;
  readonly tags: Readonly<Record<string, string>>;
  readonly protocol: VersionRange;
  readonly delegate: VersionRange;
  /**
   * RTT to the member estimated from network coordinates, or null if either coordinate is unknown.
   */
  readonly rttMillis: Millis | null;
  /** RTT of the last ping that was acked in time, or null if there was none recently. */
  readonly lastRttMillis: Millis | null;
  readonly lastAckedAt: string | null;
  /** Number of unanswered probes of this member in the event history. */
  readonly lostProbes: number;
  /**
   * Members that suspect this member, in the order in which they raised the suspicion. At most 16.
   */
  readonly suspectedBy: readonly string[];
  /** Start of the suspicion, as ISO 8601. */
  readonly suspectedSince: string | null;
}

/** Event loop delay percentiles over the last minute. */
export interface EventLoopDelays {
  readonly p50: Millis;
  readonly p99: Millis;
  readonly max: Millis;
}

/** The JSON representation of an agent's own status. */
export interface LocalAgentInfo {
  readonly name: string;
  /** Advertised address, as `ip:port`. */
  readonly address: string;
  readonly version: string;
  /** Start time, as ISO 8601. */
  readonly startedAt: string;
  /**
   * False while the agent has seeds to join and has not yet received the member list from any of
   * them.
   */
  readonly joined: boolean;
  /**
   * Whether the agent has joined, no member is suspected, and membership has not changed for two
   * seconds.
   */
  readonly settled: boolean;
  readonly encrypted: boolean;
  /** Lifeguard awareness score; 0 is healthy. */
  readonly health: number;
  /** Whether the agent expects peers but receives nothing from any of them. */
  readonly isolated: boolean;
  /**
   * Names of up to eight other alive members whose advertised address leads to this agent. Undefined
   * for older agents.
   */
  readonly addressConflicts?: readonly string[];
  readonly loopDelayMillis: EventLoopDelays;
  readonly rssBytes: number;
  readonly members: MemberCounts;
  /** Names of the balancers that this agent runs. */
  readonly balancers: readonly string[];
  /** Number of configured event handlers. */
  readonly handlers: number;
  /** Timing profile: `lan`, `wan` or `local`. */
  readonly profile: string;
  /** RPC address for local clients, as `host:port`, or an empty string if RPC is disabled. */
  readonly rpc: string;
  /** DNS listen addresses. Undefined for older agents, which do not report them. */
  readonly dns?: readonly string[];
  /** Whether RPC commands require the `rpc_auth` token. */
  readonly rpcAuth: boolean;
}

export interface MemberCounts {
  readonly alive: number;
  readonly leaving: number;
  readonly left: number;
  readonly failed: number;
  /** Number of alive members that are currently suspected. */
  readonly suspected: number;
}
