import { compareStrings } from "../../base/compare-texts.js";
import { isObject } from "../../base/json-object.js";
import type { Instant, Millis } from "../../base/units.js";
import type { GuardConfig, PoolConfig } from "../config/config.js";
import type { Candidate, Endpoint } from "./backends.js";
import { Floor } from "./floor.js";
import { type Look, lingerFor, wishUnder } from "./look.js";
import { endpointMemory, objectsIn, readEndpoint, readSpan } from "./memory.js";

const lossReasons = ["failed", "vanished", "refused", "left"] as const;

/**
 * The state of a server that went down unexpectedly. The reason is `vanished` if the cluster no
 * longer knows its member, `refused` if the member now fails validation, and `left` for the last
 * server, which is kept although it left.
 */
interface ServerLoss {
  reason: (typeof lossReasons)[number];
  readonly at: Instant;
  /**
   * `fresh` is not evaluated yet, `held` is kept in rotation anyway, and `released` is out of
   * rotation.
   */
  phase: "fresh" | "held" | "released";
  releasedAt: Instant;
  /**
   * Whether a health check has failed since the server went down, so that its address may be
   * reused.
   */
  silent: boolean;
  /** Whether a different service has responded at the address. This is never reset. */
  orphaned: boolean;
  /** Whether the server can never be held again. */
  final: boolean;
  /** Whether flap damping has counted this failure. */
  counted: boolean;
}

/** Policy state of a server that is in the pool or was recently. */
export class PoolEntry {
  endpoint: Endpoint;
  /**
   * Whether the server was ever in the pool. False if its member had already failed when we first
   * saw it.
   */
  served = true;
  /** Whether the cluster has reported the member since this process started. */
  heard = true;
  /** Whether the server has passed its initial health check or needs none. */
  admitted: boolean;
  /** The service's fingerprint when it was admitted, if it had one. */
  mark: string | undefined;
  /** Whether the proxy may already have this server. */
  listed = false;
  /** Time at which we started waiting for the initial health check. */
  askedSince: Instant | undefined;
  /** Whether the server is out of rotation because its member is suspect. */
  suspended = false;
  /** Whether a health check has failed since the member became suspect. */
  silent = false;
  /** Whether an operator override forces the server to be ready. */
  forced = false;
  loss: ServerLoss | undefined;

  constructor({ probe }: PoolConfig, endpoint: Endpoint) {
    this.endpoint = endpoint;
    this.admitted = probe === undefined;
  }
}

export type Lost = PoolEntry & { readonly loss: ServerLoss };

/**
 * Failures within this window count as one incident. When a pool holds servers, it also holds those
 * that failed earlier in the incident.
 */
export const incidentTime: Millis = 60_000;

/**
 * Tracks a pool's servers across decisions. It has at most one entry per candidate, plus as many
 * again for held or recently failed servers.
 */
export class PoolEntries {
  readonly floor: Floor;
  /** Keys of the servers in the last decision, including draining servers. */
  listed: ReadonlySet<string> = new Set();
  readonly #window: Millis;
  readonly #byKey = new Map<string, PoolEntry>();

  /** Restores the state that {@link serialize} returned at `savedAt`, skipping invalid entries. */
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

  /** Returns the servers that are down but kept in rotation. */
  held(): Lost[] {
    return this.all().filter((entry): entry is Lost => entry.loss?.phase === "held");
  }

  /**
   * Updates the entries from the current candidates. Returns the entries that are leaving
   * gracefully.
   */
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

  /** Removes a server that left gracefully, which does not count as a failure. */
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
        // A released server must pass a health check again. A held server never left rotation.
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
        // A new address is a new server. The old one drains unless it had already failed.
        if (loss?.reason !== "failed") this.depart(now, entry);
        else if (loss.phase === "released") loss.final = true;
        else release(loss, now, true);
        return;
      case "left":
      case "unmatched":
        leavers.push(entry);
        return;
      case "replaced":
        // Remove the entry, because any action on the old server would affect the new one at the
        // same address.
        this.depart(now, entry);
        return;
      default:
        lose(entry, now, whereabouts);
    }
  }

  #vanish(entry: PoolEntry, { heardBy, now }: Look): void {
    const { heard, loss } = entry;
    // The cluster has reaped a member that failed long ago, so the entry can be removed.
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
      // Keep the entry while the member is a candidate, or it would be listed as out again.
      if (!look.candidates.byKey.has(key)) this.#byKey.delete(key);
    }
  }
}

export const isLost = (entry: PoolEntry): entry is Lost => entry.loss !== undefined;

export const endpointOf = ({ endpoint }: PoolEntry): Endpoint => endpoint;

export function inKeyOrder(one: PoolEntry, other: PoolEntry): number {
  return compareStrings(one.endpoint.key, other.endpoint.key);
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
