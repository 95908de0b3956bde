import { createHash } from "node:crypto";
import { formatHostPort } from "../../base/address.js";
import { sortedByKey } from "../../base/compare-texts.js";
import type { PoolConfig } from "../config/config.js";
import type { Pool, ServedServer, Server } from "../model.js";
import { type Manner, plainly } from "../probe.js";
import { readIp, readNodeName, readPort, readWeight } from "../values.js";

/** An upstream without a server is an error in the whole file. */
const placeholderLine = "server 127.0.0.1:1 down;";

/** nginx has no checks of its own: a server that does not answer is left alone for a moment. */
const defaultOptions = "max_fails=1 fail_timeout=2s";

/**
 * Whether the server has a line: nginx knows no drain, but a worker that a reload left behind finishes
 * what it began with servers that have none any more, and weight 0 is an error. They do not stay as
 * `down`, as each change of a line is a reload, and a member that drains is about to leave.
 */
function isListed(server: Server): boolean {
  return server.admission === "ready" && server.weight > 0;
}

/** The lines of a pool's `upstream` block, without indentation. */
export function poolLines(pool: Pool, options: string): readonly string[] {
  const lines = pool.servers
    .filter(isListed)
    .map((server) => serverLine(server, options === "" ? defaultOptions : options));
  return lines.length === 0 ? [placeholderLine] : lines;
}

function serverLine({ ip, port, weight, node }: Server, options: string): string {
  const weightWord = weight === 1 ? "" : ` weight=${weight}`;
  return `server ${formatHostPort(ip, port)}${weightWord} ${options}; # ${node}`;
}

/** The lines of each pool, by its name. */
export function linesByPool(
  pools: readonly Pool[],
  configs: readonly PoolConfig[],
): ReadonlyMap<string, readonly string[]> {
  const options = new Map(configs.map(({ name, serverOptions }) => [name, serverOptions]));
  return new Map(pools.map((pool) => [pool.name, poolLines(pool, options.get(pool.name) ?? "")]));
}

/** 12 hex digits that change when a line does: what the generation location answers. */
export function generationOf(lines: ReadonlyMap<string, readonly string[]>): string {
  const text = JSON.stringify(sortedByKey(lines));
  return createHash("sha256").update(text).digest("hex").slice(0, 12);
}

/** What of a server line concerns us; undefined if it is none, or down, or has no address of a member. */
function parseLine(
  text: string,
): Pick<ServedServer, "ip" | "port" | "weight" | "node"> | undefined {
  const [, host = "", port = "", rest = "", comment = ""] =
    /^\s*server\s+(\[[0-9a-fA-F:.]+\]|[0-9.]+):(\d{1,5})(\s[^;#]*)?;\s*(?:#\s*(\S+)\s*)?$/.exec(
      text,
    ) ?? [];
  const ip = readIp(host.replace(/^\[|\]$/g, ""));
  const number = readPort(port);
  const words = rest.trim().split(/\s+/);
  const weight = readWeight(
    words.find((word) => word.startsWith("weight="))?.slice("weight=".length) ?? "1",
  );
  if (ip.fault !== undefined || number.fault !== undefined || weight.fault !== undefined) {
    return undefined;
  }
  if (words.includes("down")) return undefined;
  const node = readNodeName(comment).fault === undefined ? comment : undefined;
  return { ip: ip.value, port: number.value, weight: weight.value, node };
}

/** The servers of a pool's lines as nginx serves them: without a name of their own, they have their address. */
export function parseLines(pool: string, lines: readonly string[]): readonly ServedServer[] {
  return lines.flatMap((line) => {
    const server = parseLine(line);
    if (server === undefined) return [];
    const name = formatHostPort(server.ip, server.port);
    return [{ pool, name, ...server, state: "ready" as const, up: true, inUse: 0 }];
  });
}

/** A server that an `upstream` block has by its address or name, and that is not down. */
interface UpstreamServer {
  readonly line: number;
  /** As it is written: `10.0.0.1:8080`. */
  readonly name: string;
  readonly host: string;
  readonly port: number;
}

/** The `upstream` blocks of a text, those of its owner included. */
export function upstreamsOf(
  text: string,
): readonly { readonly name: string; readonly servers: readonly UpstreamServer[] }[] {
  const upstreams: { name: string; servers: UpstreamServer[] }[] = [];
  let servers: UpstreamServer[] | undefined;
  for (const [index, line] of text.split("\n").entries()) {
    const code = line.replace(/#.*$/, "");
    const name = /^\s*upstream\s+(\S+?)\s*\{/.exec(code)?.[1];
    if (name !== undefined) {
      servers = [];
      upstreams.push({ name, servers });
    }
    const [, where = "", rest = ""] = /^\s*server\s+([^\s;{]+)([^;{]*);/.exec(code) ?? [];
    if (where !== "" && !/\bdown\b/.test(rest) && !where.startsWith("unix:")) {
      const [, v6, host = "", port = "80"] =
        /^(?:\[([^\]]+)\]|([^:]+))(?::(\d+))?$/.exec(where) ?? [];
      servers?.push({ line: index + 1, name: where, host: v6 ?? host, port: Number(port) });
    }
    if (code.includes("}")) servers = undefined;
  }
  return upstreams;
}

/**
 * How nginx speaks to the servers of a pool by a text that has its upstream, and what passes requests there: a
 * `proxy_pass` with https, or in a stream's server one beside `proxy_ssl on` and `proxy_protocol on`.
 */
export function mannerIn(text: string, pool: string): Manner {
  const upstream = escaped(upstreamOf(text, pool));
  const pass = new RegExp(`^[^#\\n]*\\b(?:proxy|grpc)_pass\\s+(\\w+://)?${upstream}[\\s;/:]`, "m");
  const found = pass.exec(text);
  if (found === null) return plainly;
  const [whole, scheme] = found;
  const begin = text.lastIndexOf("{", found.index);
  const end = text.indexOf("}", found.index + whole.length);
  const block = text.slice(begin + 1, end < 0 ? undefined : end);
  const isOn = (name: string): boolean => new RegExp(`^\\s*${name}\\s+on\\s*;`, "m").test(block);
  const isTls = scheme === undefined ? isOn("proxy_ssl") : /^(https|grpcs):/.test(scheme);
  return {
    tls: isTls ? { name: undefined } : undefined,
    proxyHeader: scheme === undefined && isOn("proxy_protocol") ? 1 : undefined,
  };
}

/** The name of the upstream around the pool's markers; without markers both have one name. */
function upstreamOf(text: string, pool: string): string {
  const begin = new RegExp(`^[ \\t]*# gossipd begin(?:[ \\t]+${escaped(pool)})?[ \\t]*\\r?$`, "m");
  const marker = text.search(begin);
  const before = text.slice(0, Math.max(marker, 0));
  return [...before.matchAll(/^[ \t]*upstream\s+([^\s{;]+)/gm)].at(-1)?.[1] ?? pool;
}

export function escaped(text: string): string {
  return text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
}
