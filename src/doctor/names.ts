import { lookup } from "node:dns/promises";
import type { Resolution } from "../observe/resolution.js";
import { Findings, type Found } from "./finding.js";

/** The system's resolver, as programs ask it: a dot at the end keeps it from trying other domains. */
async function systemLookUp(name: string): Promise<readonly string[]> {
  return (await lookup(`${name}.`, { all: true })).map(({ address }) => address);
}

/**
 * Whether the programs of this machine find the members by DNS, if the agent answers it. `resolution` is what the
 * agent answers for its own member; undefined: it is too old to say.
 */
export async function examineNames(resolution?: Resolution, lookUp = systemLookUp): Promise<Found> {
  const { name = "", places: [place] = [], servers: [server] = [] } = resolution ?? {};
  // A member's name that is no host name cannot be looked up.
  if (server === undefined || place?.target !== name) return [];
  const findings = new Findings("names", "names of the members in DNS");
  const found = await lookUp(name).catch(() => undefined);
  if (found?.includes(place.ip)) return findings.ok(`programs on this machine find ${name}`);
  const domain = name.slice(name.lastIndexOf(".node.") + ".node.".length);
  const [host, port] = server.replace(/^0\.0\.0\.0:|^\[::\]:/, "127.0.0.1:").split(/:(?=\d+$)/);
  const what = found
    ? `find ${name} at ${found.join(", ")}, not at ${place.ip}`
    : `do not find ${name}`;
  return findings.warn(`programs on this machine ${what}`, {
    cause: `the agent answers at ${host}:${port}, but the system's resolver does not ask there for ${domain}`,
    remedy: [
      `systemd-resolved, under [Resolve]: DNS=${host}:${port}, Domains=~${domain}, DNSSEC=no`,
      `dnsmasq: server=/${domain}/${host}#${port} and rebind-domain-ok=/${domain}/`,
      "others: docs/dns.md, Wiring",
    ],
  });
}
