import { readFileSync } from "node:fs";
import type { IncomingHttpHeaders } from "node:http";
import { isIP, type Socket } from "node:net";
import { hostname } from "node:os";
import { clientIp, tokenCheck } from "../rpc/listener.js";
import { Refusal } from "./refusal.js";
import type { HttpExchange } from "./route.js";

/** What counts of a request. */
interface Caller {
  readonly headers: IncomingHttpHeaders;
  readonly socket: Pick<Socket, "localAddress">;
}

/**
 * Keeps out what browsers send on behalf of foreign pages: by names that were made to point at this machine, and
 * requests of other origins. Nothing allows these to read what they get (no CORS), but an event stream would be
 * held open.
 */
export function refuseStrangers({ connection, incoming, site }: HttpExchange): void {
  if (!connection.isTrusted && !isCalledRightly(incoming, site.host.names)) {
    throw new Refusal(
      403,
      "the name in the Host header is not one of this machine",
      "Use localhost or the address itself, or allow the name by http_hosts; a proxy in front has to send such a Host header.",
    );
  }
  const { "sec-fetch-mode": mode, "sec-fetch-site": origin } = incoming.headers;
  if (origin === "cross-site" && mode !== "navigate") {
    throw new Refusal(403, "pages of other sites are told nothing");
  }
}

export function refuseWhileUnsent({ site }: HttpExchange): void {
  let bytes = 0;
  for (const { unsentBytes } of site.connections.values()) bytes += unsentBytes;
  if (bytes <= site.limits.unsentBytes) return;
  throw new Refusal(503, "clients have not taken what was sent to them", "Try again in a while.");
}

/** Lets a client through that may change something at `path`, and logs that it does. */
export function requireToken({ connection, incoming, site }: HttpExchange, path: string): void {
  if (!connection.isTrusted) checkToken(incoming.headers, site.host.token);
  const client = connection.isTrusted ? "unix socket" : clientIp(incoming.socket);
  site.host.log.info({ client, path }, "http client changes something");
}

function checkToken({ authorization = "" }: IncomingHttpHeaders, token: string): void {
  const isToken = tokenCheck(token);
  if (isToken === undefined) {
    throw new Refusal(
      403,
      "this agent has no http_token, so nothing can be changed over TCP",
      "Set http_token in its configuration, or use a Unix socket: -http-addr unix:/PATH.",
    );
  }
  const [, sent] = /^bearer +(\S+) *$/i.exec(authorization) ?? [];
  if (sent === undefined) {
    throw new Refusal(
      401,
      "a token is needed to change anything",
      "Send the agent's http_token: Authorization: Bearer TOKEN.",
    );
  }
  if (!isToken(sent)) {
    throw new Refusal(401, "the token is not that of this agent", "Compare it with http_token.");
  }
}

/**
 * Whether a request calls this server by a name that is its own. A page that a stranger's name server pointed
 * here (DNS rebinding) calls it by the stranger's. `named`: names that the operator allows.
 *
 * Prometheus, scripts and health checks may call an address that others reach by any name: they run no pages.
 */
export function isCalledRightly({ headers, socket }: Caller, named: readonly string[]): boolean {
  // Only HTTP/1.0 comes without, and no browser speaks that.
  if (headers.host === undefined) return true;
  const name = headers.host
    .toLowerCase()
    .replace(/:\d*$/, "")
    .replace(/^\[(.*)\]$/, "$1");
  if (isOfMachine(name) || named.some((one) => one.toLowerCase() === name)) return true;
  if (isLoopbackText(socket.localAddress)) return false;
  return !isBrowser(headers) || isOfNetwork(name);
}

function isOfMachine(name: string): boolean {
  const isLocal = name === "localhost" || name.endsWith(".localhost");
  return isLocal || name === hostname().toLowerCase() || isLoopbackText(name);
}

function isLoopbackText(ip = ""): boolean {
  return ip === "::1" || /^(?:::ffff:)?127(?:\.\d{1,3}){3}$/.test(ip);
}

/**
 * Every browser sends the languages that its user reads, and no page can leave them out (Fetch standard, section
 * 4). So does Node.js, with a mode but no site, as no browser does.
 */
function isBrowser(headers: IncomingHttpHeaders): boolean {
  const isNode = "sec-fetch-mode" in headers && !("sec-fetch-site" in headers);
  return "accept-language" in headers && !isNode;
}

/** Addresses, and names that only the network itself gives: those of containers and services, or of its domain. */
function isOfNetwork(name: string): boolean {
  if (isIP(name) !== 0 || !name.includes(".")) return true;
  return ["local", "internal", "home.arpa", ...searchDomains()].some((one) =>
    name.endsWith(`.${one}`),
  );
}

/** The domains in which this machine looks names up (resolv.conf(5)). */
function searchDomains(): readonly string[] {
  let text: string;
  try {
    text = readFileSync("/etc/resolv.conf", "utf8");
  } catch {
    return [];
  }
  const lines = [...text.matchAll(/^(?:search|domain)\s+(.*)$/gm)];
  return lines.flatMap(([, names = ""]) => names.toLowerCase().match(/[^\s.][^\s]*[^\s.]/g) ?? []);
}
