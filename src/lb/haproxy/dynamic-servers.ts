import { formatHostPort } from "../../base/address.js";
import type { HaproxyServer } from "./haproxy-server.js";
import type { ServerLine } from "./server-lines.js";
import { isSafeInCommand } from "./sockets.js";

/**
 * Connection pool defaults for dynamic servers. Without them, HAProxy 2.6 opens a new connection
 * for every request.
 */
const poolingOptions = [
  ["pool-purge-delay", "5s"],
  ["pool-max-conn", "-1"],
] as const;

/**
 * Returns true if a line's options can be written in a command, which has no quoting. Whether
 * HAProxy supports them in `add server` is left to HAProxy.
 */
export function canBeAdded(line: ServerLine, defaults: string): boolean {
  return splitOptions(line, defaults).every((word) => isSafeInCommand(word) && !/["']/.test(word));
}

/** Describes the server that {@link buildAddCommands} creates. */
export function toAddedServer(pool: string, line: ServerLine, defaults: string): HaproxyServer {
  const { name, node, ip, port, weight = 1 } = line;
  const server = {
    pool,
    name,
    node,
    ip,
    port,
    weight,
    state: "maint",
    up: true,
    inUse: 0,
  } as const;
  if (!hasOption(splitOptions(line, defaults), "agent-check")) return server;
  return {
    ...server,
    agent: { isEnabled: false, wasLoadedDisabled: false, initialWeight: weight },
  };
}

/**
 * Returns the commands that add a server in maintenance with its health check enabled. `defaults`
 * are the `default-server` options, which `add server` does not inherit.
 *
 * The ID is set explicitly, because HAProxy up to 2.8 places a server on the consistent hash ring
 * before assigning an ID. The check is enabled before the server becomes ready, because HAProxy
 * otherwise initialises its health counter to a negative value.
 */
export function buildAddCommands(
  backend: string,
  line: ServerLine,
  defaults: string,
  hasDynamicCookies = false,
): readonly string[] {
  const name = `${backend}/${line.name}`;
  const options = splitOptions(line, defaults);
  const missing = poolingOptions.filter(([keyword]) => !options.includes(keyword)).flat();
  const id = line.id === undefined ? [] : ["id", `${line.id}`];
  const weight = line.weight === undefined ? [] : ["weight", `${line.weight}`];
  const address = formatHostPort(line.ip, line.port);
  const commands = [
    ["add server", name, address, ...id, ...options, ...weight, ...missing].join(" "),
  ];
  if (hasOption(options, "check")) commands.push(`enable health ${name}`);
  // HAProxy 2.6 does not compute the cookie of an added server until a command makes it recompute all.
  if (hasDynamicCookies) commands.push(`enable dynamic-cookie backend ${backend}`);
  return commands;
}

/**
 * Returns the default options followed by the line's own. A default weight has no effect, because
 * the line's weight comes after it.
 */
function splitOptions({ options }: ServerLine, defaults: string): readonly string[] {
  return `${defaults} ${options}`.split(/\s+/).filter((word) => word !== "");
}

function hasOption(words: readonly string[], keyword: string): boolean {
  return words.lastIndexOf(keyword) > words.lastIndexOf(`no-${keyword}`);
}
