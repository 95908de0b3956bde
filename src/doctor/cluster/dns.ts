import { lookup } from "node:dns/promises";
import type { Resolution } from "../../observe/resolution.ts";
import { type Finding, FindingCollector } from "../finding.ts";

/** Resolves a name through the system resolver. The trailing dot disables search domains. */
async function systemLookup(name: string): Promise<readonly string[]> {
  return (await lookup(`${name}.`, { all: true })).map(({ address }) => address);
}

/**
 * Checks that the system resolver can find members, if the agent serves DNS. `resolution` is the
 * agent's result for its own node name, or undefined if the agent is too old to report it.
 */
export async function checkDnsResolution(
  resolution?: Resolution,
  resolveName = systemLookup,
): Promise<readonly Finding[]> {
  const { name = "", places: [record] = [], servers: [server] = [] } = resolution ?? {};
  // A node name that is not a valid host name cannot be resolved.
  if (server === undefined || record?.target !== name) return [];
  const findings = new FindingCollector("names", "DNS resolution");
  const addresses = await resolveName(name).catch(() => undefined);
  if (addresses?.includes(record.ip)) return findings.ok(`the system resolver can resolve ${name}`);
  const domain = name.slice(name.lastIndexOf(".node.") + ".node.".length);
  const [host, port] = server.replace(/^0\.0\.0\.0:|^\[::\]:/, "127.0.0.1:").split(/:(?=\d+$)/);
  const problem = addresses
    ? `resolves ${name} to ${addresses.join(", ")} instead of ${record.ip}`
    : `cannot resolve ${name}`;
  return findings.warn(`the system resolver ${problem}`, {
    cause: `the agent serves DNS on ${host}:${port}, but the system resolver does not forward queries for ${domain} to it`,
    remedy: [
      `systemd-resolved, under [Resolve]: DNS=${host}:${port}, Domains=~${domain}, DNSSEC=no`,
      `dnsmasq: server=/${domain}/${host}#${port} and rebind-domain-ok=/${domain}/`,
      "for other resolvers, see docs/guides/dns.md",
    ],
  });
}
