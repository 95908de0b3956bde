import { OperatorError, withPrefix } from "../../base/errors.js";
import { lateModule } from "../../base/late-module.js";
import type { Naming } from "../../dns/directory.js";
import type { Selector } from "../../lb/selector.js";
import { parsePortAddress } from "../net/addresses.js";
import { type IpRange, parseRange } from "../net/ip-ranges.js";
import type { Settings } from "./settings.js";

/** How the names of the members are answered for. */
export interface DnsPlan extends Naming {
  readonly addresses: readonly { readonly host: string; readonly port: number }[];
  /** In whole seconds. */
  readonly ttl: number;
  /** Empty: this machine and private networks. */
  readonly allow: readonly IpRange[];
}

/** A part of a name that others can ask for. */
const labelPattern = /^[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?$/;

/** What is left of a name's 253 characters is for members, roles and tags. */
const maxDomainLength = 120;

/** Names that lead to something else than a service; see `Directory`. */
const taken = ["node", "service", "addr", "tag", "balancer", "one", "ns"];

/** undefined if DNS is not answered. Rejects with {@link OperatorError}. */
export async function dnsPlanOf(settings: Settings): Promise<DnsPlan | undefined> {
  if (settings.dnsAddr.length === 0) return undefined;
  const { dnsAddr, dnsAllow, dnsTtl } = settings;
  return {
    addresses: dnsAddr.map((text) => parsePortAddress("-dns-addr", text, "host:port or a port")),
    ttl: Math.ceil(dnsTtl / 1_000),
    allow: dnsAllow.map((text) => withPrefix("dns_allow", () => parseRange(text))),
    ...(await namingOf(settings)),
  };
}

/** The names themselves, whether or not DNS is answered. Rejects with {@link OperatorError}. */
export async function namingOf({ dnsDomain, dnsServices = {} }: Settings): Promise<Naming> {
  const domain = dnsDomain.toLowerCase().replace(/\.$/, "");
  const isName = domain.split(".").every((label) => labelPattern.test(label));
  if (!isName || domain.length > maxDomainLength) {
    throw new OperatorError(
      `dns_domain ${dnsDomain}: a domain has labels of letters, digits and dashes, at most ${maxDomainLength} characters`,
    );
  }
  if (/(^|\.)local$/.test(domain)) {
    throw new OperatorError(`dns_domain ${dnsDomain}: .local is for multicast DNS, take another`);
  }
  const services = new Map<string, Selector>();
  for (const [name, text] of Object.entries(dnsServices)) {
    const key = name.toLowerCase();
    const where = `dns_services ${name}`;
    if (!labelPattern.test(key) || key.startsWith("_") || taken.includes(key)) {
      const others = taken.join(", ");
      throw new OperatorError(
        `${where}: a name has letters, digits and dashes, and is none of ${others}`,
      );
    }
    if (typeof text !== "string") throw new OperatorError(`${where}: expected a selector`);
    const { parseSelector } = await lateModule(() => import("../../lb/selector.js"));
    const selector = withPrefix(where, () => parseSelector(text));
    services.set(key, selector);
  }
  return { domain, services };
}
