import { isIP } from "node:net";
import {
  type Address,
  formatAddress,
  formatHostPort,
  formatIp,
  isSameIp,
  parseIp,
  unmapIpv4,
} from "../../../base/cluster/address.ts";
import { type IpMatcher, isLoopbackIp, isUnspecifiedIp } from "../../../base/cluster/ip-ranges.ts";
import {
  asOperatorErrorOrRethrow,
  OperatorError,
  runIgnoringOperatorError,
  withErrorPrefixAsync,
} from "../../../base/errors.ts";
import type { StructuredLogger } from "../../../base/log.ts";
import type { Bytes } from "../../../base/units.ts";
import { explainJoinFailure, type JoinResult } from "../../../swim/join.ts";
import {
  filterListenersByIp,
  readListeningSockets,
} from "../../../system/network/listening-sockets.ts";
import { defaultGossipPort, parseHostIp, splitHostPort } from "../sockets/addresses.ts";
import { lookupHost, lookupSrv } from "../sockets/lookup.ts";

/** The result of a join. The join failed if `contacted` is 0. */
export interface JoinOutcome {
  /** The number of addresses that responded, including the agent's own. */
  readonly contacted: number;
  /** One message for each address that could not be resolved or did not respond. */
  readonly failures: readonly string[];
}

/**
 * Discovers the current member addresses. Rejects with {@link OperatorError} if discovery fails.
 */
export type PeerDiscoveryFunction = () => Promise<readonly Address[]>;

export interface JoinFunctionDeps {
  /** Logger for the `agent` component. */
  readonly log: StructuredLogger;
  /** The default port for addresses without one. */
  readonly bindPort: number;
  /** Matches the addresses that the agent gossips with. The default matches all. */
  readonly isTrusted?: IpMatcher;
  /**
   * Performs a push/pull with each target. Rejects with `OperatorError` if the agent is leaving.
   */
  readonly contact: (targets: readonly Address[], replay: boolean) => Promise<JoinResult>;
}

/**
 * Creates a function that joins user-supplied addresses. Names are resolved on every call, and each
 * address is contacted as soon as it resolves, so that a slow DNS lookup does not delay the others.
 * The function rejects with `OperatorError` if the agent is leaving.
 */
export function createJoinFunction({ bindPort, contact, isTrusted, log }: JoinFunctionDeps) {
  return async (addresses: readonly string[], replay: boolean): Promise<JoinOutcome> => {
    log.info({}, `joining: [${addresses.join(" ")}] replay: ${replay}`);
    const tried = new Set<string>();
    const joins = addresses.map(async (text) => {
      const resolved = await resolveJoinTargets([text], bindPort, isTrusted);
      const targets = resolved.targets.filter((address) => !tried.has(formatAddress(address)));
      for (const address of targets) tried.add(formatAddress(address));
      return { unresolved: resolved.failures, ...(await contact(targets, replay)) };
    });
    const results = await Promise.all(joins);
    const contacted = results.reduce((sum, result) => sum + result.contacted, 0);
    const unreachable = results.flatMap((result) => result.failures);
    const failures = [
      ...results.flatMap(({ unresolved }) => unresolved),
      ...unreachable.map(
        ({ address, reason }) =>
          `Failed to join ${formatIp(address.ip)}: ${explainJoinFailure(reason)}`,
      ),
    ];
    if (contacted > 0) log.info({}, `joined: ${contacted} nodes`);
    if (failures.length > 0) log.warn({}, `error joining: ${failures.join("; ")}`);
    return { contacted, failures };
  };
}

/** Formats errors as Serf's agent and CLI print them: a count followed by a bulleted list. */
export function formatErrorList(failures: readonly string[]): string {
  const count = failures.length === 1 ? "1 error occurred:" : `${failures.length} errors occurred:`;
  return `${count}\n${failures.map((line) => `\t* ${line}\n`).join("")}\n`;
}

/**
 * Resolves addresses of the form `[name/]host[:port]` to all IPs of each host, without caching. The
 * port defaults to `defaultPort`, the agent's bind port. Returns the distinct targets in order and
 * one message per address that failed to resolve.
 */
export async function resolveJoinTargets(
  addresses: readonly string[],
  defaultPort: number,
  isTrusted?: IpMatcher,
) {
  const failures: string[] = [];
  const lookups = addresses.map((text) =>
    resolveJoinTarget(text, defaultPort, isTrusted).catch((error: unknown) => {
      failures.push(asOperatorErrorOrRethrow(error).message);
      return [];
    }),
  );
  const all = (await Promise.all(lookups)).flat();
  const unique = new Map(all.map((target) => [formatAddress(target), target]));
  return { targets: [...unique.values()], failures };
}

/**
 * Resolves one address to its targets. A name that starts with `_` or `dnssrv+` is resolved through
 * SRV records. Throws {@link OperatorError} if resolution fails.
 */
export function resolveJoinTarget(
  text: string,
  defaultPort: number,
  isTrusted?: IpMatcher,
): Promise<Address[]> {
  return withErrorPrefixAsync(`Failed to resolve ${text}`, async () => {
    const service = parseSrvName(text);
    if (service !== undefined) return await resolveService(service, isTrusted);
    const { host, port } = parseJoinTarget(text, defaultPort);
    const ip = parseHostIp(host);
    const ips = ip === undefined ? await lookupSeed(host, isTrusted) : [ip];
    return ips.map((resolvedIp) => ({ ip: resolvedIp, port }));
  });
}

/** Returns the IP address of a seed, or undefined if the seed is a name, a command or invalid. */
export function parseSeedIp(text: string): Bytes | undefined {
  return runIgnoringOperatorError(() => parseHostIp(parseJoinTarget(text, 0).host));
}

/** Returns the SRV name in an address, or undefined if the address is a plain host. */
export function parseSrvName(text: string): string | undefined {
  const [, prefixedName, bareName] = /^(?:dnssrv\+(.+)|(_[^/:]+))$/.exec(text) ?? [];
  return prefixedName ?? bareName;
}

/**
 * Resolves an SRV name to targets in priority order. Hosts that fail to resolve are skipped unless
 * all of them fail.
 */
async function resolveService(service: string, isTrusted?: IpMatcher): Promise<Address[]> {
  const records = await lookupSrv(service);
  const results = await Promise.allSettled(
    records.map(async ({ name, port }) => {
      const ips = await lookupSeed(name, isTrusted);
      return ips.map((ip) => ({ ip, port }));
    }),
  );
  const targets = results.flatMap((result) => (result.status === "fulfilled" ? result.value : []));
  const [failed] = results.filter((result) => result.status === "rejected");
  if (targets.length === 0 && failed !== undefined) throw failed.reason;
  return targets;
}

/**
 * Resolves a seed's name, without its untrusted IPv6 addresses if it also has a trusted address. On a
 * dual-stack network, those are the global addresses of the same private hosts. The seed would refuse
 * every attempt there, and both agents of a healthy cluster would keep warning about it.
 */
async function lookupSeed(host: string, isTrusted?: IpMatcher): Promise<readonly Bytes[]> {
  const ips = await lookupHost(host);
  if (isTrusted === undefined || !ips.some(isTrusted)) return ips;
  return ips.filter((ip) => isTrusted(ip) || unmapIpv4(ip).length === 4);
}

/**
 * Parses `[name/]host[:port]` and discards the name. An IPv6 address does not need brackets, and
 * may have a zone.
 */
export function parseJoinTarget(text: string, defaultPort: number) {
  if (parseSeedCommand(text) !== undefined) {
    throw new OperatorError("exec= addresses are only supported by the agent's -retry-join option");
  }
  const slash = text.indexOf("/");
  if (slash === 0) throw new OperatorError("empty node name provided");
  const rest = text.slice(slash + 1);
  // Count the colons before calling `isIP`, because Node.js compiles its IPv6 regex on first use,
  // which would slow down startup.
  const isIpv6 = rest.split(":").length > 2 && isIP(rest) === 6;
  const { host, port = defaultPort } = splitHostPort(isIpv6 ? `[${rest}]` : rest);
  if (host === "") throw new OperatorError("empty host name provided");
  return { host, port };
}

/**
 * Returns a warning for each seed that points to this agent only because it has no port, and was
 * probably meant for another agent on this host. An agent also finds itself in a seed list that the
 * whole cluster shares, so there must be no other seed, and the default port must be in use.
 */
export async function getSelfJoinWarnings(
  seeds: readonly string[],
  bind: Address,
  readListeners: typeof readListeningSockets = readListeningSockets,
): Promise<string[]> {
  if (bind.port === defaultGossipPort || bind.port === 0) return [];
  const ownSeeds = seeds.flatMap((text) => {
    const host = text.slice(text.indexOf("/") + 1);
    // Parsing also fails for a seed with an explicit port, which needs no warning.
    const ip = parseIp(host === "localhost" ? "127.0.0.1" : host);
    const isOwn = ip && (isUnspecifiedIp(bind.ip) ? isLoopbackIp(ip) : isSameIp(ip, bind.ip));
    return isOwn ? [{ text, host, ip }] : [];
  });
  if (ownSeeds.length === 0 || ownSeeds.length < seeds.length) return [];
  const listeners = (await readListeners())?.filter(({ port }) => port === defaultGossipPort);
  return ownSeeds
    .filter(({ ip }) => !listeners || filterListenersByIp(listeners, formatIp(ip)).length > 0)
    .map(
      ({ host, text }) =>
        `Warning: seed ${text} is this agent's own address, because no port was specified and the default is this agent's port (${bind.port}). Did you mean ${formatHostPort(host, defaultGossipPort)}?`,
    );
}

/**
 * Returns the shell command of an `exec=` entry in `-retry-join`, or undefined for other entries.
 */
export function parseSeedCommand(entry: string): string | undefined {
  return /^exec=(.*)$/s.exec(entry)?.[1];
}
