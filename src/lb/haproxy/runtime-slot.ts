import { formatHostPort } from "../../base/address.js";
import { counted } from "../../base/phrases.js";
import type { Millis } from "../../base/units.js";
import { type Pool, type ServedServer, type Server, serverKey } from "../model.js";
import type { RuntimePool } from "./observe.js";
import { addressCommand } from "./runtime-perform.js";
import { namePattern, placeholder, type ServerLine } from "./server-lines.js";
import { slotNumber } from "./slots.js";

/** A pool with what should become of it; `lines` are those of the text that the file should hold. */
export interface PlannedPool extends RuntimePool {
  readonly desired: Pool;
  /** At most one server may be ready at any moment. */
  readonly exclusive: boolean;
  /** Requests under way on a draining server are ended then. */
  readonly drainLimit: Millis;
  /** Given if servers come by `add server` and go by `del server`; undefined: they come and go in slots. */
  readonly dynamic?: {
    /** The words of the `default-server` lines that servers of the file have. */
    readonly defaults: string;
  };
}

/** What should become of a slot. All but `ready` end in maintenance, at the address of the line. */
type SlotWish =
  | { readonly kind: "ready"; readonly server: Server }
  | { readonly kind: "drain" | "out"; readonly why: string; readonly urgent: boolean };

/** A server of the running process, or one that is to be added, and what the text says about it. */
export interface Slot {
  readonly served: ServedServer;
  /** Given if the process does not have it yet: `served` is what it will be then. */
  readonly addition: readonly string[] | undefined;
  /** To be deleted when it has been emptied. */
  readonly passing: boolean;
  readonly wish: SlotWish;
  readonly ip: string;
  readonly port: number;
  /** The member or address that it concerns, for messages. */
  readonly who: string;
}

/**
 * The servers of the running process that are ours: those in the text, and those called as only we
 * call servers.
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
    // In an exclusive pool only the primary may have sessions: writes to a former one are lost.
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
 * What `add server` refuses, in HAProxy 2.6 (measured); later versions take some of it. A server with
 * one of these can only come by the file.
 */
const refusedKeywords: ReadonlySet<string> = new Set([
  ...["cookie", "init-addr", "init-state", "log-proto", "max-reuse", "namespace", "no-check"],
  ...["non-stick", "redir", "resolve-net", "resolve-opts", "resolve-prefer", "resolvers", "track"],
]);

/**
 * Without these a server that was added gets a new connection for every request: 0 of its connections
 * are used again in 2.6.
 */
const pooling = [
  ["pool-purge-delay", "5s"],
  ["pool-max-conn", "-1"],
] as const;

/** What can stand in a file, in quotes, and not in a command. */
const unfit = /[^\x21-\x7e]|[;\\#"']|<</;

/** The option of a line that `add server` refuses; undefined if there is none. */
export function refusedOption(line: ServerLine, defaults: string): string | undefined {
  return optionWords(line, defaults).find((word) => refusedKeywords.has(word) || unfit.test(word));
}

/**
 * The commands that add a server, in maintenance and with its checks at work. `defaults` are the words
 * of the `default-server` lines that it would have in the file: `add server` ignores those.
 *
 * Its id is given: HAProxy up to 2.8 places a server on the ring of a consistent hash before it has one
 * of its own. Its checks begin before it is made ready: the other way round its health begins
 * at -1 of 3 (measured).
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

/** A weight in the defaults does not count: the line's own comes after it. */
function optionWords({ options }: ServerLine, defaults: string): readonly string[] {
  return `${defaults} ${options}`.split(/\s+/).filter((word) => word !== "");
}

/**
 * `admit`: begins to give it requests. `stop`: gives it no new ones. `cut`: ends those under way as
 * well. `end` and `tidy` concern one that gets no new ones: what is under way ends; there is nothing.
 */
export interface SlotAction {
  readonly kind: "admit" | "weight" | "stop" | "cut" | "end" | "tidy" | "delete";
  readonly slot: Slot;
  readonly what: string;
  readonly commands: readonly string[];
  readonly urgent: boolean;
}

type SlotVerdict = SlotAction | { kind: "done" } | { kind: "wait"; why: string };

/** A server that could not be deleted yet is tried again. */
const deleteAgainAfter: Millis = 20;

/** Sessions are told to end again if they did not. */
export const endAgainAfter: Millis = 1_000;

/** How long what is under way on a server that gets no requests any more may go on. */
export function patienceWith(pool: PlannedPool, { wish }: Slot): Millis {
  return wish.kind === "out" ? endAgainAfter : pool.drainLimit;
}

/** What comes next for a slot that has been emptying for `age`; `known`: that began in an earlier round. */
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
  // In maintenance this also closes the connections that requests left behind (measured): without any
  // under way none is left that leads to the former address.
  const address = addressCommand(name, slot.ip, slot.port);
  const isFree = served.state === "maint" && served.inUse === 0 && !slot.passing;
  if (wish.kind === "ready" && (stays || isFree)) {
    const { weight, cause } = wish.server;
    // Never in percent: of a slot that began with weight 0 that is 0 for ever.
    const weigh = served.weight === weight ? [] : [`set server ${name} weight ${weight}`];
    const who = `${slot.who}, ${cause}`;
    if (served.state !== "ready") {
      const arrive = stays ? (slot.addition ?? []) : [address];
      const ready = `set server ${name} state ready`;
      return act("admit", `ready (${who})`, [...arrive, ...weigh, ready]);
    }
    if (weigh.length === 0) return { kind: "done" };
    // One with weight 0 gets nothing, but for what is bound to it.
    const kind = weight === 0 ? "stop" : served.weight === 0 ? "admit" : "weight";
    return act(kind, `weight ${weight} (${who})`, weigh, cause === "suspected");
  }
  const over = age >= patienceWith(pool, slot);
  const under = `${counted(served.inUse, "request")} under way`;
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
 * HAProxy deletes a server only without a connection, and connections that requests left behind after
 * the maintenance began are closed only on the way into it, a moment later.
 */
function removal(name: string, slot: Slot, age: Millis, known: boolean): SlotVerdict {
  if (known && age < deleteAgainAfter) return { kind: "wait", why: "to be deleted" };
  const state = `set server ${name} state`;
  const purge = (slot.served.idle ?? 0) > 0;
  const commands = purge ? [`${state} drain`, `${state} maint`] : [`del server ${name}`];
  const what = purge ? "close kept connections" : "delete";
  return { kind: "delete", slot, what: `${what} (${slot.who})`, commands, urgent: false };
}

/** Whether it gets no new requests, and the time runs that those under way may take. */
export function isEmptying({ served, wish, ip, port, passing }: Slot): boolean {
  if (served.state === "ready") return false;
  if (served.state === "maint" && served.inUse === 0) return passing;
  return wish.kind !== "ready" || served.ip !== ip || served.port !== port;
}
