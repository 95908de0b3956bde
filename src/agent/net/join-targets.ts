import { isIP } from "node:net";
import {
  type Address,
  formatAddress,
  formatHostPort,
  formatIp,
  parseIp,
  sameIp,
} from "../../base/address.js";
import { asFault, introduce, OperatorError } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import type { JoinResult } from "../../swim/join.js";
import { splitHostPort, usualPort } from "./addresses.js";
import { isLoopback } from "./ip-ranges.js";
import { lookupHost, lookupService } from "./lookup.js";

/** How a join went: it failed if no address was contacted. */
export interface JoinOutcome {
  /** Addresses that answered, the agent's own included. */
  readonly contacted: number;
  /** One line for each address that could not be resolved, or that did not answer. */
  readonly failures: readonly string[];
}

/** Finds the members that are there now. Rejects with {@link OperatorError} if that is not known. */
export type FindMembers = () => Promise<readonly Address[]>;

export interface JoinerParts {
  /** Of the component `agent`. */
  readonly log: Log;
  /** Stands in for a port that is not given. */
  readonly bindPort: number;
  /** Exchanges all with the targets. Rejects with OperatorError while leaving. */
  readonly contact: (targets: readonly Address[], replay: boolean) => Promise<JoinResult>;
}

/**
 * Joins addresses as operators write them, looked up anew each time. Each is contacted as soon as it is found: none
 * waits for another one's name server. A join rejects with OperatorError while the agent leaves.
 */
export function joiner({ bindPort, contact, log }: JoinerParts) {
  return async (addresses: readonly string[], replay: boolean): Promise<JoinOutcome> => {
    log.info({}, `joining: [${addresses.join(" ")}] replay: ${replay}`);
    const tried = new Set<string>();
    const joins = addresses.map(async (text) => {
      const found = await resolveTargets([text], bindPort);
      const targets = found.targets.filter((address) => !tried.has(formatAddress(address)));
      for (const address of targets) tried.add(formatAddress(address));
      return { unresolved: found.failures, ...(await contact(targets, replay)) };
    });
    const results = await Promise.all(joins);
    const contacted = results.reduce((sum, result) => sum + result.contacted, 0);
    const silent = results.flatMap((result) => result.failures);
    const failures = [
      ...results.flatMap(({ unresolved }) => unresolved),
      ...silent.map(({ address, reason }) => `Failed to join ${formatIp(address.ip)}: ${reason}`),
    ];
    if (contacted > 0) log.info({}, `joined: ${contacted} nodes`);
    if (failures.length > 0) log.warn({}, `error joining: ${failures.join("; ")}`);
    return { contacted, failures };
  };
}

/** Failures as Serf's agent and client print them: a count, then a list. */
export function failureList(failures: readonly string[]): string {
  const count = failures.length === 1 ? "1 error occurred:" : `${failures.length} errors occurred:`;
  return `${count}\n${failures.map((line) => `\t* ${line}\n`).join("")}\n`;
}

/**
 * Resolves addresses of the form `[name/]host[:port]`, all IP addresses of each host in turn. DNS is
 * asked anew each time; the port is `defaultPort` (the agent's bind port) if not given. Gives each target once, in
 * the order in which it is to be tried, and a line for each address that could not be resolved.
 */
export async function resolveTargets(addresses: readonly string[], defaultPort: number) {
  const failures: string[] = [];
  const found = addresses.map((text) =>
    resolveTarget(text, defaultPort).catch((error: unknown) => {
      failures.push(asFault(error).message);
      return [];
    }),
  );
  const all = (await Promise.all(found)).flat();
  const unique = new Map(all.map((one) => [formatAddress(one), one]));
  return { targets: [...unique.values()], failures };
}

/**
 * The targets behind one address; a name that begins with `_` or `dnssrv+` stands for the hosts and ports of its
 * SRV records. Throws {@link OperatorError} if there are none.
 */
export function resolveTarget(text: string, defaultPort: number): Promise<Address[]> {
  return introduce(`Failed to resolve ${text}`, async () => {
    const service = serviceIn(text);
    if (service !== undefined) return await resolveService(service);
    const { host, port } = parseTarget(text, defaultPort);
    const ip = parseIp(host);
    const ips = ip === undefined ? await lookupHost(host) : [ip];
    return ips.map((one) => ({ ip: one, port }));
  });
}

/** The name of which an address means the SRV records; undefined if it means a host. */
function serviceIn(text: string): string | undefined {
  const [, marked, bare] = /^(?:dnssrv\+(.+)|(_[^/:]+))$/.exec(text) ?? [];
  return marked ?? bare;
}

/** Those of the first priority first; one that cannot be found does not hide the others. */
async function resolveService(service: string): Promise<Address[]> {
  const records = await lookupService(service);
  const found = await Promise.allSettled(
    records.map(async ({ name, port }) => {
      const ips = await lookupHost(name);
      return ips.map((ip) => ({ ip, port }));
    }),
  );
  const targets = found.flatMap((one) => (one.status === "fulfilled" ? one.value : []));
  const [failed] = found.filter((one) => one.status === "rejected");
  if (targets.length === 0 && failed !== undefined) throw failed.reason;
  return targets;
}

/** Takes `[name/]host[:port]` apart. The name is not needed; unlike in `-bind`, an IPv6 address needs no brackets. */
export function parseTarget(text: string, defaultPort: number) {
  if (seedCommand(text) !== undefined) {
    throw new OperatorError("only the agent's own -retry-join may be a command");
  }
  const slash = text.indexOf("/");
  if (slash === 0) throw new OperatorError("empty node name provided");
  const rest = text.slice(slash + 1);
  // Node.js needs 5 ms to get its pattern for IPv6 ready, which `host:port` is not worth.
  const isIpv6 = rest.split(":").length > 2 && isIP(rest) === 6;
  const { host, port = defaultPort } = splitHostPort(isIpv6 ? `[${rest}]` : rest);
  if (host === "") throw new OperatorError("empty host name provided");
  return { host, port };
}

/**
 * A line for each of `seeds` that can only be this agent itself: several run on one machine, and the port of
 * the other one was left out.
 */
export function ownSeeds(seeds: readonly string[], { ip, port }: Address): string[] {
  if (port === usualPort || port === 0) return [];
  return seeds.flatMap((text) => {
    const host = text.slice(text.indexOf("/") + 1);
    // Undefined also of what has a port.
    const found = parseIp(host === "localhost" ? "127.0.0.1" : host);
    if (found === undefined || !(isLoopback(found) || sameIp(found, ip))) return [];
    const meant = formatHostPort(host, usualPort);
    return [
      `Warning: ${text} is this agent itself: without a port a seed is sought at its own, ${port}. Did you mean ${meant}?`,
    ];
  });
}

/** The shell command of an entry of `-retry-join` that is one; it prints addresses. */
export function seedCommand(entry: string): string | undefined {
  return /^exec=(.*)$/s.exec(entry)?.[1];
}
