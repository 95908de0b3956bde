import { formatIp } from "../../base/cluster/address.ts";
import type { Member } from "../../base/cluster/member.ts";

/** A cluster member as seen by the load balancer, either in the agent or over RPC. */
export interface LbMember extends Pick<Member, "name" | "status" | "tags"> {
  /** IP address as a string, without brackets. */
  readonly ip: string;
  /**
   * Gossip port, or undefined if unknown. No two live members have the same {@link ip} and gossip
   * port.
   */
  readonly gossipPort?: number;
  /** Whether the member is suspect and has not refuted yet. Always false over RPC. */
  readonly suspected: boolean;
  /**
   * Whether the member has just stopped responding to the local agent. Two lost packets can cause
   * this, so it counts as a suspicion only in pools whose health check can confirm it.
   */
  readonly locallySuspected?: boolean;
  /** Whether the member failed by closing its connections, which a partition does not cause. */
  readonly crashed?: boolean;
}

/** A snapshot of cluster membership. */
export interface MembershipView {
  /** Name of the local member, or an empty string if unknown. */
  readonly self: string;
  /** All known members, in no particular order. */
  readonly members: readonly LbMember[];
  /**
   * Health of the local agent. RPC does not expose the awareness score, so it is 0 in a view that
   * is built over RPC.
   */
  readonly health: {
    /** Whether the agent can reach no peers, which makes its view of other members unreliable. */
    readonly isolated: boolean;
    /**
     * Lifeguard's local health score, from 0 (healthy) to 7. A value above 0 means that the local
     * agent is degraded.
     */
    readonly awareness: number;
  };
  /**
   * Whether the agent has joined the cluster, or has no seeds to join. While this is false, the
   * view is incomplete.
   */
  readonly joined: boolean;
  /** Whether the cluster knew the agent before it started. Undefined over RPC. */
  readonly hasRestarted?: boolean | undefined;
}

/**
 * Converts a member for the load balancer. `suspected` is always false, because RPC does not expose
 * suspicion.
 */
export function toLbMember({ address, name, status, tags }: Member): LbMember {
  const { ip, port: gossipPort } = address;
  return { name, ip: formatIp(ip), gossipPort, tags, status, suspected: false };
}
