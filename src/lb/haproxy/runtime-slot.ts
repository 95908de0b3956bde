import { formatHostPort } from "../../base/address.js";
import { pluralize } from "../../base/format-text.js";
import type { Millis } from "../../base/units.js";
import { type DesiredPool, type DesiredServer, getServerKey, type LiveServer } from "../model.js";
import type { HaproxyPoolLayout } from "./observe.js";
import { formatSetAddressCommand } from "./runtime-steps.js";
import { freeSlotAddress, generatedServerNamePattern, type ServerLine } from "./server-lines.js";
import { parseSlotNumber } from "./slots.js";

/**
 * The input for planning one pool: its layout and desired state. `lines` come from the desired file
 * contents.
 */
export interface PoolPlanInput extends HaproxyPoolLayout {
  readonly desired: DesiredPool;
  /** Whether at most one server may be ready at a time. */
  readonly exclusive: boolean;
  /** Time after which the in-flight requests of a draining server are terminated. */
  readonly drainLimit: Millis;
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
  | { readonly kind: "ready"; readonly server: DesiredServer }
  | { readonly kind: "drain" | "out"; readonly reason: string; readonly urgent: boolean };

/** A live server, or a server that is about to be added, together with its target state. */
export interface ServerSlot {
  readonly live: LiveServer;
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
  liveServers: readonly LiveServer[],
): readonly ServerSlot[] {
  const lines = new Map(pool.lines.map((line) => [line.name, line]));
  const members = new Map(pool.desired.servers.map((server) => [getServerKey(server), server]));
  const successor = pool.lines.find(
    (line) => !line.disabled && members.get(getServerKey(line))?.admission === "ready",
  );
  const { dynamic } = pool;
  const isManaged = (name: string): boolean =>
    lines.has(name) ||
    parseSlotNumber(name) !== undefined ||
    (dynamic !== undefined && generatedServerNamePattern.test(name));
  const running = liveServers.filter(({ name }) => isManaged(name));
  const toSlot = (server: LiveServer, addCommands?: readonly string[]): ServerSlot => {
    const line = lines.get(server.name);
    const member = line === undefined ? undefined : members.get(getServerKey(line));
    const target = resolveSlotTarget(line, member);
    const isExclusiveDrain = pool.exclusive && target.kind === "drain";
    // In an exclusive pool only the primary may have sessions, because writes to a former primary
    // are lost.
    const mustCloseSessions = isExclusiveDrain && (successor !== undefined || member === undefined);
    const { ip, port } = line ?? (server.state === "maint" ? server : freeSlotAddress);
    const label = line?.node ?? server.node ?? `${server.ip}:${server.port}`;
    const matchesFile = line?.ip === server.ip && line.port === server.port;
    const deleteAfterDrain = dynamic !== undefined && !matchesFile;
    const slot = { live: server, addCommands, deleteAfterDrain, target, ip, port, label };
    return mustCloseSessions ? { ...slot, target: { ...target, kind: "out" } } : slot;
  };
  const slots = running.map((server) => toSlot(server));
  if (dynamic === undefined) return slots;
  const names = new Set(running.map(({ name }) => name));
  const additions = pool.lines
    .filter(
      (line) =>
        !names.has(line.name) &&
        findUnsupportedAddServerOption(line, dynamic.defaults) === undefined,
    )
    .map((line) =>
      toSlot(
        toAddedServer(pool.pool, line),
        buildAddCommands(pool.backend, line, dynamic.defaults),
      ),
    );
  return [...additions, ...slots];
}

function toAddedServer(pool: string, { name, node, ip, port, weight = 1 }: ServerLine): LiveServer {
  return { pool, name, node, ip, port, weight, state: "maint", up: true, inUse: 0 };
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
  return { kind: "ready", server: member };
}

/**
 * Options that `add server` rejects in HAProxy 2.6. Later versions accept some of them. A server
 * with any of these options needs a reload.
 */
const unsupportedKeywords: ReadonlySet<string> = new Set([
  ...["cookie", "init-addr", "init-state", "log-proto", "max-reuse", "namespace", "no-check"],
  ...["non-stick", "redir", "resolve-net", "resolve-opts", "resolve-prefer", "resolvers", "track"],
]);

/**
 * Connection pool defaults for dynamic servers. Without them, HAProxy 2.6 opens a new connection
 * for every request.
 */
const poolingOptions = [
  ["pool-purge-delay", "5s"],
  ["pool-max-conn", "-1"],
] as const;

/** Matches text that is valid in a config file, when quoted, but not in a runtime API command. */
const unsafeInCommand = /[^\x21-\x7e]|[;\\#"']|<</;

/** Returns the first option of a line that `add server` does not support, or undefined. */
export function findUnsupportedAddServerOption(
  line: ServerLine,
  defaults: string,
): string | undefined {
  return splitOptions(line, defaults).find(
    (word) => unsupportedKeywords.has(word) || unsafeInCommand.test(word),
  );
}

/**
 * Returns the commands that add a server in maintenance with its checks enabled. `defaults` are the
 * `default-server` options, which `add server` does not inherit.
 *
 * The ID is set explicitly, because HAProxy up to 2.8 places a server on the consistent hash ring
 * before assigning an ID. Checks are enabled before the server becomes ready, because HAProxy
 * otherwise initialises its health counter to a negative value.
 */
function buildAddCommands(backend: string, line: ServerLine, defaults: string): readonly string[] {
  const name = `${backend}/${line.name}`;
  const options = splitOptions(line, defaults);
  const missing = poolingOptions.filter(([keyword]) => !options.includes(keyword)).flat();
  const id = line.id === undefined ? [] : ["id", `${line.id}`];
  const weight = line.weight === undefined ? [] : ["weight", `${line.weight}`];
  const address = formatHostPort(line.ip, line.port);
  const commands = [
    ["add server", name, address, ...id, ...options, ...weight, ...missing].join(" "),
  ];
  if (options.includes("check")) commands.push(`enable health ${name}`);
  if (options.includes("agent-check")) commands.push(`enable agent ${name}`);
  return commands;
}

/**
 * Returns the default options followed by the line's own. A default weight has no effect, because
 * the line's weight comes after it.
 */
function splitOptions({ options }: ServerLine, defaults: string): readonly string[] {
  return `${defaults} ${options}`.split(/\s+/).filter((word) => word !== "");
}

/**
 * The next action for a slot. `admit` starts sending it traffic, `stop-traffic` stops new requests,
 * and `remove` also closes its sessions. Two actions apply to a server that already gets no new
 * requests: `close-sessions` closes its remaining sessions, and `maintain` updates an idle server.
 */
export interface SlotAction {
  readonly kind:
    | "admit"
    | "weight"
    | "stop-traffic"
    | "remove"
    | "close-sessions"
    | "maintain"
    | "delete";
  readonly slot: ServerSlot;
  readonly description: string;
  readonly commands: readonly string[];
  readonly urgent: boolean;
}

type SlotDecision = SlotAction | { kind: "done" } | { kind: "wait"; reason: string };

/** Delay before retrying a `del server` that failed. */
const deleteRetryDelay: Millis = 20;

/** Delay before repeating `shutdown sessions` if sessions remain. */
export const shutdownRetryDelay: Millis = 1_000;

/** Returns how long in-flight requests may continue on a server that is out of rotation. */
export function getSlotDrainTimeout(pool: PoolPlanInput, { target }: ServerSlot): Millis {
  return target.kind === "out" ? shutdownRetryDelay : pool.drainLimit;
}

/**
 * Returns the next action for a slot that has been draining for `age`. `wasDraining` is true if the
 * drain started in an earlier plan.
 */
export function planNextSlotAction(
  pool: PoolPlanInput,
  slot: ServerSlot,
  age: Millis,
  wasDraining: boolean,
): SlotDecision {
  const { live, target } = slot;
  const name = `${pool.backend}/${live.name}`;
  const action = (
    kind: SlotAction["kind"],
    description: string,
    commands: readonly string[],
    urgent = false,
  ): SlotAction => ({ kind, slot, description, commands, urgent });
  const hasTargetAddress = live.ip === slot.ip && live.port === slot.port;
  // HAProxy closes a server's idle connections when its address changes in maintenance, so no
  // connection to the old address remains.
  const setAddress = formatSetAddressCommand(name, slot.ip, slot.port);
  const isFree = live.state === "maint" && live.inUse === 0 && !slot.deleteAfterDrain;
  if (target.kind === "ready" && (hasTargetAddress || isFree)) {
    const { weight, cause } = target.server;
    // Always set an absolute weight. HAProxy applies a percentage to the initial weight, which may
    // be 0 for a slot.
    const setWeight = live.weight === weight ? [] : [`set server ${name} weight ${weight}`];
    const detail = `${slot.label}, ${cause}`;
    if (live.state !== "ready") {
      const setup = hasTargetAddress ? (slot.addCommands ?? []) : [setAddress];
      const ready = `set server ${name} state ready`;
      return action("admit", `ready (${detail})`, [...setup, ...setWeight, ready]);
    }
    if (setWeight.length === 0) return { kind: "done" };
    // Setting the weight to 0 stops all traffic except sticky sessions, so it counts as taking the
    // server out of rotation.
    const kind = weight === 0 ? "stop-traffic" : live.weight === 0 ? "admit" : "weight";
    return action(kind, `weight ${weight} (${detail})`, setWeight, cause === "suspected");
  }
  const isTimedOut = age >= getSlotDrainTimeout(pool, slot);
  const inFlight = `${pluralize(live.inUse, "request")} in flight`;
  const reason = target.kind === "ready" ? `moving to ${slot.ip}:${slot.port}` : target.reason;
  const urgent = target.kind !== "ready" && target.urgent;
  const shutdownSessions = `shutdown sessions server ${name}`;
  if (live.state === "maint") {
    if (live.inUse > 0) {
      if (isTimedOut || (target.kind === "out" && !wasDraining)) {
        return action("close-sessions", `close sessions (${slot.label}, ${inFlight})`, [
          shutdownSessions,
        ]);
      }
      return { kind: "wait", reason: inFlight };
    }
    if (slot.addCommands !== undefined)
      return action("maintain", `add (${slot.label})`, slot.addCommands);
    if (slot.deleteAfterDrain) return planDeletion(name, slot, age, wasDraining);
    if (hasTargetAddress) return { kind: "done" };
    return action("maintain", `address ${slot.ip}:${slot.port} (${reason})`, [setAddress]);
  }
  const setMaint = `set server ${name} state maint`;
  if (target.kind === "out")
    return action("remove", `out (${slot.label}, ${reason})`, [setMaint, shutdownSessions], urgent);
  if (live.state === "ready") {
    return action(
      "stop-traffic",
      `drain (${slot.label}, ${reason})`,
      [`set server ${name} state drain`],
      urgent,
    );
  }
  if (live.inUse === 0)
    return action("maintain", `maint (${slot.label}, no requests in flight)`, [setMaint]);
  if (isTimedOut)
    return action("remove", `out (${slot.label}, drain timed out with ${inFlight})`, [
      setMaint,
      shutdownSessions,
    ]);
  return { kind: "wait", reason: inFlight };
}

/**
 * Plans the deletion of a dynamic server. HAProxy deletes only servers without connections, and it
 * closes idle connections only shortly after a transition into maintenance. Any that remain are
 * purged by repeating that transition.
 */
function planDeletion(
  name: string,
  slot: ServerSlot,
  age: Millis,
  wasDraining: boolean,
): SlotDecision {
  if (wasDraining && age < deleteRetryDelay) return { kind: "wait", reason: "deletion pending" };
  const state = `set server ${name} state`;
  const purge = (slot.live.idle ?? 0) > 0;
  const commands = purge ? [`${state} drain`, `${state} maint`] : [`del server ${name}`];
  const description = purge ? "close idle connections" : "delete";
  return {
    kind: "delete",
    slot,
    description: `${description} (${slot.label})`,
    commands,
    urgent: false,
  };
}

/** Returns true if the slot gets no new requests and its drain timer is running. */
export function isSlotDraining({ live, target, ip, port, deleteAfterDrain }: ServerSlot): boolean {
  if (live.state === "ready") return false;
  if (live.state === "maint" && live.inUse === 0) return deleteAfterDrain;
  return target.kind !== "ready" || live.ip !== ip || live.port !== port;
}
