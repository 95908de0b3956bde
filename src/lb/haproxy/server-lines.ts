import { hash } from "node:crypto";
import { canonicalIp, formatHostPort } from "../../base/address.js";
import { groupBy } from "../../base/collections.js";
import { assert } from "../../base/errors.js";
import { type Server, serverKey } from "../model.js";
import { shortHash } from "../text-hash.js";
import { readNodeName, readPort, readWeight } from "../values.js";

/** A `server` line that gossipd wrote, or may have written. */
export interface ServerLine {
  readonly name: string;
  /** In its canonical form, without brackets. */
  readonly ip: string;
  readonly port: number;
  /** For consistent hashing; undefined: by its place in the file. */
  readonly id: number | undefined;
  /** undefined: none on the line. */
  readonly weight: number | undefined;
  /** As the pool's configuration has them. */
  readonly options: string;
  /** A cold start gives it no request. */
  readonly disabled: boolean;
  /** Whose it is, from the comment at the end; undefined for a free slot. */
  readonly node: string | undefined;
  /** Whose a free slot was last, if that matters. */
  readonly former?: string | undefined;
}

/**
 * Where a free slot points: nothing listens there without the right to low ports. It is in maintenance
 * anyway.
 */
export const placeholder = { ip: "127.0.0.1", port: 1 } as const;

/** Longer lines are none of ours; bounds what a file can make us look at. */
const longestLine = 4_096;

/** All before a line's comment. A `#` begins that unless it is escaped or quoted, even in the middle of a word. */
const beforeComment = /^(?:\\.|'[^']*'?|"(?:\\.|[^"])*"?|[^#])*/s;

export function renderServerLine(line: ServerLine): string {
  assert(/^[A-Za-z0-9._:-]+$/.test(line.name), `not a name of a server: ${line.name}`);
  assert(!/[\r\n#]/.test(line.options), `not the options of one server: ${line.options}`);
  const words = ["server", line.name, formatHostPort(line.ip, line.port)];
  if (line.id !== undefined) words.push(`id ${line.id}`);
  if (line.weight !== undefined) words.push(`weight ${line.weight}`);
  if (line.options !== "") words.push(line.options);
  if (line.disabled) words.push("disabled");
  if (line.node !== undefined) words.push(`# ${line.node}`);
  else if (line.former !== undefined) words.push(`# (${line.former})`);
  return words.join(" ");
}

/**
 * Reads a `server` line, or undefined if it is none, or has no address that members can have. Whatever
 * people did to the line is read as HAProxy would, as far as it concerns us.
 */
export function parseServerLine(text: string): ServerLine | undefined {
  if (text.length > longestLine) return undefined;
  const code = beforeComment.exec(text)?.[0] ?? text;
  const comment = text.slice(code.length + 1);
  const [keyword, name, where, ...rest] = code.trim().split(/\s+/);
  if (keyword !== "server" || name === undefined || where === undefined) return undefined;
  const address = parseWhere(where);
  if (address === undefined) return undefined;
  const options: string[] = [];
  let id: number | undefined;
  let weight: number | undefined;
  let disabled = false;
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    const [value = ""] = rest;
    if (word === "disabled" || word === "enabled") disabled = word === "disabled";
    else if (word === "weight" && weight === undefined && readWeight(value).fault === undefined) {
      weight = Number(rest.shift());
    } else if (word === "id" && id === undefined && /^[1-9]\d{0,9}$/.test(value)) {
      id = Number(rest.shift());
    } else options.push(word);
  }
  const [, former = ""] = /^\s*\((\S+)\)/.exec(comment) ?? [];
  const node = comment.trim().split(/\s+/)[0] ?? "";
  return {
    name,
    ...address,
    id,
    weight,
    options: options.join(" "),
    disabled,
    node: readNodeName(node).value,
    ...(readNodeName(former).fault === undefined ? { former } : {}),
  };
}

/** All of the lines that are `server` lines; of several with one name the first. */
export function parseServerLines(lines: readonly string[]): readonly ServerLine[] {
  const servers = lines.flatMap((line) => parseServerLine(line) ?? []);
  return [...groupBy(servers, ({ name }) => name).values()].map(([first]) => first);
}

/** A line without all that the runtime socket changes as well: lines of one shape need no reload. */
export function shapeOfSlot(line: ServerLine): string {
  return `server ${line.name} ${line.options}`.trimEnd();
}

/** By `value` clients are bound to the server. */
export function withCookie(options: string, value: string): string {
  return `${options} cookie ${value}`.trimStart();
}

/** The line that a member has in a slot, or under a name of its own. */
export function lineOfServer(
  server: Server,
  place: Pick<ServerLine, "name" | "id" | "options">,
): ServerLine {
  const { ip, port, weight, node, admission } = server;
  return { ...place, ip, port, weight, disabled: admission !== "ready", node };
}

/**
 * Lines with names that say whose they are, for pools without slots: the node's name and a few hex
 * digits that stand for all that makes the server, so that another address is another server. With
 * ids if they are asked for: from a hash of the node's name, so that every balancer builds the same
 * ring. `taken` are names and ids that servers in service have, by identity.
 * Another `salt` gives all servers other names, so that HAProxy replaces them. If the backend is
 * `sticky`, each line has a cookie that is its member's for ever.
 */
export function namedLines(
  servers: readonly Server[],
  options: string,
  withIds: boolean,
  taken: readonly ServerLine[] = [],
  salt = "",
  sticky = false,
): readonly ServerLine[] {
  const names = new Set<string>();
  const ids = new Set(taken.flatMap(({ id }) => id ?? []));
  const given = new Set<number>();
  const before = new Map(taken.map((line) => [serverKey(line), line]));
  return servers.map((server) => {
    const name = freeName(server, salt, names);
    names.add(name);
    let id: number | undefined;
    if (withIds) {
      id = before.get(serverKey(server))?.id;
      if (id === undefined || given.has(id)) id = freeId(server.node, ids);
      ids.add(id);
      given.add(id);
    }
    // The cookie is the same on every balancer, and nothing that clients could read.
    const own = sticky ? withCookie(options, shortHash(server.node)) : options;
    return lineOfServer(server, { name, id, options: own });
  });
}

/** What `namedLines` makes of a server: `web1-3fa2`. */
export const namePattern = /^[A-Za-z0-9._:-]+-[0-9a-f]{4,}$/;

function freeName(server: Server, salt: string, names: ReadonlySet<string>): string {
  const digits = hash("sha256", serverKey(server) + salt);
  const plain = server.node.replace(/[^A-Za-z0-9._:-]/g, "_");
  for (let length = 4; ; length += 4) {
    const name = `${plain}-${digits.slice(0, length)}`;
    if (!names.has(name) || length >= digits.length) return name;
  }
}

/** Positive and within 31 bits, as HAProxy wants it. */
function freeId(node: string, ids: ReadonlySet<number>): number {
  let id = Math.max(1, hash("sha256", node, "buffer").readUInt32BE(0) & 0x7fff_ffff);
  while (ids.has(id)) id = id >= 0x7fff_ffff ? 1 : id + 1;
  return id;
}

function parseWhere(where: string): { ip: string; port: number } | undefined {
  const end = where.lastIndexOf(":");
  if (end < 0) return undefined;
  const host = where.slice(0, end).replace(/^ipv[46]@/, "");
  const ip = canonicalIp(host);
  const port = readPort(where.slice(end + 1));
  return ip === undefined || port.fault !== undefined ? undefined : { ip, port: port.value };
}
