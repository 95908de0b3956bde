import { formatHostPort } from "../../base/address.js";
import { sortEntriesByKey } from "../../base/compare-strings.js";
import { type HealthCheckTransport, plainTcpTransport } from "../health-check.js";
import {
  type DesiredPool,
  type DesiredServer,
  type LiveServer,
  receivesTraffic,
} from "../model.js";
import { computeShortHash } from "../text-hash.js";
import { parseAddressAndWeight, validateNodeName } from "../validation.js";

/**
 * Placeholder for an empty pool, because nginx rejects the whole config if an upstream has no
 * servers.
 */
const placeholderLine = "server 127.0.0.1:1 down;";

/**
 * Default server options. nginx has no active health checks, so passive checks briefly skip a
 * failing server.
 */
const defaultOptions = "max_fails=1 fail_timeout=2s";

/**
 * Returns the unindented lines of a pool's `upstream` block, one for each server that receives
 * traffic.
 *
 * nginx has no drain state and rejects weight 0, but old workers finish their requests to removed
 * servers after a reload. Draining servers are removed rather than marked `down`, because they are
 * about to leave and every change costs a reload.
 */
export function renderUpstreamLines(pool: DesiredPool, options: string): readonly string[] {
  const lines = pool.servers
    .filter(receivesTraffic)
    .map((server) => formatServerLine(server, options || defaultOptions));
  return lines.length === 0 ? [placeholderLine] : lines;
}

function formatServerLine({ ip, port, weight, node }: DesiredServer, options: string): string {
  const weightOption = weight === 1 ? "" : ` weight=${weight}`;
  return `server ${formatHostPort(ip, port)}${weightOption} ${options}; # ${node}`;
}

/**
 * Returns the config generation: a hash of all server lines as 12 hex digits. nginx serves this
 * value at the generation URL, which shows what it has loaded.
 */
export function computeConfigGeneration(lines: ReadonlyMap<string, readonly string[]>): string {
  return computeShortHash(JSON.stringify(sortEntriesByKey(lines)));
}

/**
 * Builds a {@link LiveServer} whose name is its address, because nginx servers have no names.
 * Returns undefined if any value is invalid.
 */
export function toLiveServer(
  pool: string,
  values: Readonly<Record<string, unknown>>,
): LiveServer | undefined {
  const server = parseAddressAndWeight(values);
  if (server === undefined) return undefined;
  const node = validateNodeName(String(values.node)).value;
  const name = formatHostPort(server.ip, server.port);
  return { pool, name, ...server, node, state: "ready", up: true, inUse: 0 };
}

const serverLinePattern =
  /^\s*server\s+(\[[0-9a-fA-F:.]+\]|[0-9.]+):(\d{1,5})(\s[^;#]*)?;\s*(?:#\s*(\S+)\s*)?$/;

/** Parses a pool's server lines, skipping those marked `down`. */
export function parseUpstreamServers(
  pool: string,
  lines: readonly string[],
): readonly LiveServer[] {
  return lines.flatMap((line) => {
    const [, host = "", port, rest = "", node = ""] = serverLinePattern.exec(line) ?? [];
    const options = rest.trim().split(/\s+/);
    if (options.includes("down")) return [];
    const weight =
      options.find((word) => word.startsWith("weight="))?.slice("weight=".length) ?? "1";
    return toLiveServer(pool, { ip: host.replace(/^\[|\]$/g, ""), port, weight, node }) ?? [];
  });
}

/** A TCP server in an `upstream` block that is not marked `down`. */
interface UpstreamServer {
  readonly line: number;
  /** The address as written, such as `10.0.0.1:8080`. */
  readonly name: string;
  readonly host: string;
  readonly port: number;
}

/** Parses all `upstream` blocks in `text`, whether managed or not. */
export function parseUpstreams(
  text: string,
): readonly { name: string; servers: UpstreamServer[] }[] {
  const upstreams: { name: string; servers: UpstreamServer[] }[] = [];
  let servers: UpstreamServer[] | undefined;
  for (const [index, line] of text.split("\n").entries()) {
    const code = line.replace(/#.*$/, "");
    const name = /^\s*upstream\s+(\S+?)\s*\{/.exec(code)?.[1];
    if (name !== undefined) {
      servers = [];
      upstreams.push({ name, servers });
    }
    const [, address = "", rest = ""] = /^\s*server\s+([^\s;{]+)([^;{]*);/.exec(code) ?? [];
    if (address !== "" && !/\bdown\b/.test(rest) && !address.startsWith("unix:")) {
      const [, v6, host = "", port = "80"] =
        /^(?:\[([^\]]+)\]|([^:]+))(?::(\d+))?$/.exec(address) ?? [];
      servers?.push({ line: index + 1, name: address, host: v6 ?? host, port: Number(port) });
    }
    if (code.includes("}")) servers = undefined;
  }
  return upstreams;
}

/**
 * Derives a pool's health check transport from the directive that proxies to its upstream: the
 * scheme of `proxy_pass` or `grpc_pass` or, in a stream server, `proxy_ssl on` and `proxy_protocol
 * on`.
 */
export function detectNginxCheckTransport(text: string, pool: string): HealthCheckTransport {
  const upstream = escapeRegExp(findUpstreamName(text, pool));
  const pass = new RegExp(`^[^#\\n]*\\b(?:proxy|grpc)_pass\\s+(\\w+://)?${upstream}[\\s;/:]`, "m");
  const match = pass.exec(text);
  if (match === null) return plainTcpTransport;
  const [whole, scheme] = match;
  const begin = text.lastIndexOf("{", match.index);
  const end = text.indexOf("}", match.index + whole.length);
  const block = text.slice(begin + 1, end < 0 ? undefined : end);
  const isOn = (name: string): boolean => new RegExp(`^\\s*${name}\\s+on\\s*;`, "m").test(block);
  const isTls = scheme === undefined ? isOn("proxy_ssl") : /^(https|grpcs):/.test(scheme);
  return {
    tls: isTls ? { name: undefined } : undefined,
    proxyHeader: scheme === undefined && isOn("proxy_protocol") ? 1 : undefined,
  };
}

/**
 * Returns the name of the upstream that contains the pool's markers, or the pool name if there are
 * no markers.
 */
function findUpstreamName(text: string, pool: string): string {
  const begin = new RegExp(
    `^[ \\t]*# gossipd begin(?:[ \\t]+${escapeRegExp(pool)})?[ \\t]*\\r?$`,
    "m",
  );
  const marker = text.search(begin);
  const before = text.slice(0, Math.max(marker, 0));
  return [...before.matchAll(/^[ \t]*upstream\s+([^\s{;]+)/gm)].at(-1)?.[1] ?? pool;
}

function escapeRegExp(text: string): string {
  return text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
}

/** Returns the lines of the `upstream POOL` block in template output. */
export function extractUpstreamLines(text: string, pool: string): readonly string[] {
  const lines = text.split("\n").map((line) => line.trim());
  const begin = lines.findIndex((line) =>
    new RegExp(`^upstream\\s+${escapeRegExp(pool)}\\s*\\{`).test(line),
  );
  if (begin < 0) return [];
  const length = lines.slice(begin).findIndex((line) => line.startsWith("}"));
  return lines.slice(begin + 1, length < 0 ? undefined : begin + length);
}
