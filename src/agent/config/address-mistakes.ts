import { parseIp } from "../../base/address.js";
import { findMistake, type MistakeRule } from "../../base/input-mistakes.js";

const listRule: MistakeRule = [
  /[\s,;]/,
  "looks like a list but is treated as a single address; specify one address per flag or array item",
];

const addressRules: readonly MistakeRule[] = [
  listRule,
  [/^[a-z]+:\/\//i, "is a URL; use HOST:PORT without a scheme"],
  [/^[\da-f.:]+\/\d{1,3}$/i, "is in CIDR notation; remove the prefix length"],
  [/[^:]:$/, "has an empty port, which is treated as port 0; add the port or remove the colon"],
  [/^[1-9]\d*:\d+$/, "has a number where the host should be; use HOST:PORT"],
];

/** Describes a likely mistake in an address of the form `[host:]port`. */
export function findListenAddressMistake(text: string): string | undefined {
  if (text.startsWith("unix:")) return undefined;
  return findMistake(addressRules, text) ?? findIpMistake(text);
}

/** Describes a likely mistake in an address that needs both a host and a port. */
export function findHostPortMistake(text: string): string | undefined {
  if (/^[1-9]\d{0,4}$/.test(text))
    return `is treated as a host, not as a port; use HOST:${text}, such as 127.0.0.1:${text}`;
  return findListenAddressMistake(text);
}

/** Describes a likely mistake in a gossip address, in which the port is optional. */
export function findGossipAddressMistake(text: string): string | undefined {
  if (/^(lo|eth\d+|en[ops]\d\w*)(:\d+)?$/.test(text))
    return "is treated as a host name, not as an interface; specify an IP address, or use -iface";
  // If the last group of an IPv6 address resembles a gossip port, it was probably meant as one.
  const [, ip = "", port] = /^(.*):(79\d\d|\d{5})$/.exec(text) ?? [];
  if (ip.includes(":") && parseIp(ip) !== undefined)
    return `is treated as an IPv6 address without a port; to specify a port, use [${ip}]:${port}`;
  return findHostPortMistake(text);
}

const seedRules: readonly MistakeRule[] = [
  [/=/, "is treated as a host name; to discover seeds with a command, use exec=COMMAND"],
  [/:7373$/, "has the default RPC port; use the member's gossip port (7946 by default)"],
  [/\*|^0\.0\.0\.0(:|$)/, "is a wildcard address; specify the address of a cluster member"],
  ...addressRules,
];

/** Describes a likely mistake in a seed address of the form `[name/]host[:port]`. */
export function findSeedMistake(text: string): string | undefined {
  return findMistake(seedRules, text) ?? findGossipAddressMistake(text.replace(/^[^/]*\//, ""));
}

const httpHostRules: readonly MistakeRule[] = [
  listRule,
  [
    /\/|^[^:]*:\d*$|^\[/,
    "will never match a request; specify only the host name, without a scheme or port",
  ],
  [
    /\*|^\./,
    "will never match a request, because wildcards are not supported; list each host name",
  ],
];

/** Describes a likely mistake in an `http_hosts` entry, which is compared with a bare host name. */
export function findHttpHostMistake(text: string): string | undefined {
  return findMistake(httpHostRules, text);
}

const httpCheckRules: readonly MistakeRule[] = [
  [
    /\s|[,;](https?:|\d+\/)/,
    "looks like a list but is treated as a single URL; specify one check per flag or array item",
  ],
  [/^(?!https?:)[a-z]+:\/\//i, "has an unsupported scheme; use http://, https:// or -check-tcp"],
  [/^\d+[:?]/, "has a number where the host should be; use PORT/PATH, such as 8080/health"],
  [
    /^(?!localhost$)[a-z][\w-]*$/i,
    "is treated as a host name, not as a path; use PORT/PATH, such as 8080/health",
  ],
];

/** Describes a likely mistake in the target of an HTTP readiness check. */
export function findHttpCheckMistake(text: string): string | undefined {
  return findMistake(httpCheckRules, text);
}

/**
 * Detects a malformed IPv4 address. The system resolver accepts many of them with a surprising
 * result: it reads `10.0.1` as 10.0.0.1 and `010.0.0.1` as 8.0.0.1.
 */
function findIpMistake(text: string): string | undefined {
  const [, host] = /^(\d+\.[\d.]*)(?::\w+)?$/.exec(text) ?? [];
  if (host === undefined || parseIp(host) !== undefined) return undefined;
  return "is not a valid IPv4 address; expected four numbers from 0 to 255 without leading zeros, optionally followed by :PORT";
}
