import { hash } from "node:crypto";
import { canonicalIp, formatHostPort } from "../../base/address.js";
import { groupBy } from "../../base/collections.js";
import { assert } from "../../base/errors.js";
import { type Server, serverKey } from "../model.js";
import { shortHash } from "../text-hash.js";
import { readNodeName, readPort, readWeight } from "../values.js";

/** A parsed `server` line in the format that gossipd writes. */
export interface ServerLine {
  readonly name: string;
  /** Canonical IP address, without brackets. */
  readonly ip: string;
  readonly port: number;
  /** Server ID for consistent hashing. If undefined, HAProxy numbers the server by its position. */
  readonly id: number | undefined;
  /** The weight, or undefined if the line has none. */
  readonly weight: number | undefined;
  /** The remaining server options, as configured for the pool. */
  readonly options: string;
  /** Whether the server starts in maintenance. */
  readonly disabled: boolean;
  /** The owning member, taken from the trailing comment. Undefined for a free slot. */
  readonly node: string | undefined;
  /** The previous owner of a free slot. Tracked only for sticky backends. */
  readonly former?: string | undefined;
}

/**
 * Address of a free slot. Only a privileged process could listen there, and the slot is in
 * maintenance anyway.
 */
export const placeholder = { ip: "127.0.0.1", port: 1 } as const;

/** Longer lines are treated as unmanaged, which bounds the parsing cost. */
const longestLine = 4_096;

/**
 * Matches a line up to its comment. Any unescaped, unquoted `#` starts a comment, even inside a
 * token.
 */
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
 * Parses a `server` line, interpreting manual edits as HAProxy would. Returns undefined for other
 * lines and for servers without a literal IP address and port.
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

/** Parses all `server` lines. If a name occurs more than once, the first line wins. */
export function parseServerLines(lines: readonly string[]): readonly ServerLine[] {
  const servers = lines.flatMap((line) => parseServerLine(line) ?? []);
  return [...groupBy(servers, ({ name }) => name).values()].map(([first]) => first);
}

/**
 * Returns a line without the values that the runtime API can change. Lines with the same shape need
 * no reload.
 */
export function shapeOfSlot(line: ServerLine): string {
  return `server ${line.name} ${line.options}`.trimEnd();
}

/** Appends a persistence cookie with `value` to server options. */
export function withCookie(options: string, value: string): string {
  return `${options} cookie ${value}`.trimStart();
}

/** Builds the server line for a member in the given slot or under the given name. */
export function lineOfServer(
  server: Server,
  place: Pick<ServerLine, "name" | "id" | "options">,
): ServerLine {
  const { ip, port, weight, node, admission } = server;
  return { ...place, ip, port, weight, disabled: admission !== "ready", node };
}

/**
 * Builds one line per server, for pools without slots. Each name is the node name plus a hash of
 * the server's identity, so a new address yields a new server. Changing `salt` renames all servers,
 * which makes HAProxy replace them.
 *
 * With `withIds`, IDs are derived from the node name so that every balancer builds the same hash
 * ring, and servers in `existing` keep theirs. With `sticky`, each line gets a cookie that is
 * stable for its member.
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
    // The hash is the same on every balancer and hides the node name from clients.
    const own = sticky ? withCookie(options, shortHash(server.node)) : options;
    return lineOfServer(server, { name, id, options: own });
  });
}

/** Matches the names that `buildNamedLines` generates, such as `web1-3fa2`. */
export const namePattern = /^[A-Za-z0-9._:-]+-[0-9a-f]{4,}$/;

function freeName(server: Server, salt: string, names: ReadonlySet<string>): string {
  const digits = hash("sha256", serverKey(server) + salt);
  const plain = server.node.replace(/[^A-Za-z0-9._:-]/g, "_");
  for (let length = 4; ; length += 4) {
    const name = `${plain}-${digits.slice(0, length)}`;
    if (!names.has(name) || length >= digits.length) return name;
  }
}

/** Returns an unused ID. HAProxy requires a positive 31-bit integer. */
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
