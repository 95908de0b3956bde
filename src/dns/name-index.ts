import { formatIp, parseIp, unmapIpv4 } from "../base/address.js";
import { groupBy } from "../base/collections.js";
import { balancerTagName } from "../base/member.js";
import type { Bytes } from "../base/units.js";
import type { LbMember } from "../lb/model.js";
import { matchesSelector, type TagSelector } from "../lb/selector.js";
import { holdsVirtualIp, parseVipClaim, vipClaimTag } from "../lb/vip-claim.js";
import {
  computeHashRingPosition,
  type DnsEligibility,
  type DnsTarget,
  DnsTargetSet,
  defaultDnsWeight,
  evaluateDnsEligibility,
} from "./targets.js";

export interface DnsNamingConfig {
  /** The cluster domain, in lower case and without a trailing dot. */
  readonly domain: string;
  /**
   * The configured services, keyed by lower-case single-label name. A service selects members by
   * tags in ways that the built-in role and tag names cannot.
   */
  readonly services: ReadonlyMap<string, TagSelector>;
}

/** A snapshot of the member list. */
export interface DnsMembershipSnapshot {
  /** Name of the local node. */
  readonly self: string;
  /** All known members, including failed and left ones. */
  readonly members: readonly LbMember[];
}

/**
 * The targets of an existing name. The set is empty if the name has no records or is an empty
 * non-terminal.
 */
export interface DnsTargetMatch {
  readonly kind: "group";
  readonly targetSet: DnsTargetSet;
  /** Number of randomly chosen targets per response. Defaults to all. */
  readonly maxTargets?: number;
  /** The candidate members, or undefined if the name does not select among members. */
  readonly members?: readonly LbMember[];
}

/**
 * The result of a name lookup: `foreign` (outside our zones), `unknown` (neither the name nor any
 * subdomain exists), `zone` (the zone apex), `reverse` (PTR names of an address) or a set of
 * targets.
 */
export type DnsLookupResult =
  | { readonly kind: "foreign" }
  | { readonly kind: "unknown" }
  | { readonly kind: "zone" }
  | { readonly kind: "reverse"; readonly names: readonly string[] }
  | DnsTargetMatch;

/** Labels that have subdomains but no records of their own. */
const emptyNonTerminals: ReadonlySet<string> = new Set(["node", "service", "addr", "tag", "one"]);

/** Maximum number of members returned to an agent that is looking for seeds. */
const maxSeeds = 10;

const emptyMatch: DnsTargetMatch = { kind: "group", targetSet: new DnsTargetSet([]) };

/** A valid hostname label. Underscores are allowed because resolvers accept them. */
const hostLabelPattern = /^[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?$/i;
const maxNameLength = 253;

/**
 * Resolves DNS names against a snapshot of the member list. Members are indexed by name and role up
 * front. Each name's targets are computed on first use and cached for all clients.
 */
export class DnsNameIndex {
  readonly #naming: DnsNamingConfig;
  readonly #view: DnsMembershipSnapshot;
  readonly #byName = new Map<string, LbMember>();
  readonly #byRole: ReadonlyMap<string | undefined, readonly LbMember[]>;
  /**
   * Cached lookup results, at most one per existing name. Keys for names other than roles start
   * with a dot, so that they cannot collide with role names.
   */
  readonly #matches = new Map<string, DnsTargetMatch>();
  #byTag: ReadonlyMap<string, readonly LbMember[]> | undefined;
  #byAddress: ReadonlyMap<string, readonly string[]> | undefined;
  #parents: ReadonlySet<string> | undefined;

  constructor(naming: DnsNamingConfig, view: DnsMembershipSnapshot) {
    this.#naming = naming;
    this.#view = view;
    for (const member of view.members) {
      const name = member.name.toLowerCase();
      if (this.#byName.get(name)?.status !== "alive") this.#byName.set(name, member);
    }
    this.#byRole = groupBy(view.members, ({ tags }) => tags.get("role")?.toLowerCase());
  }

  /** Looks up `name`, which is case-insensitive and has no trailing dot. */
  find(name: string): DnsLookupResult {
    const { domain } = this.#naming;
    const lowerName = name.toLowerCase();
    if (lowerName === domain) return { kind: "zone" };
    if (!lowerName.endsWith(`.${domain}`)) return this.#findReverse(lowerName);
    const labels = lowerName.slice(0, -domain.length - 1).split(".");
    return this.#findOne(labels) ?? this.#findInZone(labels) ?? { kind: "unknown" };
  }

  /** Returns the member's target, or the reason why it is excluded from responses. */
  evaluate(member: LbMember): DnsEligibility {
    return evaluateDnsEligibility(member, this.#getTargetName);
  }

  /**
   * Returns the SRV target name for `ip`: the member's node name if that is a valid hostname and
   * resolves to `ip`, otherwise a `HEX.addr` name.
   */
  readonly #getTargetName = (member: LbMember, ip: Bytes): string => {
    const { domain } = this.#naming;
    const name = `${member.name}.node.${domain}`;
    const isKnown = this.#byName.get(member.name.toLowerCase()) === member;
    const isHost = member.name.split(".").every((label) => hostLabelPattern.test(label));
    const isUsable = isKnown && isHost && name.length <= maxNameLength;
    return isUsable && formatIp(ip) === member.ip ? name : `${ipToHex(ip)}.addr.${domain}`;
  };

  /** Handles the `one.` prefix, which limits a name to a single random target. */
  #findOne([first, ...labels]: readonly string[]): DnsLookupResult | undefined {
    const isSingleTarget = ["node", "addr", "ns"].includes(labels.at(-1) as string);
    if (first !== "one" || labels.length === 0 || isSingleTarget) return undefined;
    const match = this.#findInZone(labels);
    return match === undefined || match === emptyMatch ? undefined : { ...match, maxTargets: 1 };
  }

  /**
   * Returns undefined if the name does not exist. A name that has only subdomains does exist (RFC
   * 8020).
   */
  #findInZone(labels: readonly string[]): DnsTargetMatch | undefined {
    const rest = labels.slice(0, -1);
    const last = labels.at(-1);
    if (last === "balancer") return this.#findBalancer(rest.join("."));
    if (last === "ns") return rest.length > 0 ? undefined : this.#findNode(this.#view.self);
    if (labels.join(".") === "_serf._tcp") return this.#findSeeds();
    if (rest.length === 0 && emptyNonTerminals.has(last as string)) return emptyMatch;
    switch (last) {
      case "node":
        return this.#findNode(rest.join("."));
      case "addr":
        return this.#findAddress(rest.join("."));
      case "tag":
        return this.#findTag(rest);
      case "service":
        return this.#findService(rest) ?? this.#findByTagValue(rest);
      default:
        return this.#findService(labels);
    }
  }

  /** Resolves `ROLE`, `_ROLE._tcp`, `_ROLE._udp` and `_ROLE._VALUE`. */
  #findService(labels: readonly string[]): DnsTargetMatch | undefined {
    const [first = "", second, ...extra] = labels;
    if (second === undefined) return first.startsWith("_") ? emptyMatch : this.#findRole(first);
    if (extra.length > 0 || !first.startsWith("_") || !second.startsWith("_")) return undefined;
    if (second === "_tcp" || second === "_udp") return this.#findRole(first.slice(1));
    return this.#findByTagValue([second.slice(1), first.slice(1)]);
  }

  /** Resolves a role. A configured service takes precedence over members' `role` tags. */
  #findRole(name: string): DnsTargetMatch | undefined {
    const selector = this.#naming.services.get(name);
    if (selector === undefined) return this.#getOrCreateMatch(name, this.#byRole.get(name));
    const isSelected = ({ tags }: LbMember): boolean => matchesSelector(selector, tags);
    return (
      this.#matches.get(name) ?? this.#getOrCreateMatch(name, this.#view.members.filter(isSelected))
    );
  }

  /** Resolves `VALUE.ROLE` to the members of the role that have any tag with that value. */
  #findByTagValue([value = "", role = "", ...extra]: readonly string[]):
    | DnsTargetMatch
    | undefined {
    const members = extra.length > 0 ? undefined : this.#findRole(role)?.members;
    const selected = members?.filter(({ tags }) =>
      [...tags.values()].some((tagValue) => tagValue.toLowerCase() === value),
    );
    if (selected === undefined || selected.length === 0) return undefined;
    return this.#getOrCreateMatch(`${value}.${role}`, selected);
  }

  /** Resolves `VALUE.KEY` to the members with that tag, regardless of role. */
  #findTag(labels: readonly string[]): DnsTargetMatch | undefined {
    this.#byTag ??= indexByTag(this.#view.members);
    const name = labels.join(".");
    const members = this.#byTag.get(name);
    if (members === undefined || labels.length > 2) return undefined;
    return labels.length === 1 ? emptyMatch : this.#getOrCreateMatch(`.tag.${name}`, members);
  }

  /**
   * Resolves to the members that run the named balancer (any balancer if `name` is empty), or to
   * their virtual IP if one of them holds it.
   */
  #findBalancer(name: string): DnsTargetMatch | undefined {
    const balancerMembers = this.#view.members.filter(({ tags }) => {
      const names = tags.get(balancerTagName)?.toLowerCase() ?? "";
      return name === "" ? names !== "" : names.split(",").includes(name);
    });
    if (balancerMembers.length === 0) return name === "" ? emptyMatch : undefined;
    const virtualIps = balancerMembers.flatMap((member) => getHeldVirtualIp(member) ?? []);
    if (virtualIps.length === 0)
      return this.#getOrCreateMatch(`.balancer.${name}`, balancerMembers);
    return {
      kind: "group",
      targetSet: new DnsTargetSet(virtualIps.map((ip) => this.#createAddressTarget(ip))),
    };
  }

  #findNode(name: string): DnsTargetMatch | undefined {
    const member = this.#byName.get(name.toLowerCase());
    const target = member && this.#getGossipTarget(member);
    if (target !== undefined) return { kind: "group", targetSet: new DnsTargetSet([target]) };
    this.#parents ??= new Set([...this.#byName.keys()].flatMap(getParentNames));
    return this.#parents.has(name) ? emptyMatch : undefined;
  }

  #findAddress(hex: string): DnsTargetMatch | undefined {
    if (!this.#getAddressIndex().has(hex)) return undefined;
    return {
      kind: "group",
      targetSet: new DnsTargetSet([this.#createAddressTarget(Buffer.from(hex, "hex"))]),
    };
  }

  /** Resolves to the gossip addresses and ports of the alive members. */
  #findSeeds(): DnsTargetMatch {
    const cached = this.#matches.get(".serf");
    if (cached !== undefined) return cached;
    const targets = this.#view.members.flatMap((member) => {
      const gossipTarget = this.#getGossipTarget(member);
      return gossipTarget === undefined ? [] : [{ ...gossipTarget, port: member.gossipPort }];
    });
    const seeds: DnsTargetMatch = {
      kind: "group",
      targetSet: new DnsTargetSet(targets),
      maxTargets: maxSeeds,
    };
    this.#matches.set(".serf", seeds);
    return seeds;
  }

  #findReverse(name: string): DnsLookupResult {
    const ip = parseReverseName(name);
    const names = ip && this.#getAddressIndex().get(ipToHex(ip));
    if (names === undefined || names.length === 0) return { kind: "foreign" };
    return { kind: "reverse", names };
  }

  #getOrCreateMatch(
    key: string,
    members: readonly LbMember[] | undefined,
  ): DnsTargetMatch | undefined {
    if (members === undefined) return undefined;
    let match = this.#matches.get(key);
    if (match === undefined) {
      const targets = members.flatMap((member) => this.evaluate(member).target ?? []);
      match = { kind: "group", targetSet: new DnsTargetSet(targets), members };
      this.#matches.set(key, match);
    }
    return match;
  }

  /** Returns a target for the member's gossip address, or undefined if the member is not alive. */
  #getGossipTarget(member: LbMember): DnsTarget | undefined {
    const ip = member.status === "alive" ? parseIp(member.ip) : undefined;
    if (ip === undefined) return undefined;
    const { name, suspected } = member;
    const base = this.#createAddressTarget(unmapIpv4(ip));
    return {
      ...base,
      target: this.#getTargetName(member, ip),
      hash: computeHashRingPosition(name),
      suspected,
    };
  }

  #createAddressTarget(ip: Bytes): DnsTarget {
    const target = `${ipToHex(ip)}.addr.${this.#naming.domain}`;
    return { ip, port: undefined, weight: defaultDnsWeight, target, hash: 0, suspected: false };
  }

  /**
   * Returns the addresses of alive members, keyed by hex, with the node names that resolve to each.
   */
  #getAddressIndex(): ReadonlyMap<string, readonly string[]> {
    if (this.#byAddress !== undefined) return this.#byAddress;
    const byAddress = new Map<string, string[]>();
    for (const member of this.#view.members) {
      const gossipTarget = this.#getGossipTarget(member);
      if (gossipTarget === undefined) continue;
      addTo(byAddress, ipToHex(gossipTarget.ip), gossipTarget.target);
      for (const ip of [parseIp(member.tags.get("lb_addr") ?? ""), getHeldVirtualIp(member)]) {
        if (ip !== undefined && !byAddress.has(ipToHex(ip))) byAddress.set(ipToHex(ip), []);
      }
    }
    this.#byAddress = byAddress;
    return byAddress;
  }
}

/** Returns the virtual IP that the member currently holds, if any. */
function getHeldVirtualIp({ status, tags }: LbMember): Bytes | undefined {
  const claim = status === "alive" ? parseVipClaim(tags.get(vipClaimTag)) : undefined;
  const ip = claim && holdsVirtualIp(claim.state) ? parseIp(claim.address) : undefined;
  return ip && unmapIpv4(ip);
}

/** Indexes members by `value.key` and by `key` alone. */
function indexByTag(members: readonly LbMember[]): ReadonlyMap<string, readonly LbMember[]> {
  const byTag = new Map<string, LbMember[]>();
  for (const member of members) {
    for (const [key, value] of member.tags) {
      for (const name of [key, `${value}.${key}`]) addTo(byTag, name.toLowerCase(), member);
    }
  }
  return byTag;
}

function addTo<T>(lists: Map<string, T[]>, key: string, item: T): void {
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [item]);
  else list.push(item);
}

/** Returns the parent domains of a name: `b.c` and `c` for `a.b.c`. */
function getParentNames(name: string): string[] {
  const labels = name.split(".");
  return labels.slice(1).map((_, index) => labels.slice(index + 1).join("."));
}

function ipToHex(ip: Bytes): string {
  return Buffer.from(unmapIpv4(ip)).toString("hex");
}

/** Parses a reverse lookup name into its address (RFC 1035 section 3.5, RFC 3596 section 2.5). */
function parseReverseName(name: string): Bytes | undefined {
  const [, ipv4] = /^((?:\d{1,3}\.){4})in-addr\.arpa$/.exec(name) ?? [];
  if (ipv4 !== undefined) return parseIp(ipv4.slice(0, -1).split(".").reverse().join("."));
  const [, ipv6] = /^((?:[\da-f]\.){32})ip6\.arpa$/.exec(name) ?? [];
  if (ipv6 === undefined) return undefined;
  return Buffer.from(ipv6.split(".").reverse().join(""), "hex");
}
