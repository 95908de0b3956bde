import type { Millis } from "../../base/units.js";
import { type Pool, type ServedServer, type Server, serverKey } from "../model.js";
import { lineOfServer, placeholder, type ServerLine, withCookie } from "./server-lines.js";

/** More in one pool than this cost more than they help: 5,000 free ones take 37 MB. */
const mostSlots = 5_000;

export interface SlotQuestion {
  readonly pool: Pool;
  /** What is between the pool's markers now, also what its owner wrote; see parseServerLines. */
  readonly lines: readonly ServerLine[];
  /** The pool's servers in the running process; undefined if it cannot be asked, or does not run. */
  readonly served: readonly ServedServer[] | undefined;
  /** Free slots at first. */
  readonly slots: number;
  /** What follows address and weight on each line. */
  readonly options: string;
  /** True if the file is going to be loaded anew anyway: only then slots may become fewer. */
  readonly mayShrink: boolean;
  /**
   * A slot that ceased to serve more recently is not given to another server. Needed where the sessions
   * of clients keep connections of their own to servers (`http-reuse never`): those lead to the former
   * address, and no counter shows them (measured). 0 if not: even so the one longest unused is taken.
   */
  readonly rest: Millis;
  /**
   * Clients are bound to servers by cookies: each slot has one of its own, and a member that comes back gets its
   * former slot if that is free.
   */
  readonly sticky?: boolean;
}

/**
 * Gives every server of the pool a slot, and every slot a line: the new text between the markers.
 *
 * A server keeps its slot for as long as it is in the pool: the file is the memory, and where it
 * is lost, the running process is. A slot whose server is gone keeps its address, disabled, until
 * nothing is under way on it any more: only then another may have it, so that no request ever goes to
 * the former address. There are more slots when they run out, and fewer only when
 * the file is loaded anew in any case.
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
  // If the process does not answer, the slots of gone servers count as free, or there would be ever more.
  // That is safe: the plan empties a slot before it gives it another address.
  if (question.served === undefined) free.push(...unused.filter((slot) => !slot.free));
  const homeless = pool.servers.filter((server) => !homes.has(serverKey(server)));
  const numbers = new Set(slots.map((slot) => slot.number));
  const busy = unused.filter((slot) => !slot.free).map((slot) => slot.number);
  const count = pool.servers.length;
  // Slots for all servers, with some to spare.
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

/** Servers of the pool that have no slot: those beyond the greatest number of slots. */
export function withoutSlot(pool: Pool, lines: readonly ServerLine[]): readonly string[] {
  const homes = new Set(lines.map(serverKey));
  return pool.servers.filter((server) => !homes.has(serverKey(server))).map(({ node }) => node);
}

function slotName(number: number): string {
  return `s${String(number).padStart(2, "0")}`;
}

/** The number of a slot by its name; undefined if no slot is called so. */
export function slotNumber(name: string): number | undefined {
  const number = Number(/^s(\d{2,4})$/.exec(name)?.[1]);
  return number >= 1 && number <= mostSlots && slotName(number) === name ? number : undefined;
}

interface KnownSlot extends Pick<ServerLine, "ip" | "port" | "weight" | "node"> {
  readonly number: number;
  /** The member that has it, or had it last. */
  readonly former: string | undefined;
  /** Another server may have it. */
  readonly free: boolean;
  readonly unchangedFor: Millis;
}

/** The slots of the text, and those that only the process has. */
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
    // One that no member needs may have been left out on purpose.
    if (node === undefined && isUnused(server, 0)) continue;
    slots.set(number, { number, ip, port, weight, node, former: node, free: false, unchangedFor });
  }
  return [...slots.values()].sort((one, other) => ascending(one.number, other.number));
}

function isUnused(server: ServedServer, rest: Millis): boolean {
  const { state, inUse, unchangedFor = Number.POSITIVE_INFINITY } = server;
  return state === "maint" && inUse === 0 && unchangedFor >= rest;
}

/** The longest unused, and of those equally long unused the first. */
function bestFirst(one: KnownSlot, other: KnownSlot): number {
  if (one.unchangedFor !== other.unchangedFor)
    return one.unchangedFor > other.unchangedFor ? -1 : 1;
  return ascending(one.number, other.number);
}

/** Its last member may come back. */
function isAwaited({ former }: KnownSlot): boolean {
  return former !== undefined;
}

/** Adds numbers that are not used yet, the lowest first. */
function grow(numbers: Set<number>, wanted: number): void {
  for (let number = 1; numbers.size < Math.min(wanted, mostSlots); number += 1) numbers.add(number);
}

function withSpares(count: number): number {
  return Math.max(count + 4, Math.ceil(count * 1.5));
}

/** Takes the last ones away that are not in use, if there are twice as many as needed. */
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
