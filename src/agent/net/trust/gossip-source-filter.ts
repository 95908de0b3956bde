import { type Address, formatAddress, formatIp } from "../../../base/cluster/address.ts";
import type { IpMatcher } from "../../../base/cluster/ip-ranges.ts";
import type { Member } from "../../../base/cluster/member.ts";
import { setLruEntry } from "../../../base/collections.ts";
import type { StructuredLogger } from "../../../base/log.ts";
import { type Instant, type Millis, minutes } from "../../../base/units.ts";
import type { SourceFilter } from "../../../swim/host.ts";
import { RefusalWarningLimiter } from "./refusal-warning-limiter.ts";
import {
  createGossipTrustMatcher,
  findAddressRefusal,
  type TrustSettings,
} from "./trusted-networks.ts";

export interface GossipSourceFilterDeps {
  readonly log: StructuredLogger;
  readonly now: () => Instant;
  readonly getLocalAddress: () => Address;
  readonly listMembers: () => readonly Member[];
}

/** Maximum number of refused addresses to remember. The least recent is evicted first. */
const maxRefusedSources = 8;

/** How long a refusal is reported. A host that wants to join tries again much sooner. */
const refusalLifetime: Millis = minutes(10);

/**
 * Admits gossip only from trusted networks and from members, unless a key is enforced. This is an
 * extension of Serf.
 *
 * Problem. Without a key, any host that reaches the gossip port can join and receive a pool's traffic.
 *
 * Mechanism. Packets from other sources are dropped, and their streams get an error that names the
 * remedy. A member at an untrusted address is admitted, because a seed or a trusted source has
 * introduced it, and it would keep being suspected if its packets were dropped.
 *
 * How it can go wrong. A proxy can hide the source, the source of a packet can be forged, and a member
 * that runs Serf or an earlier release introduces anyone.
 *
 * Listing `0.0.0.0/0` and `::/0` in `trusted_networks` disables the extension.
 */
export class GossipSourceFilter implements SourceFilter {
  readonly #settings: TrustSettings;
  readonly #deps: GossipSourceFilterDeps;
  readonly #isTrusted: IpMatcher;
  // Separate budgets keep a port scanner from suppressing the warnings about this agent's own joins.
  readonly #inboundWarnings = new RefusalWarningLimiter();
  readonly #outboundWarnings = new RefusalWarningLimiter();
  /** When each of up to {@link maxRefusedSources} IP addresses was last refused. */
  readonly #refusedAt = new Map<string, Instant>();
  /** The IP addresses of the members that have not left. Invalidated by every membership change. */
  #memberIps: ReadonlySet<string> | undefined;

  constructor(settings: TrustSettings, deps: GossipSourceFilterDeps) {
    this.#settings = settings;
    this.#deps = deps;
    this.#isTrusted = createGossipTrustMatcher(settings);
  }

  onMembersChanged(): void {
    this.#memberIps = undefined;
  }

  admits({ ip }: Address): boolean {
    if (this.#isTrusted(ip)) return true;
    const from = formatIp(ip);
    if (this.#isMemberIp(from)) return true;
    const now = this.#deps.now();
    setLruEntry(this.#refusedAt, from, now, maxRefusedSources);
    if (this.#inboundWarnings.tryReport(now, from))
      this.#deps.log.warn(
        { from },
        "refused gossip from a public address; if that host belongs to the cluster, give every member the same encryption key, or add its address to trusted_networks",
      );
    return false;
  }

  /** Returns the IP addresses whose gossip has been refused recently, and would be again. */
  listRefusedSources(): readonly string[] {
    const since = this.#deps.now() - refusalLifetime;
    return [...this.#refusedAt].flatMap(([ip, at]) =>
      at > since && !this.#isMemberIp(ip) ? ip : [],
    );
  }

  /**
   * Refuses a join between two untrusted addresses. It would succeed while the seed runs an earlier
   * release, and the cluster would split only when that is upgraded too.
   */
  findJoinRefusal(target: Address): string | undefined {
    if (this.#isTrusted(target.ip)) return undefined;
    const refusal = findAddressRefusal(this.#settings, this.#deps.getLocalAddress().ip);
    if (refusal === undefined) return undefined;
    // Only the failures of the initial join are logged elsewhere.
    this.#warnAboutPeer(
      target,
      "not joining a public address; give every member the same encryption key, or list the addresses of all members in trusted_networks",
    );
    return refusal;
  }

  onRefusedBy(peer: Address): void {
    this.#warnAboutPeer(
      peer,
      "another agent refuses gossip from this host's public address; give every member the same encryption key, or add this host's address to that agent's trusted_networks",
    );
  }

  /** A failed member may be across a partition, but the address of one that has left can be reassigned. */
  #isMemberIp(ip: string): boolean {
    this.#memberIps ??= new Set(
      this.#deps
        .listMembers()
        .filter(({ status }) => status !== "left")
        .map(({ address }) => formatIp(address.ip)),
    );
    return this.#memberIps.has(ip);
  }

  #warnAboutPeer(peer: Address, message: string): void {
    const { log, now } = this.#deps;
    const address = formatAddress(peer);
    if (this.#outboundWarnings.tryReport(now(), address)) log.warn({ address }, message);
  }
}
