import { compareStrings } from "../../base/compare-strings.js";
import { isObject } from "../../base/json-object.js";
import type { Instant, Millis } from "../../base/units.js";
import type { PoolConfig, PoolSafeguardConfig } from "../config/config.js";
import type { PoolCandidate, ServiceEndpoint } from "./candidates.js";
import { PanicThreshold } from "./panic-threshold.js";
import { getServerRemovalDelay, type PoolContext, resolveRequestedState } from "./pool-context.js";
import {
  parseSavedDuration,
  parseSavedEndpoint,
  parseSavedObjectList,
  serializeEndpoint,
} from "./saved-state.js";

const downReasons = ["failed", "vanished", "refused", "left"] as const;

/**
 * The state of a server that went down unexpectedly. `reason` is `failed` if its member failed,
 * `vanished` if the cluster no longer knows the member, and `refused` if the member now fails
 * validation. It is `left` for a pool's last server, which stays in rotation after its member has
 * left.
 */
interface DownState {
  reason: (typeof downReasons)[number];
  readonly at: Instant;
  /**
   * `fresh` means that the failure has not been evaluated yet. `held` means that a safeguard, such
   * as the panic threshold, keeps the server in rotation. `released` means that it is out of
   * rotation.
   */
  phase: "fresh" | "held" | "released";
  releasedAt: Instant;
  /**
   * Whether a health check has failed since the server went down. Any later response at its address
   * may come from a different service.
   */
  checkFailed: boolean;
  /**
   * Whether a different service has responded at this server's address. Once true, it stays true.
   */
  orphaned: boolean;
  /** Whether the removal is permanent, so that no safeguard can return the server to rotation. */
  final: boolean;
  /** Whether flap damping has counted this failure. */
  counted: boolean;
}

/** Policy state of a server that is in the pool or was recently. */
export class PoolEntry {
  endpoint: ServiceEndpoint;
  /**
   * Whether the server was ever in the pool. False if its member had already failed when we first
   * saw it.
   */
  wasInPool = true;
  /** Whether the cluster has reported the member since this process started. */
  seenSinceStart = true;
  /** Whether the server has passed its initial health check or needs none. */
  admitted: boolean;
  /** The service's fingerprint when it was admitted, if it had one. */
  fingerprint: string | undefined;
  /** Whether the server has appeared in a desired state, so that the proxy may already have it. */
  listed = false;
  /** Time at which we started waiting for the initial health check. */
  checkStartedAt: Instant | undefined;
  /** Whether the server is out of rotation because its member is suspect. */
  suspended = false;
  /** Whether a health check has failed since the member became suspect. */
  checkFailed = false;
  /** Whether an operator override forces the server to be ready. */
  forced = false;
  downState: DownState | undefined;

  constructor({ probe }: PoolConfig, endpoint: ServiceEndpoint) {
    this.endpoint = endpoint;
    this.admitted = probe === undefined;
  }
}

export type DownPoolEntry = PoolEntry & { readonly downState: DownState };

/**
 * Failures within this window count as one incident. When the panic threshold is reached, servers
 * that failed earlier in the same incident are returned to rotation too.
 */
export const correlatedFailureWindow: Millis = 60_000;

/**
 * Tracks a pool's servers across decisions. It holds one entry per candidate, plus entries for held
 * or recently failed servers that are no longer candidates.
 */
export class PoolEntryTable {
  readonly panicThreshold: PanicThreshold;
  /** Keys of the servers in the last decision, including draining servers. */
  listed: ReadonlySet<string> = new Set();
  readonly #window: Millis;
  readonly #byKey = new Map<string, PoolEntry>();

  /** Restores the state that {@link serialize} returned at `savedAt`, skipping invalid entries. */
  constructor(pool: PoolConfig, guard: PoolSafeguardConfig, savedAt: Instant, saved: unknown) {
    this.#window = guard.window;
    for (const item of parseSavedObjectList(saved, 2 * pool.maxServers)) {
      const endpoint = parseSavedEndpoint(item);
      if (endpoint === undefined) continue;
      const entry = new PoolEntry(pool, endpoint);
      this.#byKey.set(endpoint.key, entry);
      entry.downState = parseDownState(item.loss, savedAt);
      entry.seenSinceStart = false;
      entry.listed = true;
      if (item.admitted === true) entry.admitted = true;
      if (typeof item.mark === "string") entry.fingerprint = item.mark;
    }
    const counted = this.all().filter(({ downState }) => downState?.phase !== "released");
    this.panicThreshold = new PanicThreshold(guard, counted.length);
  }

  all(): PoolEntry[] {
    return [...this.#byKey.values()];
  }

  /**
   * Returns the servers that are down but that a safeguard, such as the panic threshold, keeps in
   * rotation.
   */
  held(): DownPoolEntry[] {
    return this.all().filter((entry): entry is DownPoolEntry => entry.downState?.phase === "held");
  }

  /**
   * Updates the entries from the current candidates. Returns the entries that are leaving
   * gracefully.
   */
  update(ctx: PoolContext): readonly PoolEntry[] {
    const departing: PoolEntry[] = [];
    for (const entry of this.#byKey.values()) {
      const candidate = ctx.candidates.byKey.get(entry.endpoint.key);
      if (candidate === undefined) this.#updateAbsent(entry, ctx, departing);
      else this.#updatePresent(entry, candidate, ctx, departing);
    }
    for (const [key, candidate] of ctx.candidates.byKey) {
      if (!this.#byKey.has(key)) this.#addEntry(candidate, ctx);
    }
    this.#pruneReleased(ctx);
    return departing;
  }

  /** Removes a server that left gracefully, which does not count as a failure. */
  removeGracefully(now: Instant, entry: PoolEntry): void {
    const { downState, wasInPool } = entry;
    const isCounted =
      downState?.phase !== "released" ||
      (!downState.final && downState.releasedAt + this.#window > now);
    if (wasInPool && isCounted) this.panicThreshold.recordDeparture();
    this.#byKey.delete(entry.endpoint.key);
  }

  serialize(now: Instant): unknown {
    return this.all()
      .filter(({ wasInPool }) => wasInPool)
      .map(({ endpoint, admitted, downState, fingerprint }) => {
        const savedEntry = { ...serializeEndpoint(endpoint), admitted, mark: fingerprint };
        if (downState === undefined) return savedEntry;
        const { reason, phase, checkFailed, orphaned, final } = downState;
        const savedLoss = { reason, phase, confirmed: checkFailed, orphaned, final };
        return {
          ...savedEntry,
          loss: {
            ...savedLoss,
            ago: now - downState.at,
            releasedAgo: Math.max(0, now - downState.releasedAt),
          },
        };
      });
  }

  #updatePresent(
    entry: PoolEntry,
    candidate: PoolCandidate,
    ctx: PoolContext,
    departing: PoolEntry[],
  ): void {
    entry.seenSinceStart = true;
    entry.forced = ctx.overrides.get(entry.endpoint.node) === "ready";
    switch (resolveRequestedState(ctx, candidate)) {
      case "ready":
        entry.endpoint = candidate;
        entry.wasInPool = true;
        if (!candidate.suspected) entry.checkFailed = false;
        // A released server must pass a health check again. A held server never left rotation.
        if (entry.downState?.phase === "released") entry.admitted = ctx.pool.probe === undefined;
        entry.downState = undefined;
        return;
      case "failed":
        markDown(entry, ctx.now, "failed");
        if (candidate.evicted && entry.downState?.final === false)
          markServerOutOfRotation(entry.downState, ctx.now, true);
        return;
      case "left":
        departing.push(entry);
        return;
      default:
        this.removeGracefully(ctx.now, entry);
    }
  }

  #updateAbsent(entry: PoolEntry, ctx: PoolContext, departing: PoolEntry[]): void {
    const { now, candidates } = ctx;
    const { endpoint, downState } = entry;
    const isTaken = candidates.isAddressTaken(endpoint);
    const absence = isTaken ? "replaced" : candidates.absenceReason(endpoint.node);
    if (absence !== "vanished") entry.seenSinceStart = true;
    switch (absence) {
      case "vanished":
        this.#updateVanished(entry, ctx);
        return;
      case "moved":
        // The member moved to a new address, which counts as a new server. Drain the old server
        // unless it had already failed.
        if (downState?.reason !== "failed") this.removeGracefully(now, entry);
        else if (downState.phase === "released") downState.final = true;
        else markServerOutOfRotation(downState, now, true);
        return;
      case "left":
      case "unmatched":
        departing.push(entry);
        return;
      case "replaced":
        // Another member took over the address. Remove the entry, because any action on the old
        // server would affect the new one.
        this.removeGracefully(now, entry);
        return;
      default:
        markDown(entry, now, absence);
    }
  }

  #updateVanished(entry: PoolEntry, { restoreGraceUntil, now }: PoolContext): void {
    const { seenSinceStart, downState } = entry;
    // The cluster has reaped a member that failed long ago, so the entry can be removed.
    const isReaped = seenSinceStart
      ? downState?.reason === "failed"
      : downState?.phase === "released";
    if (isReaped) this.removeGracefully(now, entry);
    else if (seenSinceStart) markDown(entry, now, "vanished");
    else {
      entry.seenSinceStart = now >= restoreGraceUntil;
      entry.downState = {
        ...createServerDownState("vanished", now),
        phase: entry.seenSinceStart ? "fresh" : "held",
      };
    }
  }

  #addEntry(candidate: PoolCandidate, ctx: PoolContext): void {
    const requested = resolveRequestedState(ctx, candidate);
    if (requested !== "ready" && requested !== "failed") return;
    const entry = new PoolEntry(ctx.pool, candidate);
    this.#byKey.set(candidate.key, entry);
    entry.listed = this.listed.has(candidate.key);
    entry.forced = ctx.overrides.get(candidate.node) === "ready";
    if (requested === "ready") return;
    entry.wasInPool = false;
    entry.downState = {
      ...createServerDownState("failed", ctx.now),
      phase: "released",
      final: true,
      counted: true,
    };
  }

  #pruneReleased(ctx: PoolContext): void {
    const retention = Math.max(correlatedFailureWindow, getServerRemovalDelay(ctx.pool));
    for (const [key, { downState }] of this.#byKey) {
      if (downState?.phase !== "released" || ctx.now < downState.releasedAt + retention) continue;
      // Keep the entry while the member is still a candidate. Otherwise the next decision would
      // recreate it and list the server as `out` again.
      if (!ctx.candidates.byKey.has(key)) this.#byKey.delete(key);
    }
  }
}

export const isServerDown = (entry: PoolEntry): entry is DownPoolEntry =>
  entry.downState !== undefined;

export const getPoolEntryEndpoint = ({ endpoint }: PoolEntry): ServiceEndpoint => endpoint;

export function compareEntriesByKey(a: PoolEntry, b: PoolEntry): number {
  return compareStrings(a.endpoint.key, b.endpoint.key);
}

export function markServerOutOfRotation(downState: DownState, now: Instant, final: boolean): void {
  downState.phase = "released";
  downState.releasedAt = now;
  if (final) downState.final = true;
}

export function createServerDownState(reason: DownState["reason"], now: Instant): DownState {
  return {
    reason,
    at: now,
    phase: "fresh",
    releasedAt: now,
    checkFailed: false,
    orphaned: false,
    final: false,
    counted: false,
  };
}

function markDown(entry: PoolEntry, now: Instant, reason: DownState["reason"]): void {
  if (entry.downState === undefined)
    entry.downState = { ...createServerDownState(reason, now), checkFailed: entry.checkFailed };
  else if (entry.downState.reason !== "left" || reason === "failed")
    entry.downState.reason = reason;
}

function parseDownState(item: unknown, savedAt: Instant): DownState | undefined {
  if (!isObject(item)) return undefined;
  const reason = downReasons.find((known) => known === item.reason);
  const ago = parseSavedDuration(item.ago);
  const releasedAgo = parseSavedDuration(item.releasedAgo);
  if (reason === undefined || ago === undefined || releasedAgo === undefined) return undefined;
  return {
    reason,
    at: savedAt - ago,
    phase: item.phase === "released" ? "released" : "held",
    releasedAt: savedAt - releasedAgo,
    checkFailed: item.confirmed === true,
    orphaned: item.orphaned === true,
    final: item.final === true,
    counted: true,
  };
}
