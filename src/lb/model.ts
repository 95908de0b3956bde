import { formatIp } from "../base/address.js";
import { compareTexts } from "../base/compare-texts.js";
import type { Member } from "../base/member.js";
import type { Instant, Millis } from "../base/units.js";

/** A member of the cluster as the load balancer's part sees it: from the agent, or over its RPC. */
export interface LbMember extends Pick<Member, "name" | "status" | "tags"> {
  /** As text, without brackets. */
  readonly ip: string;
  /** With {@link ip} where only one member can be; undefined if it is not known. */
  readonly gossipPort?: number;
  /** A member suspects it, and that has not been refuted yet. Never known over RPC. */
  readonly suspected: boolean;
}

/** All that is known of the cluster at one instant. */
export interface View {
  /** The name of the balancer's own member; empty if unknown. */
  readonly self: string;
  /** Every member that is remembered, in no particular order. */
  readonly members: readonly LbMember[];
  /** What the agent thinks of itself; over RPC always well. */
  readonly health: {
    /** It hears no other member: what it thinks of others is worth nothing. */
    readonly isolated: boolean;
    /** Lifeguard's local health, 0 (well) to 8: above 0 it is slow itself. */
    readonly awareness: number;
  };
  /** It has joined the members it should join, or has none to join; a view before that is no view. */
  readonly joined: boolean;
}

/**
 * What may be done with a server. `ready`: it gets requests. `drain`: it gets no new ones, those under
 * way end in peace, then it is out. `out`: it gets none from now on, and its sessions are ended, so
 * that they can be tried elsewhere.
 */
export type Admission = (typeof admissions)[number];
export const admissions = ["ready", "drain", "out"] as const;

/** Why a server is admitted as it is; told to people, by `lb status` and in the log. */
export type Cause = (typeof causes)[number];
export const causes = [
  "alive",
  "suspected",
  "failed",
  "left",
  "draining",
  "maintenance",
  "starting",
  "damped",
  "pending",
  "disputed",
  "held",
  "rival",
  "overridden",
] as const;

/** A server that a pool should have. Its identity is node, ip and port: another address is another server. */
export interface Server {
  readonly node: string;
  /** As text, without brackets; checked. */
  readonly ip: string;
  /** 1 to 65535. */
  readonly port: number;
  /** 0 to 256; of those that are not ready what it would have. */
  readonly weight: number;
  readonly admission: Admission;
  readonly cause: Cause;
  /** For templates; checked. */
  readonly tags: ReadonlyMap<string, string>;
}

export interface Pool {
  readonly name: string;
  /** Sorted by node, then ip, then port. A server that is not in the list is to go as in a drain. */
  readonly servers: readonly Server[];
  /** True until a member has served it: what others put in its place stays till then. */
  readonly awaited?: boolean;
}

/** A member that matches a pool and cannot be in it. */
export interface MemberRefusal {
  readonly pool: string;
  readonly node: string;
  /** One line: what is wrong, and what would be right. */
  readonly reason: string;
}

/** Something that keeps the pools from being what the members say, for now. */
export interface Hold {
  readonly pool: string;
  readonly kind:
    | "warm-up"
    | "takeover"
    | "mass loss"
    | "last server"
    | "isolated"
    | "damped"
    | "no single primary";
  /** The members whom it concerns, sorted. */
  readonly nodes: readonly string[];
  /** One line: why, and what would end it. */
  readonly reason: string;
  /** When it ends by itself; undefined if only a better view or an operator ends it. */
  readonly until: Instant | undefined;
}

/** What a balancer should serve; equal views give equal ones. */
export interface Desired {
  /** In the order of the configuration. */
  readonly pools: readonly Pool[];
  /** 12 hex digits of a hash over {@link pools}: equal everywhere for equal pools. */
  readonly version: string;
  readonly refused: readonly MemberRefusal[];
  readonly holds: readonly Hold[];
  /** True if nothing may be written or applied now: there is no view yet (warm-up). */
  readonly frozen: boolean;
}

/** A server as the proxy has it. */
export interface ServedServer {
  readonly pool: string;
  /** What the proxy calls it: `s01`. */
  readonly name: string;
  /** Whose it is, if that is known; undefined for a free slot. */
  readonly node: string | undefined;
  readonly ip: string;
  readonly port: number;
  readonly weight: number;
  readonly state: "ready" | "drain" | "maint";
  /** What the proxy's own checks say; true if there are none. */
  readonly up: boolean;
  /** Requests or sessions that are under way. */
  readonly inUse: number;
  /** Connections to it that are kept for later requests. undefined: the proxy does not tell. */
  readonly idle?: number;
  /** How long ago it last began or ceased to serve. undefined: the proxy does not tell. */
  readonly unchangedFor?: Millis;
}

/** What the proxy said when it was asked. */
export interface ProxyObservation {
  /** Why it cannot be asked, in one line; undefined if it answered. All else is empty then. */
  readonly trouble: string | undefined;
  /** Names the process that serves now: another one after each restart and each reload. Empty: not known. */
  readonly process: string;
  /** True if the file surely got its present content after the process began, which has loaded another one. */
  readonly isOutdated?: boolean;
  /** True if it cannot list its servers, as an HAProxy without a runtime socket. */
  readonly isBlind?: boolean;
  /** Sorted by pool and name. */
  readonly servers: readonly ServedServer[];
  /** Processes of earlier configurations that still serve their last connections. */
  readonly lingering: number;
}

/** One thing to be done with a proxy that runs. */
export interface Step {
  /** For people, one line: `web/s03: drain (web3, suspected)`. */
  readonly words: string;
  /** Keeps requests from a server that is dead or may be: done before the file is written. */
  readonly urgent: boolean;
  /** What the proxy is told, if it is told by commands. */
  readonly commands: readonly string[];
}

/** How to get from what is served to what should be. */
export interface ProxyPlan {
  /** In the order in which they must be done, the urgent ones first. */
  readonly steps: readonly Step[];
  /** Why the file has to be loaded anew, in one line; undefined if it need not. */
  readonly reload: string | undefined;
  /** What is under way and needs nothing but time, one line each: `web/s04: 3 requests under way`. */
  readonly waits: readonly string[];
  /** When to look again because of {@link waits}. */
  readonly lookAgain: Millis | undefined;
}

/** The observation of a proxy that cannot be asked. */
export function unobserved(trouble: string): ProxyObservation {
  return { trouble, process: "", servers: [], lingering: 0 };
}

/** The order of servers in an observation. */
export function byPoolAndName(one: ServedServer, other: ServedServer): number {
  return compareTexts(one.pool, other.pool) || compareTexts(one.name, other.name);
}

/** What makes a server of a pool the same one; none of its parts can contain the blank. */
export function serverKey({ node, ip, port }: Pick<ServedServer, "node" | "ip" | "port">): string {
  return `${node} ${ip} ${port}`;
}

export function getsRequests({ admission, weight }: Server): boolean {
  return admission === "ready" && weight > 0;
}

/** Whether `one` gets less than `other`. */
export function getsLess(one: Server, other: Server): boolean {
  return admissions.indexOf(one.admission) > admissions.indexOf(other.admission);
}

/** The servers of a pool by {@link serverKey}; none if there is no such pool. */
export function serversIn(desired: Desired, pool: string): Map<string, Server> {
  const servers = desired.pools.find(({ name }) => name === pool)?.servers ?? [];
  return new Map(servers.map((server) => [serverKey(server), server]));
}

/** A member as the load balancer sees it, unless it is suspected: over RPC nothing is known of that. */
export function lbMember({ address, name, status, tags }: Member): LbMember {
  const { ip, port: gossipPort } = address;
  return { name, ip: formatIp(ip), gossipPort, tags, status, suspected: false };
}
