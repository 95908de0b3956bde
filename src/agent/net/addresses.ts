import {
  type Address,
  formatAddress,
  formatHostPort,
  formatIp,
  mapped,
  parseIp,
  sameIp,
} from "../../base/address.js";
import { introduce, OperatorError, withPrefix } from "../../base/errors.js";
import type { Bytes } from "../../base/units.js";
import { portNumber } from "../../files/port-number.js";
import type { HttpAddress } from "../../http/server.js";
import { addressToAdvertise, interfaceAddresses, usableAddress } from "./interfaces.js";
import { isUnspecified } from "./ip-ranges.js";
import { holdFor, lookupOne } from "./lookup.js";

/** The port of Serf's gossip. */
export const usualPort = 7946;

/** Takes `host`, `host:port`, `[v6]` and `[v6]:port` apart; the port may be a name. Throws {@link OperatorError}. */
export function splitHostPort(text: string): { host: string; port: number | undefined } {
  const bracketed = /^\[([^\]]*)\](?::(.*))?$/.exec(text);
  if (bracketed !== null) return { host: bracketed[1] as string, port: parsePort(bracketed[2]) };
  const colons = text.split(":").length - 1;
  if (colons > 1 || /[[\]]/.test(text)) {
    const fault = colons > 1 ? "too many colons in address" : "brackets do not match";
    throw new OperatorError(`address ${text}: ${fault}`, { code: "GOSSIPD_ERR_INVALID_CONFIG" });
  }
  const [host, port] = text.split(":") as [string, string | undefined];
  return { host, port: parsePort(port) };
}

function parsePort(text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  const port = portNumber(text);
  if (port === undefined)
    throw new OperatorError(`address tcp/${text}: unknown port`, {
      code: "GOSSIPD_ERR_INVALID_CONFIG",
    });
  if (port > 65_535)
    throw new OperatorError(`address ${text}: invalid port`, {
      code: "GOSSIPD_ERR_INVALID_CONFIG",
    });
  return port;
}

/** Takes an address apart that needs a port, as `-rpc-addr` does. Throws {@link OperatorError} in Go's words. */
export function splitRpcAddress(text: string): { host: string; port: number } {
  const { host, port } = splitHostPort(text);
  if (port === undefined)
    throw new OperatorError(`address ${text}: missing port in address`, {
      code: "GOSSIPD_ERR_INVALID_CONFIG",
    });
  return { host, port };
}

/**
 * Resolves `-bind` and `-iface`: where the agent listens and, if it chose the address of an interface, that
 * interface and a notice for the operator. Throws {@link OperatorError}.
 */
export async function resolveBind(settings: { readonly bind: string; readonly interface: string }) {
  const { ip, port = usualPort } = await resolveOne("bind", settings.bind);
  const name = settings.interface;
  if (name === "") return { address: { ip, port }, notice: undefined };
  if (isUnspecified(ip)) {
    const chosen = usableAddress(name);
    const notice = `Using interface '${name}' address '${formatIp(chosen)}'`;
    return { address: { ip: chosen, port }, notice, chosenOf: name };
  }
  if (!interfaceAddresses(name).some((one) => sameIp(one, ip))) {
    throw new OperatorError(`Interface '${name}' has no '${formatIp(ip)}' address`);
  }
  return { address: { ip, port }, notice: undefined };
}

/** What `-advertise` fixes; what it leaves open is decided by {@link advertisedAddress}. */
export interface AdvertiseChoice {
  readonly ip: Bytes | undefined;
  readonly port: number | undefined;
}

/**
 * Resolves `-advertise`, which may be empty or a port alone. Throws {@link OperatorError}.
 *
 * The address of all interfaces and port 0 count as not given: Serf tells them to the others as they
 * are, and no member is reached there.
 */
export async function resolveAdvertise(text: string): Promise<AdvertiseChoice> {
  if (text === "") return { ip: undefined, port: undefined };
  const { ip, port } = await resolveOne("advertise", text);
  return { ip: isUnspecified(ip) ? undefined : ip, port: port === 0 ? undefined : port };
}

/**
 * The address that others are told, given the one that is bound: its port by default, where Serf
 * takes 7946, and for the address of all interfaces one of them. Throws {@link OperatorError}.
 */
export function advertisedAddress(choice: AdvertiseChoice, bound: Address): Address {
  const port = choice.port ?? bound.port;
  if (choice.ip !== undefined) return { ip: choice.ip, port };
  if (!isUnspecified(bound.ip)) return { ip: bound.ip, port };
  const ip = addressToAdvertise();
  if (ip === undefined) {
    const where = formatAddress(bound);
    throw new OperatorError(
      `no address to advertise was found while bound to ${where}: give -advertise or -bind`,
    );
  }
  // The reference announces a chosen IPv4 address in its long form, and forms are different addresses.
  return { ip: mapped(ip), port };
}

function resolveOne(option: string, text: string): Promise<AdvertiseChoice & { ip: Bytes }> {
  return introduce(`Invalid ${option} address`, async () => {
    const { host, port } = splitHostPort(text);
    const ip = host === "" ? new Uint8Array(4) : parseIp(host);
    return { ip: ip ?? (await holdFor(lookupOne(host))), port };
  });
}

/** The addresses at which clients can reach the agent. Each listener adds its own once it is bound. */
export interface ListenAddresses {
  rpc: string;
  readonly http: string[];
}

/** Where a client on this host reaches what listens at `host`, which may be empty, and `port`. */
export function localAddress(host: string, port: number): string {
  const ip = parseIp(host);
  const unspecified = ip !== undefined && isUnspecified(ip);
  if (host === "" || (unspecified && ip.length === 4)) return `127.0.0.1:${port}`;
  if (unspecified) return `[::1]:${port}`;
  return formatHostPort(host, port);
}

/** Where to listen unless a host is named: what an agent knows is for its machine. */
const defaultHost = "127.0.0.1";

/**
 * Reads one `-http-addr`: `host:port`, `[v6]:port`, `:port` and `port` for 127.0.0.1, `unix:/path`.
 * Throws {@link OperatorError}.
 */
export function parseHttpAddress(text: string): HttpAddress {
  if (text.startsWith("unix:")) return { kind: "unix", path: socketPath(text) };
  const forms = "host:port, a port, or unix:/path";
  return { kind: "tcp", ...parsePortAddress("-http-addr", text, forms) };
}

/** Reads `host:port`, `[v6]:port`, and `:port` or `port` for 127.0.0.1. Throws {@link OperatorError}. */
export function parsePortAddress(flag: string, text: string, forms: string) {
  return withPrefix(`${flag} ${text}`, () => {
    const { host, port } = splitHostPort(/^\d+$/.test(text) ? `:${text}` : text);
    if (port === undefined) throw new OperatorError(`no port: say ${forms}`);
    return { host: host === "" ? defaultHost : host, port };
  });
}

/** Longer paths do not fit into the address of a socket; libuv would cut them off. */
const maxPathBytes = 107;

function socketPath(text: string): string {
  const path = text.slice("unix:".length);
  const isAbsolute = path.startsWith("/");
  if (isAbsolute && Buffer.byteLength(path) <= maxPathBytes && !path.includes("\0")) return path;
  const need = isAbsolute ? `at most ${maxPathBytes} bytes` : "absolute, as in unix:/path";
  throw new OperatorError(`-http-addr ${text}: the path has to be ${need}`);
}
