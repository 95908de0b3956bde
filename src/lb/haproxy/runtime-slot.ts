import { formatHostPort } from "../../base/address.js";
import { pluralize } from "../../base/phrases.js";
import type { Millis } from "../../base/units.js";
import { type Pool, type ServedServer, type Server, serverKey } from "../model.js";
import type { RuntimePool } from "./observe.js";
import { addressCommand } from "./runtime-perform.js";
import { namePattern, placeholder, type ServerLine } from "./server-lines.js";
import { slotNumber } from "./slots.js";

/** A pool and its desired state. `lines` come from the desired file contents. */
export interface PlannedPool extends RuntimePool {
  readonly desired: Pool;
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
type SlotWish =
  | { readonly kind: "ready"; readonly server: Server }
  | { readonly kind: "drain" | "out"; readonly why: string; readonly urgent: boolean };

/** A live server, or a server that is about to be added, together with its target state. */
export interface Slot {
  readonly served: ServedServer;
  /**
   * The commands that add the server, if the process does not have it yet. `live` then describes it
   * as it will be once added.
   */
  readonly addition: readonly string[] | undefined;
  /** Whether the server is deleted after draining. */
  readonly passing: boolean;
  readonly wish: SlotWish;
  readonly ip: string;
  readonly port: number;
  /** The member name or address to use in messages. */
  readonly who: string;
}

/**
 * Returns the managed slots of a pool: live servers that are in the file or follow gossipd's naming
 * scheme, plus dynamic servers that must be added.
 */
export function slotsOf(pool: PlannedPool, served: readonly ServedServer[]): readonly Slot[] {
  const lines = new Map(pool.lines.map((line) => [line.name, line]));
  const members = new Map(pool.desired.servers.map((server) => [serverKey(server), server]));
  const successor = pool.lines.find(
    (line) => !line.disabled && members.get(serverKey(line))?.admission === "ready",
  );
  const { dynamic } = pool;
  const ours = (name: string): boolean =>
    lines.has(name) ||
    slotNumber(name) !== undefined ||
    (dynamic !== undefined && namePattern.test(name));
  const running = served.filter(({ name }) => ours(name));
  const slotOf = (server: ServedServer, addition?: readonly string[]): Slot => {
    const line = lines.get(server.name);
    const member = line === undefined ? undefined : members.get(serverKey(line));
    const wish = wishFor(line, member);
    const ends = pool.exclusive && wish.kind === "drain";
    // In an exclusive pool only the primary may have sessions, because writes to a former primary
    // are lost.
    const hard = ends && (successor !== undefined || member === undefined);
    const { ip, port } = line ?? (server.state === "maint" ? server : placeholder);
    const who = line?.node ?? server.node ?? `${server.ip}:${server.port}`;
    const isAsWritten = line?.ip === server.ip && line.port === server.port;
    const passing = dynamic !== undefined && !isAsWritten;
    const slot = { served: server, addition, passing, wish, ip, port, who };
    return hard ? { ...slot, wish: { ...wish, kind: "out" } } : slot;
  };
  const slots = running.map((server) => slotOf(server));
  if (dynamic === undefined) return slots;
  const names = new Set(running.map(({ name }) => name));
  const additions = pool.lines
    .filter((line) => !names.has(line.name) && refusedOption(line, dynamic.defaults) === undefined)
    .map((line) =>
      slotOf(onceAdded(pool.pool, line), additionOf(pool.backend, line, dynamic.defaults)),
    );
  return [...additions, ...slots];
}

function onceAdded(pool: string, { name, node, ip, port, weight = 1 }: ServerLine): ServedServer {
  return { pool, name, node, ip, port, weight, state: "maint", up: true, inUse: 0 };
}

function wishFor(line: ServerLine | undefined, member: Server | undefined): SlotWish {
  if (line === undefined) return { kind: "drain", why: "not in the file", urgent: false };
  if (line.node === undefined) return { kind: "drain", why: "nobody's", urgent: false };
  if (member === undefined) return { kind: "drain", why: "gone", urgent: false };
  const { admission, cause } = member;
  if (admission === "out") return { kind: "out", why: cause, urgent: true };
  if (admission === "drain") {
    return { kind: "drain", why: cause, urgent: cause === "suspected" || cause === "failed" };
  }
  if (line.disabled) return { kind: "drain", why: "has another slot", urgent: false };
  return { kind: "ready", server: member };
}

/**
 * Options that `add server` rejects in HAProxy 2.6 (measured); later versions accept some of them.
 * A server with any of these options needs a reload.
 */
const refusedKeywords: ReadonlySet<string> = new Set([
  ...["cookie", "init-addr", "init-state", "log-proto", "max-reuse", "namespace", "no-check"],
  ...["non-stick", "redir", "resolve-net", "resolve-opts", "resolve-prefer", "resolvers", "track"],
]);

/**
 * Connection pool defaults for dynamic servers. Without them, HAProxy 2.6 opens a new connection
 * for every request.
 */
const pooling = [
  ["pool-purge-delay", "5s"],
  ["pool-max-conn", "-1"],
] as const;

/** Matches text that is valid in a config file, when quoted, but not in a runtime API command. */
const unfit = /[^\x21-\x7e]|[;\\#"']|<</;

/** Returns the first option of a line that `add server` does not support, or undefined. */
export function refusedOption(line: ServerLine, defaults: string): string | undefined {
  return optionWords(line, defaults).find((word) => refusedKeywords.has(word) || unfit.test(word));
}

/**
 * Returns the commands that add a server in maintenance with its checks enabled. `defaults` are the
 * `default-server` options, which `add server` does not inherit.
 *
 * The ID is set explicitly, because HAProxy up to 2.8 places a server on the consistent hash ring
 * before assigning an ID. Checks are enabled before the server becomes ready, because its health
 * counter otherwise starts at -1 of 3 (measured).
 */
function additionOf(backend: string, line: ServerLine, defaults: string): readonly string[] {
  const name = `${backend}/${line.name}`;
  const words = optionWords(line, defaults);
  const missing = pooling.filter(([keyword]) => !words.includes(keyword)).flat();
  const id = line.id === undefined ? [] : ["id", `${line.id}`];
  const weight = line.weight === undefined ? [] : ["weight", `${line.weight}`];
  const where = formatHostPort(line.ip, line.port);
  const commands = [["add server", name, where, ...id, ...words, ...weight, ...missing].join(" ")];
  if (words.includes("check")) commands.push(`enable health ${name}`);
  if (words.includes("agent-check")) commands.push(`enable agent ${name}`);
  return commands;
}

/**
 * Returns the default options followed by the line's own. A default weight has no effect, because
 * the line's weight comes after it.
 */
function optionWords({ options }: ServerLine, defaults: string): readonly string[] {
  return `${defaults} ${options}`.split(/\s+/).filter((word) => word !== "");
}

/**
 * The next action for a slot. `admit` starts sending it traffic, `stop` stops new requests, and
 * `cut` also closes its sessions. `end` and `tidy` apply to a server that already gets no new
 * requests: `end` closes its remaining sessions, and `tidy` updates an idle server.
 */
export interface SlotAction {
  readonly kind: "admit" | "weight" | "stop" | "cut" | "end" | "tidy" | "delete";
  readonly slot: Slot;
  readonly what: string;
  readonly commands: readonly string[];
  readonly urgent: boolean;
}

type SlotVerdict = SlotAction | { kind: "done" } | { kind: "wait"; why: string };

/** Delay before retrying a `del server` that failed. */
const deleteAgainAfter: Millis = 20;

/** Delay before repeating `shutdown sessions` if sessions remain. */
export const endAgainAfter: Millis = 1_000;

/** Returns how long in-flight requests may continue on a server that is out of rotation. */
export function patienceWith(pool: PlannedPool, { wish }: Slot): Millis {
  return wish.kind === "out" ? endAgainAfter : pool.drainLimit;
}

/**
 * Returns the next action for a slot that has been draining for `age`. `wasDraining` is true if the
 * drain started in an earlier plan.
 */
export function nextFor(pool: PlannedPool, slot: Slot, age: Millis, known: boolean): SlotVerdict {
  const { served, wish } = slot;
  const name = `${pool.backend}/${served.name}`;
  const act = (
    kind: SlotAction["kind"],
    what: string,
    commands: readonly string[],
    urgent = false,
  ): SlotAction => ({ kind, slot, what, commands, urgent });
  const stays = served.ip === slot.ip && served.port === slot.port;
  // Changing the address in maintenance also closes idle connections (measured), so an idle slot
  // keeps no connection to its old address.
  const address = addressCommand(name, slot.ip, slot.port);
  const isFree = served.state === "maint" && served.inUse === 0 && !slot.passing;
  if (wish.kind === "ready" && (stays || isFree)) {
    const { weight, cause } = wish.server;
    // Always set an absolute weight. A percentage of a slot's initial weight of 0 stays 0.
    const weigh = served.weight === weight ? [] : [`set server ${name} weight ${weight}`];
    const who = `${slot.who}, ${cause}`;
    if (served.state !== "ready") {
      const arrive = stays ? (slot.addition ?? []) : [address];
      const ready = `set server ${name} state ready`;
      return act("admit", `ready (${who})`, [...arrive, ...weigh, ready]);
    }
    if (weigh.length === 0) return { kind: "done" };
    // A server with weight 0 receives only persistent (sticky) traffic.
    const kind = weight === 0 ? "stop" : served.weight === 0 ? "admit" : "weight";
    return act(kind, `weight ${weight} (${who})`, weigh, cause === "suspected");
  }
  const over = age >= patienceWith(pool, slot);
  const under = `${pluralize(served.inUse, "request")} under way`;
  const why = wish.kind === "ready" ? `to be ${slot.ip}:${slot.port}` : wish.why;
  const urgent = wish.kind !== "ready" && wish.urgent;
  const end = `shutdown sessions server ${name}`;
  if (served.state === "maint") {
    if (served.inUse > 0) {
      if (over || (wish.kind === "out" && !known)) {
        return act("end", `end sessions (${slot.who}, ${under})`, [end]);
      }
      return { kind: "wait", why: under };
    }
    if (slot.addition !== undefined) return act("tidy", `add (${slot.who})`, slot.addition);
    if (slot.passing) return removal(name, slot, age, known);
    if (stays) return { kind: "done" };
    return act("tidy", `address ${slot.ip}:${slot.port} (${why})`, [address]);
  }
  const stop = `set server ${name} state maint`;
  if (wish.kind === "out") return act("cut", `out (${slot.who}, ${why})`, [stop, end], urgent);
  if (served.state === "ready") {
    return act("stop", `drain (${slot.who}, ${why})`, [`set server ${name} state drain`], urgent);
  }
  if (served.inUse === 0) return act("tidy", `maint (${slot.who}, nothing under way)`, [stop]);
  if (over) return act("cut", `out (${slot.who}, ${under} at the limit)`, [stop, end]);
  return { kind: "wait", why: under };
}

/**
 * Plans the deletion of a dynamic server. HAProxy deletes only servers without connections, and it
 * closes idle connections only shortly after a transition into maintenance. Any that remain are
 * purged by repeating that transition.
 */
function removal(name: string, slot: Slot, age: Millis, known: boolean): SlotVerdict {
  if (known && age < deleteAgainAfter) return { kind: "wait", why: "to be deleted" };
  const state = `set server ${name} state`;
  const purge = (slot.served.idle ?? 0) > 0;
  const commands = purge ? [`${state} drain`, `${state} maint`] : [`del server ${name}`];
  const what = purge ? "close kept connections" : "delete";
  return { kind: "delete", slot, what: `${what} (${slot.who})`, commands, urgent: false };
}

/** Returns true if the slot gets no new requests and its drain timer is running. */
export function isEmptying({ served, wish, ip, port, passing }: Slot): boolean {
  if (served.state === "ready") return false;
  if (served.state === "maint" && served.inUse === 0) return passing;
  return wish.kind !== "ready" || served.ip !== ip || served.port !== port;
}
