import { compareTexts } from "../../base/compare-texts.js";
import { isObject } from "../../base/json-object.js";
import type { Instant, Millis } from "../../base/units.js";
import type { GuardConfig, PoolConfig } from "../config/config.js";
import type { Candidate, Endpoint } from "./backends.js";
import { Floor } from "./floor.js";
import { type Look, lingerFor, wishUnder } from "./look.js";
import { endpointMemory, objectsIn, readEndpoint, readSpan } from "./memory.js";

const lossReasons = ["failed", "vanished", "refused", "left"] as const;

/**
 * A server that is gone, and not as planned. `vanished`: the group does not know its member; `refused`: its
 * values are wrong now; `left`: the last one, that left and is kept all the same.
 */
interface ServerLoss {
  reason: (typeof lossReasons)[number];
  readonly at: Instant;
  /** `fresh`: not judged yet. `held`: served all the same. `released`: it is out. */
  phase: "fresh" | "held" | "released";
  releasedAt: Instant;
  /** Our own probe found its service silent since: its address is free. */
  silent: boolean;
  /** Something else answered there: that is not to be doubted again. */
  orphaned: boolean;
  /** It is not to be held again. */
  final: boolean;
  /** It was counted as a flap. */
  counted: boolean;
}

/** A server that the pool has, or had a moment ago. */
export class PoolEntry {
  endpoint: Endpoint;
  /** It was ever in the pool; false if its member was failed already when we first heard of it. */
  served = true;
  /** The group has told of its member since we started. */
  heard = true;
  /** It need not prove any more that its service answers. */
  admitted: boolean;
  /** What told its service from others when it was admitted; undefined: nothing. */
  mark: string | undefined;
  /** The proxy knows it, or may. */
  listed = false;
  /** Since when its first answer is waited for. */
  askedSince: Instant | undefined;
  /** It is out for a suspicion. */
  suspended = false;
  /** Its service was silent since its member is suspected. */
  silent = false;
  /** The operator wants it ready. */
  forced = false;
  loss: ServerLoss | undefined;

  constructor({ probe }: PoolConfig, endpoint: Endpoint) {
    this.endpoint = endpoint;
    this.admitted = probe === undefined;
  }
}

export type Lost = PoolEntry & { readonly loss: ServerLoss };

/** Losses so close together are one incident: a pool that holds servers holds those that it had before the first. */
export const incidentTime: Millis = 60_000;

/**
 * The servers of a pool over time. At most so many as there are candidates, and as many again that are
 * held or were lost a moment ago.
 */
export class PoolEntries {
  readonly floor: Floor;
  /** The keys that the last decision listed, servers that drain included. */
  listed: ReadonlySet<string> = new Set();
  readonly #window: Millis;
  readonly #byKey = new Map<string, PoolEntry>();

  /** Takes what {@link memory} gave at `then`, and leaves out what it cannot read. */
  constructor(pool: PoolConfig, guard: GuardConfig, then: Instant, remembered: unknown) {
    this.#window = guard.window;
    for (const item of objectsIn(remembered, 2 * pool.maxServers)) {
      const endpoint = readEndpoint(item);
      if (endpoint === undefined) continue;
      const entry = new PoolEntry(pool, endpoint);
      this.#byKey.set(endpoint.key, entry);
      entry.loss = readLoss(item.loss, then);
      entry.heard = false;
      entry.listed = true;
      if (item.admitted === true) entry.admitted = true;
      if (typeof item.mark === "string") entry.mark = item.mark;
    }
    const counted = this.all().filter(({ loss }) => loss?.phase !== "released");
    this.floor = new Floor(guard, counted.length);
  }

  all(): PoolEntry[] {
    return [...this.#byKey.values()];
  }

  /** Servers that are served although lost. */
  held(): Lost[] {
    return this.all().filter((entry): entry is Lost => entry.loss?.phase === "held");
  }

  /** Brings the entries up to date with the members. Returns those that are about to leave as planned. */
  follow(look: Look): readonly PoolEntry[] {
    const leavers: PoolEntry[] = [];
    for (const entry of this.#byKey.values()) {
      const candidate = look.candidates.byKey.get(entry.endpoint.key);
      if (candidate === undefined) this.#miss(entry, look, leavers);
      else this.#meet(entry, candidate, look, leavers);
    }
    for (const [key, candidate] of look.candidates.byKey) {
      if (!this.#byKey.has(key)) this.#welcome(candidate, look);
    }
    this.#forget(look);
    return leavers;
  }

  /** It goes as planned: nothing was lost. */
  depart(now: Instant, entry: PoolEntry): void {
    const { loss, served } = entry;
    const counts =
      loss?.phase !== "released" || (!loss.final && loss.releasedAt + this.#window > now);
    if (served && counts) this.floor.depart();
    this.#byKey.delete(entry.endpoint.key);
  }

  memory(now: Instant): unknown {
    return this.all()
      .filter(({ served }) => served)
      .map(({ endpoint, admitted, loss, mark }) => {
        const kept = { ...endpointMemory(endpoint), admitted, mark };
        if (loss === undefined) return kept;
        const { reason, phase, silent, orphaned, final } = loss;
        const lost = { reason, phase, confirmed: silent, orphaned, final };
        return {
          ...kept,
          loss: { ...lost, ago: now - loss.at, releasedAgo: Math.max(0, now - loss.releasedAt) },
        };
      });
  }

  #meet(entry: PoolEntry, candidate: Candidate, look: Look, leavers: PoolEntry[]): void {
    entry.heard = true;
    entry.forced = look.overrides.of(entry.endpoint.node) === "ready";
    switch (wishUnder(look, candidate)) {
      case "ready":
        entry.endpoint = candidate;
        entry.served = true;
        if (!candidate.suspected) entry.silent = false;
        // A server that was out proves itself again; one that was held never stopped serving.
        if (entry.loss?.phase === "released") entry.admitted = look.pool.probe === undefined;
        entry.loss = undefined;
        return;
      case "failed":
        lose(entry, look.now, "failed");
        if (candidate.evicted && entry.loss?.final === false) release(entry.loss, look.now, true);
        return;
      case "left":
        leavers.push(entry);
        return;
      default:
        this.depart(look.now, entry);
    }
  }

  #miss(entry: PoolEntry, look: Look, leavers: PoolEntry[]): void {
    const { now, candidates } = look;
    const { endpoint, loss } = entry;
    const isTaken = candidates.isTaken(endpoint);
    const whereabouts = isTaken ? "replaced" : candidates.whereabouts(endpoint.node);
    if (whereabouts !== "vanished") entry.heard = true;
    switch (whereabouts) {
      case "vanished":
        this.#vanish(entry, look);
        return;
      case "moved":
        // Another address is another server. The old one drains, unless it was dead before.
        if (loss?.reason !== "failed") this.depart(now, entry);
        else if (loss.phase === "released") loss.final = true;
        else release(loss, now, true);
        return;
      case "left":
      case "unmatched":
        leavers.push(entry);
        return;
      case "replaced":
        // Whatever is done to the old server would be done to the new one.
        this.depart(now, entry);
        return;
      default:
        lose(entry, now, whereabouts);
    }
  }

  #vanish(entry: PoolEntry, { heardBy, now }: Look): void {
    const { heard, loss } = entry;
    // The group forgets a member that failed long ago: that is the end of it.
    const isOver = heard ? loss?.reason === "failed" : loss?.phase === "released";
    if (isOver) this.depart(now, entry);
    else if (heard) lose(entry, now, "vanished");
    else {
      entry.heard = now >= heardBy;
      entry.loss = { ...newLoss("vanished", now), phase: entry.heard ? "fresh" : "held" };
    }
  }

  #welcome(candidate: Candidate, look: Look): void {
    const wish = wishUnder(look, candidate);
    if (wish !== "ready" && wish !== "failed") return;
    const entry = new PoolEntry(look.pool, candidate);
    this.#byKey.set(candidate.key, entry);
    entry.listed = this.listed.has(candidate.key);
    entry.forced = look.overrides.of(candidate.node) === "ready";
    if (wish === "ready") return;
    entry.served = false;
    entry.loss = { ...newLoss("failed", look.now), phase: "released", final: true, counted: true };
  }

  #forget(look: Look): void {
    const retention = Math.max(incidentTime, lingerFor(look.pool));
    for (const [key, { loss }] of this.#byKey) {
      if (loss?.phase !== "released" || look.now < loss.releasedAt + retention) continue;
      // Remembered for as long as it is among the members, or it would be listed as out once more.
      if (!look.candidates.byKey.has(key)) this.#byKey.delete(key);
    }
  }
}

export const isLost = (entry: PoolEntry): entry is Lost => entry.loss !== undefined;

export const endpointOf = ({ endpoint }: PoolEntry): Endpoint => endpoint;

export function inKeyOrder(one: PoolEntry, other: PoolEntry): number {
  return compareTexts(one.endpoint.key, other.endpoint.key);
}

export function release(loss: ServerLoss, now: Instant, final: boolean): void {
  loss.phase = "released";
  loss.releasedAt = now;
  if (final) loss.final = true;
}

export function newLoss(reason: ServerLoss["reason"], now: Instant): ServerLoss {
  return {
    reason,
    at: now,
    phase: "fresh",
    releasedAt: now,
    silent: false,
    orphaned: false,
    final: false,
    counted: false,
  };
}

function lose(entry: PoolEntry, now: Instant, reason: ServerLoss["reason"]): void {
  if (entry.loss === undefined) entry.loss = { ...newLoss(reason, now), silent: entry.silent };
  else if (entry.loss.reason !== "left" || reason === "failed") entry.loss.reason = reason;
}

function readLoss(item: unknown, then: Instant): ServerLoss | undefined {
  if (!isObject(item)) return undefined;
  const reason = lossReasons.find((known) => known === item.reason);
  const ago = readSpan(item.ago);
  const releasedAgo = readSpan(item.releasedAgo);
  if (reason === undefined || ago === undefined || releasedAgo === undefined) return undefined;
  return {
    reason,
    at: then - ago,
    phase: item.phase === "released" ? "released" : "held",
    releasedAt: then - releasedAgo,
    silent: item.confirmed === true,
    orphaned: item.orphaned === true,
    final: item.final === true,
    counted: true,
  };
}
