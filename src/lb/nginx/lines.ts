import { formatHostPort } from "../../base/address.js";
import { sortedByKey } from "../../base/compare-texts.js";
import { getsRequests, type Pool, type ServedServer, type Server } from "../model.js";
import { type Manner, plainly } from "../probe.js";
import { shortHash } from "../text-hash.js";
import { readNodeName, readServerValues } from "../values.js";

/** An upstream without a server is an error in the whole file. */
const placeholderLine = "server 127.0.0.1:1 down;";

/** nginx has no checks of its own: a server that does not answer is left alone for a moment. */
const defaultOptions = "max_fails=1 fail_timeout=2s";

/**
 * The lines of a pool's `upstream` block, without indentation. Only servers that get requests have one.
 * nginx knows no drain and refuses weight 0, but a worker that a reload left behind finishes its requests,
 * also to servers whose lines are gone. Those servers do not stay as `down`: each change of a line is a
 * reload, and a member that drains is about to leave.
 */
export function poolLines(pool: Pool, options: string): readonly string[] {
  const lines = pool.servers
    .filter(getsRequests)
    .map((one) => serverLine(one, options || defaultOptions));
  return lines.length === 0 ? [placeholderLine] : lines;
}

function serverLine({ ip, port, weight, node }: Server, options: string): string {
  const weightWord = weight === 1 ? "" : ` weight=${weight}`;
  return `server ${formatHostPort(ip, port)}${weightWord} ${options}; # ${node}`;
}

/** 12 hex digits that change when a line does: what the generation location answers. */
export function generationOf(lines: ReadonlyMap<string, readonly string[]>): string {
  return shortHash(JSON.stringify(sortedByKey(lines)));
}

/** A server as nginx serves it, which calls it by its address; undefined if a value is none of a member. */
export function servedServer(
  pool: string,
  values: Readonly<Record<string, unknown>>,
): ServedServer | undefined {
  const server = readServerValues(values);
  if (server === undefined) return undefined;
  const node = readNodeName(String(values.node)).value;
  const name = formatHostPort(server.ip, server.port);
  return { pool, name, ...server, node, state: "ready", up: true, inUse: 0 };
}

const memberLine =
  /^\s*server\s+(\[[0-9a-fA-F:.]+\]|[0-9.]+):(\d{1,5})(\s[^;#]*)?;\s*(?:#\s*(\S+)\s*)?$/;

/** The servers of a pool's lines that are not down. */
export function parseLines(pool: string, lines: readonly string[]): readonly ServedServer[] {
  return lines.flatMap((line) => {
    const [, host = "", port, rest = "", node = ""] = memberLine.exec(line) ?? [];
    const words = rest.trim().split(/\s+/);
    if (words.includes("down")) return [];
    const weight = words.find((word) => word.startsWith("weight="))?.slice("weight=".length) ?? "1";
    return servedServer(pool, { ip: host.replace(/^\[|\]$/g, ""), port, weight, node }) ?? [];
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
export function upstreamsOf(text: string): readonly { name: string; servers: UpstreamServer[] }[] {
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

function escaped(text: string): string {
  return text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
}

/** The lines of the block `upstream POOL` of a text that a template made. */
export function upstreamLines(text: string, pool: string): readonly string[] {
  const lines = text.split("\n").map((line) => line.trim());
  const begin = lines.findIndex((line) =>
    new RegExp(`^upstream\\s+${escaped(pool)}\\s*\\{`).test(line),
  );
  if (begin < 0) return [];
  const length = lines.slice(begin).findIndex((line) => line.startsWith("}"));
  return lines.slice(begin + 1, length < 0 ? undefined : begin + length);
}
