import type { Instant, Millis } from "../../base/units.js";
import type { PoolConfig, PoolSafeguardConfig } from "../config/config.js";
import type { PoolCandidate } from "./candidates.js";
import { InitialCheck } from "./initial-check.js";
import { PanicThreshold } from "./panic-threshold.js";
import { getServerRemovalDelay, type PoolContext } from "./pool-context.js";
import {
  type DownPoolEntry,
  isServerDown,
  PoolEntry,
  parsePoolEntry,
  serializePoolEntry,
} from "./pool-entry.js";
import {
  createServerFailure,
  isHeld,
  isOut,
  isUp,
  type ServerFailure,
  type ServerState,
} from "./server-state.js";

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
  /** Whether the pool was verified in the last decision (see `assignAdminStates`). */
  wasVerified = true;
  readonly #window: Millis;
  readonly #byKey = new Map<string, PoolEntry>();
  /** True until the first update, while all entries come from the saved state. */
  #isFirstUpdate = true;

  /** Restores the state that {@link serialize} returned at `savedAt`, skipping invalid entries. */
  constructor(pool: PoolConfig, guard: PoolSafeguardConfig, savedAt: Instant, saved: unknown) {
    this.#window = guard.window;
    for (const item of Array.isArray(saved) ? saved.slice(0, 2 * pool.maxServers) : []) {
      const entry = parsePoolEntry(item, pool, savedAt);
      if (entry !== undefined) this.#byKey.set(entry.endpoint.key, entry);
    }
    const counted = this.all().filter(({ state }) => !isOut(state));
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
    return this.all().filter((entry): entry is DownPoolEntry => isHeld(entry.state));
  }

  /**
   * Updates the entries from the current candidates. Returns the entries that are leaving
   * gracefully.
   */
  update(ctx: PoolContext): readonly PoolEntry[] {
    const departing: PoolEntry[] = [];
    for (const entry of this.#byKey.values()) this.#updateEntry(entry, ctx, departing);
    this.#isFirstUpdate = false;
    for (const [key, candidate] of ctx.candidates.byKey) {
      if (!this.#byKey.has(key)) this.#addEntry(candidate, ctx);
    }
    this.#pruneReleased(ctx);
    return departing;
  }

  /** Removes a server that left gracefully, which does not count as a failure. */
  removeGracefully(now: Instant, { endpoint, state }: PoolEntry): void {
    const isCounted =
      !isOut(state) || (state.name === "released" && state.releasedAt + this.#window > now);
    if (isCounted) this.panicThreshold.recordDeparture();
    this.#byKey.delete(endpoint.key);
  }

  serialize(now: Instant): unknown {
    return this.all()
      .filter(({ state }) => state.name !== "absent")
      .map((entry) => serializePoolEntry(entry, now));
  }

  #updateEntry(entry: PoolEntry, ctx: PoolContext, departing: PoolEntry[]): void {
    const { now, candidates, overrides } = ctx;
    const { key, node } = entry.endpoint;
    const candidate = candidates.byKey.get(key);
    const status = candidate ? overrides.resolve(candidate) : candidates.absenceReason(node);
    if (candidate === undefined && candidates.isAddressTaken(entry.endpoint)) {
      // Another member took over the address. Remove the entry, because any action on the old
      // server would affect the new one.
      this.removeGracefully(now, entry);
    } else if (candidate !== undefined && status === "ready") {
      entry.endpoint = candidate;
      // A released server must pass a health check again. A held server never left rotation.
      if (isOut(entry.state)) entry.initialCheck.restart(ctx.pool.probe !== undefined);
      entry.apply("recover", now);
      if (isUp(entry.state) && !candidate.suspected) entry.state.checkFailed = false;
    } else if (status === "failed" || status === "refused") {
      markDown(entry, now, status);
      if (candidate?.evicted) entry.apply("confirm", now);
    } else if (status === "left" || status === "unmatched") departing.push(entry);
    else if (status === "vanished") this.#updateVanished(entry, ctx);
    // A member at a new address counts as a new server. The old one is drained unless it had failed.
    else if (status === "moved" && hasFailed(entry)) entry.confirmFailure(now);
    else this.removeGracefully(now, entry);
  }

  #updateVanished(entry: PoolEntry, { restoreGraceUntil, now }: PoolContext): void {
    const wasReported = !this.#isFirstUpdate && entry.state.name !== "restored";
    // The cluster has reaped a member that failed long ago, so the entry can be removed. A restart
    // must also not return a server to rotation that was failing its health checks.
    const { state } = entry;
    const wasUnhealthy = isOut(state) || state.name === "pending" || state.name === "suspended";
    const isReaped = wasReported ? hasFailed(entry) : wasUnhealthy;
    if (isReaped) this.removeGracefully(now, entry);
    else if (wasReported) markDown(entry, now, "vanished");
    else {
      entry.apply("restore", now, createServerFailure("vanished", now));
      if (now >= restoreGraceUntil) entry.apply("expire", now);
    }
  }

  #addEntry(candidate: PoolCandidate, ctx: PoolContext): void {
    const { now, pool } = ctx;
    const requested = ctx.overrides.resolve(candidate);
    if (requested !== "ready" && requested !== "failed") return;
    const state: ServerState =
      requested === "ready"
        ? { name: "pending", checkFailed: false }
        : { name: "absent", failure: createServerFailure("failed", now), releasedAt: now };
    const check = new InitialCheck(pool.probe === undefined, this.listed.has(candidate.key));
    this.#byKey.set(candidate.key, new PoolEntry(candidate, check, state));
  }

  #pruneReleased(ctx: PoolContext): void {
    const retention = Math.max(correlatedFailureWindow, getServerRemovalDelay(ctx.pool));
    for (const [key, { state }] of this.#byKey) {
      if (!isOut(state) || ctx.now < state.releasedAt + retention) continue;
      // Keep the entry while the member is still a candidate. Otherwise the next decision would
      // recreate it and list the server as `out` again.
      if (!ctx.candidates.byKey.has(key)) this.#byKey.delete(key);
    }
  }
}

function hasFailed(entry: PoolEntry): boolean {
  return isServerDown(entry) && entry.state.failure.reason === "failed";
}

function markDown(entry: PoolEntry, now: Instant, reason: ServerFailure["reason"]): void {
  // A pool's last server is retained even after its member is reaped.
  if (entry.state.name === "retained" && reason !== "failed") return;
  entry.apply("fail", now);
  if (isServerDown(entry)) entry.state.failure.reason = reason;
}
