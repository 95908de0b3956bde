import { compareStrings } from "../../base/text/compare-strings.js";
import { formatTruncatedList } from "../../base/text/format-text.js";
import type { ServicesConfig } from "../config/config.js";
import { getServicePoolName } from "../config/service-pools.js";
import {
  expandHostPattern,
  isDnsLabel,
  isHostName,
  matchesHostPattern,
  toLowerCaseHost,
} from "../model/host-names.js";
import { matchesSelector } from "../model/selector.js";
import {
  type DesiredService,
  type LbMember,
  type MemberRejection,
  serviceClaimsPool,
} from "../model/state.js";
import {
  quoteUntrusted,
  sanitizeLine,
  type ValidationResult,
  validateTagValue,
} from "../model/validation.js";
import { limitRejections, type MembersByName } from "./candidates.js";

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

/** The members of one service that claim each host. */
type HostClaims = Map<string, LbMember[]>;

interface ServiceClaimant {
  readonly name: string;
  /** The service's alive members. */
  readonly members: readonly LbMember[];
  readonly held: readonly string[];
  /** The held hosts that the service keeps even if no alive member claims them. */
  readonly kept: readonly string[];
}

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
    for (const { name } of rejected) reasons.set(name, [...(reasons.get(name) ?? []), reason]);
  };
  const held = new Map(known.map(({ name, hosts }) => [name, hosts]));
  const confirmed = new Map(known.map(({ name, confirmedHosts }) => [name, confirmedHosts]));
  const groups = groupByService(config, members, reject);
  const names = admitServices(config, groups, held, reject);
  const absentClaims = listAbsentClaims(config, members);
  const claims = new Map(
    names.map((name) => {
      const alive = groups.get(name) ?? [];
      const own = held.get(name) ?? [];
      const kept = own.filter(
        (host) =>
          alive.length === 0 ||
          !confirmed.get(name)?.includes(host) ||
          absentClaims.get(name)?.includes(host),
      );
      return [name, collectHostClaims(config, { name, members: alive, held: own, kept }, reject)];
    }),
  );
  const hosts = assignHosts(claims, held, reject);
  const announced = names.filter((name) => groups.has(name));
  const unclaimedHosts = announced.flatMap((name) =>
    (hosts.get(name) ?? []).filter((host) => claims.get(name)?.get(host)?.length === 0),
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
      hosts: hosts.get(name) ?? [],
    })),
    announced: new Set(announced),
    unclaimedHosts: new Set(unclaimedHosts),
    rejections: limitRejections(serviceClaimsPool, rejections),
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

/** Returns the alive members that match the selector, by the valid name that they announce. */
function groupByService(
  { nameTag, pool }: ServicesConfig,
  members: MembersByName,
  reject: Reject,
): ReadonlyMap<string, readonly LbMember[]> {
  const groups = new Map<string, LbMember[]>();
  for (const { member, isSelf } of members.values()) {
    if (member.status !== "alive" || (isSelf && !pool.includeSelf)) continue;
    if (!matchesSelector(pool.select, member.tags)) continue;
    const name = member.tags.get(nameTag) ?? "";
    const { error } = validateServiceName(name);
    if (error === undefined) append(groups, name, member);
    else if (name !== "") reject([member], `tag ${nameTag}: ${error}`);
    else reject([member], `no service name; set the member's ${nameTag} tag`);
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
  groups: ReadonlyMap<string, readonly LbMember[]>,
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

/**
 * Returns the host tags of the members that have failed or left, by service. A restart or a false
 * failure report must not cost a service its host.
 */
function listAbsentClaims(
  { nameTag, pool }: ServicesConfig,
  members: MembersByName,
): ReadonlyMap<string, readonly string[]> {
  const claims = new Map<string, string[]>();
  for (const { member } of members.values()) {
    const { status, tags } = member;
    const host = tags.get(hostTag);
    if (status === "alive" || !host || !matchesSelector(pool.select, tags)) continue;
    append(claims, tags.get(nameTag) ?? "", toLowerCaseHost(host));
  }
  return claims;
}

/** Returns the hosts that one service claims through its name and through its members' tags. */
function collectHostClaims(
  config: ServicesConfig,
  { name, members, held, kept }: ServiceClaimant,
  reject: Reject,
): HostClaims {
  const isValid = (host: string): boolean => validateHost(config, host).value === host;
  const derived = config.hosts.flatMap((pattern) => expandHostPattern(pattern, name) ?? []);
  const claims: HostClaims = new Map(derived.filter(isValid).map((host) => [host, [...members]]));
  // The kept hosts are validated again, because the configuration may have changed.
  const tagged: HostClaims = new Map(kept.filter(isValid).map((host) => [host, []]));
  for (const member of members) {
    const text = member.tags.get(hostTag);
    if (!text) continue;
    const result = validateHost(config, text);
    if (result.error === undefined) append(tagged, result.value, member);
    else reject([member], `tag ${hostTag}: ${result.error}`);
  }
  const additional = [...tagged].filter(([host]) => !claims.has(host));
  additional.sort(
    ([a], [b]) => Number(held.includes(b)) - Number(held.includes(a)) || compareStrings(a, b),
  );
  for (const [host, claimants] of additional.splice(maxTaggedHosts)) {
    const reason = `tag ${hostTag}: ${host} exceeds the limit of ${maxTaggedHosts} additional hosts for service ${name}`;
    reject(claimants, reason);
  }
  if (claims.size + additional.length === 0) {
    const reason = `service ${name} has no host; set the member's ${hostTag} tag or add a wildcard such as "*.apps.example.com" to the balancer's "hosts"`;
    reject(members, reason);
  }
  return new Map([...claims, ...additional]);
}

/**
 * Returns the sorted hosts of each service. A contested host stays with its holder. If it has none,
 * no service gets it, because members choose their service names and could exploit any tie-break.
 */
function assignHosts(
  claims: ReadonlyMap<string, HostClaims>,
  held: ReadonlyMap<string, readonly string[]>,
  reject: Reject,
): ReadonlyMap<string, readonly string[]> {
  const servicesByHost = new Map<string, string[]>();
  for (const [name, hosts] of claims) {
    for (const host of hosts.keys()) append(servicesByHost, host, name);
  }
  const assigned = new Map<string, string[]>();
  for (const [host, names] of [...servicesByHost].sort(([a], [b]) => compareStrings(a, b))) {
    const winner =
      names.length === 1 ? names[0] : names.find((name) => held.get(name)?.includes(host));
    if (winner !== undefined) append(assigned, winner, host);
    for (const name of names.filter((candidate) => candidate !== winner)) {
      const reason =
        winner === undefined
          ? `host ${host} is claimed by several services (${formatTruncatedList(names, 3)}) and is not routed to any of them; assign it to only one service`
          : formatHeldHost(host, winner, claims.get(winner)?.get(host) ?? []);
      reject(claims.get(name)?.get(host) ?? [], reason);
    }
  }
  return assigned;
}

function formatHeldHost(host: string, holder: string, claimants: readonly LbMember[]): string {
  const held = `host ${host} is held by service ${holder}`;
  return claimants.length > 0
    ? `${held}; choose another host or remove that service's claim`
    : `${held} until guard.window expires, although no alive member claims it; to release it now, run "gossipd lb accept -pool ${getServicePoolName(holder)}"`;
}

function append<Item>(lists: Map<string, Item[]>, key: string, item: Item): void {
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [item]);
  else list.push(item);
}
