import { formatHostPort } from "../../../../base/cluster/address.js";
import { type DesiredPool, type DesiredServer, getServerKey } from "../../../model/state.js";
import type { BackendBehavior } from "../config/backend-behavior.js";
import {
  freeSlotAddress,
  generatedServerNamePattern,
  parseSlotNumber,
  type ServerLine,
} from "../config/server-lines.js";
import { isOptionEnabled } from "../config/server-options.js";
import type { HaproxyServer } from "./live-server.js";
import type { HaproxyPoolLayout } from "./observe.js";
import { isSafeInCommand } from "./sockets.js";

/**
 * The input for planning one pool: its layout and desired state. `lines` come from the desired file
 * contents.
 */
export interface PoolPlanInput extends HaproxyPoolLayout {
  readonly desired: DesiredPool;
  /** Whether at most one server may be ready at a time. */
  readonly exclusive: boolean;
  /** The backend's settings. If omitted, it has no persistence. */
  readonly behavior?: BackendBehavior;
  /** The `default-server` options that apply to the servers in the file. */
  readonly serverDefaults?: string;
  /** Set if servers are managed with `add server` and `del server`. Undefined in slot mode. */
  readonly dynamic?: {
    /** The `default-server` options that apply to the servers in the file. */
    readonly defaults: string;
  };
}

/**
 * The target state of a slot. Every kind except `ready` ends in maintenance, at the address given
 * in the file.
 */
type SlotTarget =
  | { readonly kind: "ready"; readonly server: DesiredServer; readonly weight: number }
  | { readonly kind: "drain" | "out"; readonly reason: string; readonly urgent: boolean };

/** A live server, or a server that is about to be added, together with its target state. */
export interface ServerSlot {
  readonly live: HaproxyServer;
  /** The server's line in the file, if it has one. */
  readonly line: ServerLine | undefined;
  /**
   * The commands that add the server, if the process does not have it yet. `live` then describes it
   * as it will be once added.
   */
  readonly addCommands: readonly string[] | undefined;
  /** Whether the server is deleted after draining. */
  readonly deleteAfterDrain: boolean;
  readonly target: SlotTarget;
  readonly ip: string;
  readonly port: number;
  /** The member name or address to use in messages. */
  readonly label: string;
}

/**
 * Returns the managed slots of a pool: live servers that are in the file or follow gossipd's naming
 * scheme, plus dynamic servers that must be added.
 */
export function buildServerSlots(
  pool: PoolPlanInput,
  liveServers: readonly HaproxyServer[],
): readonly ServerSlot[] {
  const lines = new Map(pool.lines.map((line) => [line.name, line]));
  const members = new Map(pool.desired.servers.map((server) => [getServerKey(server), server]));
  const hasSuccessor = hasReadyLine(pool);
  const { dynamic } = pool;
  const isManaged = (name: string): boolean =>
    lines.has(name) ||
    parseSlotNumber(name) !== undefined ||
    (dynamic !== undefined && generatedServerNamePattern.test(name));
  const running = liveServers.filter(({ name }) => isManaged(name));
  const toSlot = (server: HaproxyServer, addCommands?: readonly string[]): ServerSlot => {
    const line = lines.get(server.name);
    const member = line === undefined ? undefined : members.get(getServerKey(line));
    const target = resolveSlotTarget(line, member);
    const isExclusiveDrain = pool.exclusive && target.kind === "drain";
    // In an exclusive pool only the primary may have sessions, because writes to a former primary
    // are lost.
    const mustCloseSessions = isExclusiveDrain && (hasSuccessor || member === undefined);
    const { ip, port } = line ?? (server.state === "maint" ? server : freeSlotAddress);
    const label = line?.node ?? server.node ?? `${server.ip}:${server.port}`;
    const matchesFile = line?.ip === server.ip && line.port === server.port;
    const deleteAfterDrain = dynamic !== undefined && !matchesFile && !line?.adopted;
    const slot = { live: server, line, addCommands, deleteAfterDrain, target, ip, port, label };
    return mustCloseSessions ? { ...slot, target: { ...target, kind: "out" } } : slot;
  };
  const slots = running.map((server) => toSlot(server));
  if (dynamic === undefined) return slots;
  const names = new Set(running.map(({ name }) => name));
  const additions = pool.lines
    .filter((line) => !names.has(line.name) && !line.adopted && canBeAdded(line, dynamic.defaults))
    .map((line) =>
      toSlot(
        toAddedServer(pool.pool, line, dynamic.defaults),
        buildAddCommands(pool.backend, line, dynamic.defaults, pool.behavior?.hasDynamicCookies),
      ),
    );
  return [...additions, ...slots];
}

/** Returns true if the file has an enabled line for a member that is ready. */
function hasReadyLine({ lines, desired }: PoolPlanInput): boolean {
  const ready = new Set(
    desired.servers.filter(({ admission }) => admission === "ready").map(getServerKey),
  );
  return lines.some((line) => !line.disabled && ready.has(getServerKey(line)));
}

function resolveSlotTarget(
  line: ServerLine | undefined,
  member: DesiredServer | undefined,
): SlotTarget {
  if (line === undefined) return { kind: "drain", reason: "not in the config file", urgent: false };
  if (line.node === undefined) return { kind: "drain", reason: "unassigned", urgent: false };
  if (member === undefined) return { kind: "drain", reason: "removed", urgent: false };
  const { admission: adminState, cause } = member;
  if (adminState === "out") return { kind: "out", reason: cause, urgent: true };
  if (adminState === "drain") {
    return { kind: "drain", reason: cause, urgent: cause === "suspected" || cause === "failed" };
  }
  if (line.disabled) return { kind: "drain", reason: "moved to another slot", urgent: false };
  // The line has the weight in HAProxy's scale. Only a weight of 0 must be applied before the file
  // is rewritten.
  const weight = member.weight === 0 ? 0 : (line.weight ?? member.weight);
  return { kind: "ready", server: member, weight };
}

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
function canBeAdded(line: ServerLine, defaults: string): boolean {
  return splitOptions(line, defaults).every((word) => isSafeInCommand(word) && !/["']/.test(word));
}

/** Describes the server that {@link buildAddCommands} creates. */
function toAddedServer(pool: string, line: ServerLine, defaults: string): HaproxyServer {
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
  if (!isOptionEnabled(splitOptions(line, defaults), "agent-check")) return server;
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
function buildAddCommands(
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
  if (isOptionEnabled(options, "check")) commands.push(`enable health ${name}`);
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
