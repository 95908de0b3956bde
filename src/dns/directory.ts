import { formatIp, parseIp, toUnmappedIp } from "../base/address.js";
import { groupBy } from "../base/collections.js";
import { balancerTag } from "../base/member.js";
import type { Bytes } from "../base/units.js";
import type { LbMember } from "../lb/model.js";
import { matchesSelector, type Selector } from "../lb/selector.js";
import { holdsVirtualIp, parseVipClaim, vipClaimTag } from "../lb/vip-claim.js";
import {
  type DnsPlace,
  defaultWeight,
  type NameStanding,
  nameStandingOf,
  PlaceGroup,
  ringPointOf,
} from "./group.js";

export interface Naming {
  /** The cluster domain, in lower case and without a trailing dot. */
  readonly domain: string;
  /**
   * Configured services by lower-case, single-label name, for selections that role and tag names
   * cannot express.
   */
  readonly services: ReadonlyMap<string, Selector>;
}

/** A snapshot of the member list. */
export interface DnsView {
  /** Name of the local node. */
  readonly self: string;
  /** All known members, including failed and left ones. */
  readonly members: readonly LbMember[];
}

/**
 * The targets of an existing name. The set is empty if the name has no records or is an empty
 * non-terminal.
 */
export interface FoundGroup {
  readonly kind: "group";
  readonly group: PlaceGroup;
  /** Number of randomly chosen targets per response. Defaults to all. */
  readonly some?: number;
  /** The candidate members, or undefined if the name does not select among members. */
  readonly members?: readonly LbMember[];
}

/**
 * The result of a name lookup: `foreign` (outside our zones), `unknown` (neither the name nor any
 * subdomain exists), `zone` (the zone apex), `reverse` (PTR names of an address) or a set of
 * targets.
 */
export type NameLookup =
  | { readonly kind: "foreign" }
  | { readonly kind: "unknown" }
  | { readonly kind: "zone" }
  | { readonly kind: "reverse"; readonly names: readonly string[] }
  | FoundGroup;

/** Labels that have subdomains but no records of their own. */
const branches: ReadonlySet<string> = new Set(["node", "service", "addr", "tag", "one"]);

/** Maximum number of members returned to an agent that is looking for seeds. */
const maxSeeds = 10;

const empty: FoundGroup = { kind: "group", group: new PlaceGroup([]) };

/** A valid hostname label. Underscores are allowed because resolvers accept them. */
const hostLabel = /^[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?$/i;
const maxNameLength = 253;

/**
 * Resolves DNS names against a snapshot of the member list. Members are indexed by name and role up
 * front. Each name's targets are computed on first use and cached for all clients.
 */
export class Directory {
  readonly #naming: Naming;
  readonly #view: DnsView;
  readonly #byName = new Map<string, LbMember>();
  readonly #byRole: ReadonlyMap<string | undefined, readonly LbMember[]>;
  /**
   * Cached matches, at most one per existing name. Keys that are not derived from a role start with
   * a dot.
   */
  readonly #groups = new Map<string, FoundGroup>();
  #byTag: ReadonlyMap<string, readonly LbMember[]> | undefined;
  #byAddress: ReadonlyMap<string, readonly string[]> | undefined;
  #parents: ReadonlySet<string> | undefined;

  constructor(naming: Naming, view: DnsView) {
    this.#naming = naming;
    this.#view = view;
    for (const member of view.members) {
      const name = member.name.toLowerCase();
      if (this.#byName.get(name)?.status !== "alive") this.#byName.set(name, member);
    }
    this.#byRole = groupBy(view.members, ({ tags }) => tags.get("role")?.toLowerCase());
  }

  /** Looks up `name`, which is case-insensitive and has no trailing dot. */
  find(name: string): NameLookup {
    const { domain } = this.#naming;
    const asked = name.toLowerCase();
    if (asked === domain) return { kind: "zone" };
    if (!asked.endsWith(`.${domain}`)) return this.#reverse(asked);
    const labels = asked.slice(0, -domain.length - 1).split(".");
    return this.#oneOf(labels) ?? this.#below(labels) ?? { kind: "unknown" };
  }

  /** Returns the member's target, or the reason why it is excluded from responses. */
  nameStandingOf(member: LbMember): NameStanding {
    return nameStandingOf(member, this.#nameOf);
  }

  /**
   * Returns the SRV target name for `ip`: the member's node name if that is a valid hostname and
   * resolves to `ip`, otherwise a `HEX.addr` name.
   */
  readonly #nameOf = (member: LbMember, ip: Bytes): string => {
    const { domain } = this.#naming;
    const name = `${member.name}.node.${domain}`;
    const isKnown = this.#byName.get(member.name.toLowerCase()) === member;
    const isHost = member.name.split(".").every((label) => hostLabel.test(label));
    const isName = isKnown && isHost && name.length <= maxNameLength;
    return isName && formatIp(ip) === member.ip ? name : `${hexOf(ip)}.addr.${domain}`;
  };

  /** Handles the `one.` prefix, which limits a name to a single random target. */
  #oneOf([first, ...labels]: readonly string[]): NameLookup | undefined {
    const isLone = ["node", "addr", "ns"].includes(labels.at(-1) as string);
    if (first !== "one" || labels.length === 0 || isLone) return undefined;
    const found = this.#below(labels);
    return found === undefined || found === empty ? undefined : { ...found, some: 1 };
  }

  /**
   * Returns undefined if the name does not exist. A name that has only subdomains does exist (RFC
   * 8020).
   */
  #below(labels: readonly string[]): FoundGroup | undefined {
    const rest = labels.slice(0, -1);
    const last = labels.at(-1);
    if (last === "balancer") return this.#balancer(rest.join("."));
    if (last === "ns") return rest.length > 0 ? undefined : this.#node(this.#view.self);
    if (labels.join(".") === "_serf._tcp") return this.#seeds();
    if (rest.length === 0 && branches.has(last as string)) return empty;
    switch (last) {
      case "node":
        return this.#node(rest.join("."));
      case "addr":
        return this.#address(rest.join("."));
      case "tag":
        return this.#tag(rest);
      case "service":
        return this.#service(rest) ?? this.#valued(rest);
      default:
        return this.#service(labels);
    }
  }

  /** Resolves `ROLE`, `_ROLE._tcp`, `_ROLE._udp` and `_ROLE._VALUE`. */
  #service(labels: readonly string[]): FoundGroup | undefined {
    const [first = "", second, ...more] = labels;
    if (second === undefined) return first.startsWith("_") ? empty : this.#role(first);
    if (more.length > 0 || !first.startsWith("_") || !second.startsWith("_")) return undefined;
    if (second === "_tcp" || second === "_udp") return this.#role(first.slice(1));
    return this.#valued([second.slice(1), first.slice(1)]);
  }

  /** Resolves a role. A configured service takes precedence over members' `role` tags. */
  #role(name: string): FoundGroup | undefined {
    const selector = this.#naming.services.get(name);
    if (selector === undefined) return this.#group(name, this.#byRole.get(name));
    const isMeant = ({ tags }: LbMember): boolean => matchesSelector(selector, tags);
    return this.#groups.get(name) ?? this.#group(name, this.#view.members.filter(isMeant));
  }

  /** Resolves `VALUE.ROLE` to the members of the role that have any tag with that value. */
  #valued([value = "", role = "", ...more]: readonly string[]): FoundGroup | undefined {
    const members = more.length > 0 ? undefined : this.#role(role)?.members;
    const meant = members?.filter(({ tags }) =>
      [...tags.values()].some((one) => one.toLowerCase() === value),
    );
    if (meant === undefined || meant.length === 0) return undefined;
    return this.#group(`${value}.${role}`, meant);
  }

  /** Resolves `VALUE.KEY` to the members with that tag, regardless of role. */
  #tag(labels: readonly string[]): FoundGroup | undefined {
    this.#byTag ??= tagged(this.#view.members);
    const name = labels.join(".");
    const members = this.#byTag.get(name);
    if (members === undefined || labels.length > 2) return undefined;
    return labels.length === 1 ? empty : this.#group(`.tag.${name}`, members);
  }

  /**
   * Resolves to the members that run the named balancer (any balancer if `name` is empty), or to
   * their virtual IP if one of them holds it.
   */
  #balancer(name: string): FoundGroup | undefined {
    const keepers = this.#view.members.filter(({ tags }) => {
      const names = tags.get(balancerTag)?.toLowerCase() ?? "";
      return name === "" ? names !== "" : names.split(",").includes(name);
    });
    if (keepers.length === 0) return name === "" ? empty : undefined;
    const shared = keepers.flatMap((member) => heldBy(member) ?? []);
    if (shared.length === 0) return this.#group(`.balancer.${name}`, keepers);
    return { kind: "group", group: new PlaceGroup(shared.map((ip) => this.#placeAt(ip))) };
  }

  #node(name: string): FoundGroup | undefined {
    const member = this.#byName.get(name.toLowerCase());
    const place = member && this.#homeOf(member);
    if (place !== undefined) return { kind: "group", group: new PlaceGroup([place]) };
    this.#parents ??= new Set([...this.#byName.keys()].flatMap(parentsOf));
    return this.#parents.has(name) ? empty : undefined;
  }

  #address(hex: string): FoundGroup | undefined {
    if (!this.#addresses().has(hex)) return undefined;
    return { kind: "group", group: new PlaceGroup([this.#placeAt(Buffer.from(hex, "hex"))]) };
  }

  /** Resolves to the gossip addresses and ports of the alive members. */
  #seeds(): FoundGroup {
    const known = this.#groups.get(".serf");
    if (known !== undefined) return known;
    const places = this.#view.members.flatMap((member) => {
      const home = this.#homeOf(member);
      return home === undefined ? [] : [{ ...home, port: member.gossipPort }];
    });
    const seeds: FoundGroup = { kind: "group", group: new PlaceGroup(places), some: maxSeeds };
    this.#groups.set(".serf", seeds);
    return seeds;
  }

  #reverse(name: string): NameLookup {
    const ip = reversedIp(name);
    const names = ip && this.#addresses().get(hexOf(ip));
    if (names === undefined || names.length === 0) return { kind: "foreign" };
    return { kind: "reverse", names };
  }

  #group(key: string, members: readonly LbMember[] | undefined): FoundGroup | undefined {
    if (members === undefined) return undefined;
    let found = this.#groups.get(key);
    if (found === undefined) {
      const places = members.flatMap((member) => this.nameStandingOf(member).place ?? []);
      found = { kind: "group", group: new PlaceGroup(places), members };
      this.#groups.set(key, found);
    }
    return found;
  }

  /** Returns a target for the member's gossip address, or undefined if the member is not alive. */
  #homeOf(member: LbMember): DnsPlace | undefined {
    const ip = member.status === "alive" ? parseIp(member.ip) : undefined;
    if (ip === undefined) return undefined;
    const { name, suspected } = member;
    const place = this.#placeAt(toUnmappedIp(ip));
    return { ...place, target: this.#nameOf(member, ip), hash: ringPointOf(name), suspected };
  }

  #placeAt(ip: Bytes): DnsPlace {
    const target = `${hexOf(ip)}.addr.${this.#naming.domain}`;
    return { ip, port: undefined, weight: defaultWeight, target, hash: 0, suspected: false };
  }

  /**
   * Returns the addresses of alive members, keyed by hex, with the node names that resolve to each.
   */
  #addresses(): ReadonlyMap<string, readonly string[]> {
    if (this.#byAddress !== undefined) return this.#byAddress;
    const byAddress = new Map<string, string[]>();
    for (const member of this.#view.members) {
      const home = this.#homeOf(member);
      if (home === undefined) continue;
      addTo(byAddress, hexOf(home.ip), home.target);
      for (const ip of [parseIp(member.tags.get("lb_addr") ?? ""), heldBy(member)]) {
        if (ip !== undefined && !byAddress.has(hexOf(ip))) byAddress.set(hexOf(ip), []);
      }
    }
    this.#byAddress = byAddress;
    return byAddress;
  }
}

/** Returns the virtual IP that the member currently holds, if any. */
function heldBy({ status, tags }: LbMember): Bytes | undefined {
  const claim = status === "alive" ? parseVipClaim(tags.get(vipClaimTag)) : undefined;
  const ip = claim && holdsVirtualIp(claim.state) ? parseIp(claim.address) : undefined;
  return ip && toUnmappedIp(ip);
}

/** Indexes members by `value.key` and by `key` alone. */
function tagged(members: readonly LbMember[]): ReadonlyMap<string, readonly LbMember[]> {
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
function parentsOf(name: string): string[] {
  const labels = name.split(".");
  return labels.slice(1).map((_, index) => labels.slice(index + 1).join("."));
}

function hexOf(ip: Bytes): string {
  return Buffer.from(toUnmappedIp(ip)).toString("hex");
}

/** Parses a reverse lookup name into its address (RFC 1035 section 3.5, RFC 3596 section 2.5). */
function reversedIp(name: string): Bytes | undefined {
  const [, ipv4] = /^((?:\d{1,3}\.){4})in-addr\.arpa$/.exec(name) ?? [];
  if (ipv4 !== undefined) return parseIp(ipv4.slice(0, -1).split(".").reverse().join("."));
  const [, ipv6] = /^((?:[\da-f]\.){32})ip6\.arpa$/.exec(name) ?? [];
  if (ipv6 === undefined) return undefined;
  return Buffer.from(ipv6.split(".").reverse().join(""), "hex");
}
