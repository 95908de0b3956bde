import { groupBy } from "../../base/collections.ts";
import { compareStrings, sortEntriesByKey } from "../../base/text/compare-strings.ts";
import { formatTruncatedList } from "../../base/text/format-text.ts";
import type { ServicesConfig } from "../config/config.ts";
import { getServicePoolName } from "../config/service-pools.ts";
import {
  type DesiredService,
  type MemberRejection,
  serviceClaimsPool,
} from "../model/desired-state.ts";
import {
  expandHostPattern,
  isDnsLabel,
  isHostName,
  matchesHostPattern,
  toLowerCaseHost,
} from "../model/host-names.ts";
import type { LbMember } from "../model/membership-view.ts";
import { matchesSelector } from "../model/selector.ts";
import {
  quoteUntrusted,
  sanitizeLine,
  type ValidationResult,
  validateTagValue,
} from "../model/validation.ts";
import type { MembersByName } from "./candidates.ts";

// Decides which services exist and which hosts they get. Members choose their own tags, so every
// value is untrusted, and a rejected claim must have no effect on the other services.

/** The tag with which a member claims an additional host for its service. */
const hostTag = "host";

/** Maximum number of hosts that the members of one service can claim with their tags. */
export const maxTaggedHosts = 16;

/** A service from the previous decision, with the hosts that it holds. */
export interface KnownService extends Pick<DesiredService, "name" | "hosts"> {
  /**
   * The hosts whose claims this process has seen. A restarted agent does not learn of the members
   * that have left, so the member list cannot show that the claim on any other host was withdrawn.
   */
  readonly confirmedHosts?: readonly string[];
}

export interface ResolvedServices {
  /** The known and the new services, sorted by name. */
  readonly services: readonly DesiredService[];
  /** Names of the services that have an alive member. */
  readonly announced: ReadonlySet<string>;
  /** The hosts that an announced service keeps although none of its alive members claims them. */
  readonly unclaimedHosts: ReadonlySet<string>;
  /** At most one entry per member, sorted by name. */
  readonly rejections: readonly MemberRejection[];
}

/** One service's claim on a host. */
interface HostClaim {
  readonly service: string;
  readonly host: string;
  /** The alive members that make the claim. */
  readonly members: readonly LbMember[];
  /** Whether the service had the host in the previous decision. */
  readonly isHeld: boolean;
}

/** Members by the service name in their tags. */
type Groups = ReadonlyMap<string, readonly LbMember[]>;

type Reject = (members: readonly LbMember[], reason: string) => void;

/**
 * Returns the services that result from the tags of the alive members and from the `known` services.
 *
 * A known service keeps its place and the hosts that its members claim, including the members that
 * have failed or left. It also keeps its unconfirmed hosts, and all of its hosts while it has no
 * alive member. The caller decides when to forget a service or an unclaimed host. The result does
 * not depend on the order of any input, so balancers with the same members and known services
 * decide alike.
 */
export function resolveServices(
  config: ServicesConfig,
  members: MembersByName,
  known: readonly KnownService[],
): ResolvedServices {
  const reasons = new Map<string, string[]>();
  const reject: Reject = (rejected, reason) => {
    for (const { name } of rejected) reasons.getOrInsert(name, []).push(reason);
  };
  const knownByName = new Map(known.map((service) => [service.name, service]));
  const byName = groupByServiceName(config, members);
  const groups = selectAnnounced(config, byName, reject);
  const names = admitServices(config, groups, knownByName, reject);
  const claims = names.flatMap((name) => {
    const service = knownByName.get(name) ?? { name, hosts: [] };
    return listHostClaims(config, service, byName.get(name) ?? [], reject);
  });
  const granted = grantHosts(claims, reject);
  const grantedByService = groupBy(granted, ({ service }) => service);
  const announced = new Set(names.filter((name) => groups.has(name)));
  const unclaimed = granted.filter(
    (claim) => announced.has(claim.service) && claim.members.length === 0,
  );
  const rejections = Array.from(reasons, ([node, texts]) => ({
    pool: serviceClaimsPool,
    node: sanitizeLine(node, 64),
    reason: sanitizeLine(texts.join("; "), 600),
  }));
  return {
    services: names.map((name) => ({
      name,
      pool: getServicePoolName(name),
      hosts: (grantedByService.get(name) ?? []).map(({ host }) => host),
    })),
    announced,
    unclaimedHosts: new Set(unclaimed.map(({ host }) => host)),
    rejections: rejections.sort((a, b) => compareStrings(a.node, b.node)),
  };
}

export function validateServiceName(text: string): ValidationResult<string> {
  if (isDnsLabel(text)) return validateTagValue(text);
  return {
    error: `${quoteUntrusted(text)} is not a valid service name (expected 1 to 63 lower-case letters, digits or "-", with no "-" at either end)`,
  };
}

function validateHost({ hosts }: ServicesConfig, text: string): ValidationResult<string> {
  const host = toLowerCaseHost(text);
  if (!isHostName(host)) {
    return {
      error: `${quoteUntrusted(text)} is not a valid host name (expected one name such as "www.example.com", without a port or path)`,
    };
  }
  if (hosts.some((pattern) => matchesHostPattern(pattern, host))) return validateTagValue(host);
  return {
    error: `${host} does not match the balancer's "hosts" (${formatTruncatedList(hosts, 3)}); change the tag or add the host to that list`,
  };
}

/** Groups the members that match the selector, including those that have failed or left. */
function groupByServiceName({ nameTag, pool }: ServicesConfig, members: MembersByName): Groups {
  const matching = [...members.values()]
    .filter(({ member, isSelf }) => !isSelf || pool.includeSelf || !isAlive(member))
    .flatMap(({ member }) => (matchesSelector(pool.select, member.tags) ? member : []));
  return groupBy(matching, ({ tags }) => tags.get(nameTag) ?? "");
}

/** Returns the alive members of each valid service name that has any. */
function selectAnnounced({ nameTag }: ServicesConfig, byName: Groups, reject: Reject): Groups {
  const groups = new Map<string, readonly LbMember[]>();
  for (const [name, members] of byName) {
    const alive = members.filter(isAlive);
    const { error } = validateServiceName(name);
    if (name === "") reject(alive, `no service name; set the member's ${nameTag} tag`);
    else if (error !== undefined) reject(alive, `tag ${nameTag}: ${error}`);
    else if (alive.length > 0) groups.set(name, alive);
  }
  return groups;
}

/**
 * Returns the sorted names of at most `maxServices` services. Known services come first, so that a
 * new name never displaces one. If the limit has been lowered, those without members are dropped
 * first.
 */
function admitServices(
  { maxServices }: ServicesConfig,
  groups: Groups,
  held: ReadonlyMap<string, unknown>,
  reject: Reject,
): readonly string[] {
  const rank = (name: string): number => (held.has(name) ? Number(!groups.has(name)) : 2);
  const names = [...new Set([...held.keys(), ...groups.keys()])];
  names.sort((a, b) => rank(a) - rank(b) || compareStrings(a, b));
  for (const name of names.splice(maxServices)) {
    const reason = `service ${name} exceeds max_services (${maxServices}); raise the limit or retire another service`;
    reject(groups.get(name) ?? [], reason);
  }
  return names.sort(compareStrings);
}

/** Returns the hosts that one service claims through its name and through its members' tags. */
function listHostClaims(
  config: ServicesConfig,
  { name, hosts: held, confirmedHosts = [] }: KnownService,
  members: readonly LbMember[],
  reject: Reject,
): readonly HostClaim[] {
  const isValid = (host: string): boolean => validateHost(config, host).value === host;
  const alive = members.filter(isAlive);
  const derived = new Set(
    config.hosts.flatMap((pattern) => expandHostPattern(pattern, name) ?? []).filter(isValid),
  );
  // A restart or a false failure report must not cost a service its host, so the tags of members
  // that have failed or left still keep it.
  const tagged = groupBy(members, ({ tags }) => toLowerCaseHost(tags.get(hostTag) ?? ""));
  const kept = held.filter(
    (host) => alive.length === 0 || !confirmedHosts.includes(host) || tagged.has(host),
  );
  // The kept hosts are validated again, because the configuration may have changed.
  const hosts = new Set(kept.filter(isValid));
  for (const member of alive) {
    const text = member.tags.get(hostTag);
    if (!text) continue;
    const result = validateHost(config, text);
    if (result.error === undefined) hosts.add(result.value);
    else reject([member], `tag ${hostTag}: ${result.error}`);
  }
  const toClaim = (host: string): HostClaim => ({
    service: name,
    host,
    members: derived.has(host) ? alive : (tagged.get(host) ?? []).filter(isAlive),
    isHeld: held.includes(host),
  });
  const additional = [...hosts].filter((host) => !derived.has(host)).map(toClaim);
  additional.sort((a, b) => Number(b.isHeld) - Number(a.isHeld) || compareStrings(a.host, b.host));
  for (const { host, members: claimants } of additional.splice(maxTaggedHosts)) {
    const reason = `tag ${hostTag}: ${host} exceeds the limit of ${maxTaggedHosts} additional hosts for service ${name}`;
    reject(claimants, reason);
  }
  if (derived.size + additional.length === 0) {
    const reason = `service ${name} has no host; set the member's ${hostTag} tag or add a wildcard such as "*.apps.example.com" to the balancer's "hosts"`;
    reject(alive, reason);
  }
  return [...Array.from(derived, toClaim), ...additional];
}

/**
 * Returns the claims that succeed, sorted by host. A contested host stays with its holder. If it has
 * none, no service gets it, because members choose their service names and could exploit any
 * tie-break.
 */
function grantHosts(claims: readonly HostClaim[], reject: Reject): readonly HostClaim[] {
  return sortEntriesByKey(groupBy(claims, ({ host }) => host)).flatMap(([host, rivals]) => {
    const winner = rivals.length === 1 ? rivals[0] : rivals.find(({ isHeld }) => isHeld);
    const names = rivals.map(({ service }) => service);
    for (const { members } of rivals.filter((claim) => claim !== winner)) {
      const reason =
        winner === undefined
          ? `host ${host} is claimed by several services (${formatTruncatedList(names, 3)}) and is not routed to any of them; assign it to only one service`
          : formatHeldHost(winner);
      reject(members, reason);
    }
    return winner ?? [];
  });
}

function formatHeldHost({ host, members, service }: HostClaim): string {
  const held = `host ${host} is held by service ${service}`;
  return members.length > 0
    ? `${held}; choose another host or remove that service's claim`
    : `${held} until guard.window expires, although no alive member claims it; to release it now, run "gossipd lb accept -pool ${getServicePoolName(service)}"`;
}

function isAlive({ status }: LbMember): boolean {
  return status === "alive";
}
