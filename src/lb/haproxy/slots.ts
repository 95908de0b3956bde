import type { Millis } from "../../base/units.js";
import { type Pool, type ServedServer, type Server, serverKey } from "../model.js";
import { lineOfServer, placeholder, type ServerLine, withCookie } from "./server-lines.js";

/** Maximum number of slots per pool. Slots cost memory: 5,000 free ones take 37 MB. */
const mostSlots = 5_000;

export interface SlotQuestion {
  readonly pool: Pool;
  /**
   * The current lines of the pool's managed block, including manual edits; see parseServerLines.
   */
  readonly lines: readonly ServerLine[];
  /** The pool's live servers, or undefined if HAProxy is unreachable or not running. */
  readonly served: readonly ServedServer[] | undefined;
  /** Initial number of slots. */
  readonly slots: number;
  /** Options that follow the address and weight on each line. */
  readonly options: string;
  /** Whether a reload is pending anyway. Slots are removed only in that case. */
  readonly mayShrink: boolean;
  /**
   * Minimum time that a slot must be unused before it is reassigned. This is needed with
   * `http-reuse never`, where client sessions keep private connections to the old address that no
   * counter shows (measured). Otherwise it is 0, and the longest unused slot is still preferred.
   */
  readonly rest: Millis;
  /**
   * Whether the backend uses cookie persistence. Each slot then has its own cookie, and a returning
   * member gets its previous slot if that is free.
   */
  readonly sticky?: boolean;
}

/**
 * Assigns a slot to every server in the pool and returns one line per slot.
 *
 * A server keeps its slot while it is in the pool. Assignments are read from the file, or from the
 * running process if the file has lost them. The slot of a removed server stays disabled at its
 * address until it is idle, so that no request reaches the old address after reassignment. Slots
 * are added when they run out, and removed only when a reload is pending anyway.
 */
export function assignSlots(question: SlotQuestion): readonly ServerLine[] {
  const { pool, options, sticky = false } = question;
  const slots = knownSlots(question);
  const wanted = new Set(pool.servers.map(serverKey));
  const homes = new Map<string, number>();
  for (const slot of slots) {
    const identity = serverKey(slot);
    if (wanted.has(identity) && !homes.has(identity)) homes.set(identity, slot.number);
  }
  const kept = new Set(homes.values());
  const unused = slots.filter((slot) => !kept.has(slot.number));
  const free = unused.filter((slot) => slot.free).sort(bestFirst);
  if (sticky) free.sort((one, other) => Number(isAwaited(one)) - Number(isAwaited(other)));
  // If HAProxy is unreachable, treat the slots of removed servers as free, or the slot count would
  // grow without bound. This is safe, because the runtime plan drains a slot before changing its
  // address.
  if (question.served === undefined) free.push(...unused.filter((slot) => !slot.free));
  const homeless = pool.servers.filter((server) => !homes.has(serverKey(server)));
  const numbers = new Set(slots.map((slot) => slot.number));
  const busy = unused.filter((slot) => !slot.free).map((slot) => slot.number);
  const count = pool.servers.length;
  // Enough slots for all servers, plus spares.
  const enough = Math.max(question.slots, withSpares(count));
  if (slots.length === 0) grow(numbers, enough);
  else if (homeless.length > free.length) {
    grow(numbers, Math.max(withSpares(slots.length), count + busy.length));
  }
  const before = new Map(slots.map((slot) => [slot.number, slot]));
  const fresh = [...numbers].filter((number) => !before.has(number));
  const places = [...free.map((slot) => slot.number), ...fresh.sort(ascending)];
  const strangers: Server[] = [];
  for (const server of homeless) {
    const own = sticky ? free.find(({ former }) => former === server.node)?.number : undefined;
    if (own !== undefined && places.includes(own)) {
      places.splice(places.indexOf(own), 1);
      homes.set(serverKey(server), own);
    } else strangers.push(server);
  }
  for (const [index, server] of strangers.entries()) {
    const place = places[index];
    if (place !== undefined) homes.set(serverKey(server), place);
  }
  if (question.mayShrink) shrink(numbers, enough, new Set([...homes.values(), ...busy]));
  const owners = new Map(pool.servers.map((server) => [homes.get(serverKey(server)), server]));
  return [...numbers].sort(ascending).map((number): ServerLine => {
    const name = slotName(number);
    const place = { name, id: undefined, options: sticky ? withCookie(options, name) : options };
    const owner = owners.get(number);
    if (owner !== undefined) return lineOfServer(owner, place);
    const slot = before.get(number);
    const empty = { ...place, ...placeholder, weight: undefined, disabled: true, node: undefined };
    if (slot === undefined) return empty;
    if (slot.free) return sticky ? { ...empty, former: slot.former } : empty;
    const { ip, port, weight, node } = slot;
    return { ...empty, ip, port, weight, node };
  });
}

/** Returns the members that got no slot because the pool exceeds the slot limit. */
export function withoutSlot(pool: Pool, lines: readonly ServerLine[]): readonly string[] {
  const homes = new Set(lines.map(serverKey));
  return pool.servers.filter((server) => !homes.has(serverKey(server))).map(({ node }) => node);
}

function slotName(number: number): string {
  return `s${String(number).padStart(2, "0")}`;
}

/** Parses a slot name such as `s01`. Returns undefined for any other name. */
export function slotNumber(name: string): number | undefined {
  const number = Number(/^s(\d{2,4})$/.exec(name)?.[1]);
  return number >= 1 && number <= mostSlots && slotName(number) === name ? number : undefined;
}

interface KnownSlot extends Pick<ServerLine, "ip" | "port" | "weight" | "node"> {
  readonly number: number;
  /** The member that owns the slot or owned it last. */
  readonly former: string | undefined;
  /** Whether the slot can be assigned to another server. */
  readonly free: boolean;
  readonly unchangedFor: Millis;
}

/** Returns the slots in the file, plus those that exist only in the running process. */
function knownSlots({ pool, lines, served, rest }: SlotQuestion): readonly KnownSlot[] {
  const running = new Map(served?.map((server) => [server.name, server]));
  const slots = new Map<number, KnownSlot>();
  for (const line of lines) {
    const number = slotNumber(line.name);
    if (number === undefined) continue;
    const server = running.get(line.name);
    const { ip, port, weight, node } = line;
    const unchangedFor = server?.unchangedFor ?? Number.POSITIVE_INFINITY;
    const isPlaceholder = ip === placeholder.ip && port === placeholder.port;
    const free = server ? isUnused(server, rest) : served !== undefined || isPlaceholder;
    const former = node ?? line.former;
    slots.set(number, { number, ip, port, weight, node, former, free, unchangedFor });
  }
  for (const server of served ?? []) {
    const number = slotNumber(server.name);
    if (number === undefined || slots.has(number)) continue;
    const { ip, port, weight, unchangedFor = Number.POSITIVE_INFINITY } = server;
    const node = pool.servers.find((one) => one.ip === ip && one.port === port)?.node;
    // Skip idle slots without an owner, which may have been removed from the file on purpose.
    if (node === undefined && isUnused(server, 0)) continue;
    slots.set(number, { number, ip, port, weight, node, former: node, free: false, unchangedFor });
  }
  return [...slots.values()].sort((one, other) => ascending(one.number, other.number));
}

function isUnused(server: ServedServer, rest: Millis): boolean {
  const { state, inUse, unchangedFor = Number.POSITIVE_INFINITY } = server;
  return state === "maint" && inUse === 0 && unchangedFor >= rest;
}

/** Sorts the longest unused slot first, then by slot number. */
function bestFirst(one: KnownSlot, other: KnownSlot): number {
  if (one.unchangedFor !== other.unchangedFor)
    return one.unchangedFor > other.unchangedFor ? -1 : 1;
  return ascending(one.number, other.number);
}

/** Returns true if the slot had an owner, which may return. */
function isAwaited({ former }: KnownSlot): boolean {
  return former !== undefined;
}

/** Adds the lowest unused slot numbers until there are `size`. */
function grow(numbers: Set<number>, wanted: number): void {
  for (let number = 1; numbers.size < Math.min(wanted, mostSlots); number += 1) numbers.add(number);
}

function withSpares(count: number): number {
  return Math.max(count + 4, Math.ceil(count * 1.5));
}

/** Removes trailing unused slots if there are more than twice as many as needed. */
function shrink(numbers: Set<number>, enough: number, inUse: ReadonlySet<number>): void {
  if (numbers.size <= 2 * enough) return;
  for (const number of [...numbers].sort(ascending).reverse()) {
    if (numbers.size <= enough || inUse.has(number)) return;
    numbers.delete(number);
  }
}

function ascending(one: number, other: number): number {
  return one - other;
}
