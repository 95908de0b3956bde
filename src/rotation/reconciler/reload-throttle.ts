import { pluralize } from "../../base/text/format-text.ts";
import { type BackoffRange, computeBackoff } from "../../base/time/backoff.ts";
import { TokenBucket } from "../../base/time/token-bucket.ts";
import { type Instant, type Millis, seconds } from "../../base/units.ts";
import type { ReloadThrottleConfig } from "../config/config.ts";

/**
 * Number of server changes within the storm window (see {@link stormWindowFactor}) above which
 * reloads are rate-limited more strictly.
 */
const stormThreshold = 20;

/**
 * Length of the sliding window that detects a storm (a burst of server changes), as a multiple of
 * `reloadGap`. During a storm, at most two reloads start per window.
 */
const stormWindowFactor = 5;

/**
 * Maximum time that a reload or a retry is delayed while the proxy sends requests to a server that
 * is draining or dead.
 */
const maxRemovalDelay: Millis = seconds(1);

/**
 * Backoff range for retrying such a removal after the reload itself has failed. It is longer,
 * because a failed reload, unlike a failed validation, can disturb the running proxy.
 */
const failedRemovalBackoff: BackoffRange = [maxRemovalDelay, seconds(5)];

/**
 * Number of reloads in a row that may skip the usual limits to give a pool its first server. The budget
 * refills at the reload rate that is allowed during a storm, so repeated tag changes cannot cause
 * a higher sustained rate.
 */
const firstServerBurst = 10;

/** Polling interval while a reload waits for old workers to exit. */
const oldWorkerPollInterval: Millis = 500;

const longAgo: Instant = Number.NEGATIVE_INFINITY;

/** The time until which a reload is delayed, with a one-line reason. */
export interface ReloadDelay {
  readonly at: Instant;
  readonly reason: string;
}

/**
 * Debounces reconciliations and rate-limits reloads. It has no side effects and takes the time as
 * an argument.
 *
 * The first change after a quiet period runs immediately, and later changes are debounced. Reloads
 * are more expensive, because old workers linger and nginx closes idle connections. They have a
 * minimum interval with exponential backoff on failure, a stricter limit during a storm of changes,
 * and are postponed while too many old workers exist. None of these limits delays the removal of a
 * server by more than {@link maxRemovalDelay}. Within a budget, the same applies to the first server
 * of a pool.
 */
export class ReloadThrottle {
  /** Delay before this balancer reloads, so that balancers do not all reload at the same time. */
  stagger: Millis = 0;
  readonly #config: ReloadThrottleConfig;
  /** Factor from 0 to 0.2 that stretches the reload interval, to desynchronise balancers. */
  readonly #jitter: number;
  readonly #firstServerReloads: TokenBucket;
  /** When the changes that have not been reconciled are due. Further changes defer them to `limit`. */
  #pending: { readonly dueAt: Instant; readonly limit: Instant } | undefined;
  /** When the last reconciliation ended. Infinite while one is running. */
  #idleSince: Instant = longAgo;
  #failures = 0;
  #retryAt: Instant | undefined;
  /** Start times of the last two reloads. */
  #reloads: readonly [Instant, Instant] = [longAgo, longAgo];
  #reloadFailures = 0;
  #hasReloadFailedInRun = false;
  /** Number of consecutive reconciliations in which a reload failed. */
  #failedReloadRuns = 0;
  #reloadRequestedAt: Instant | undefined;
  /** Times of the latest server changes. Only the last {@link stormThreshold} + 1 are kept. */
  #changeTimes: readonly Instant[] = [];

  constructor(config: ReloadThrottleConfig, name: string) {
    this.#config = config;
    this.#jitter = computeJitter(name);
    this.#firstServerReloads = new TokenBucket(2, Math.max(1, this.#window), firstServerBurst);
  }

  /**
   * Returns when the next reconciliation is due (no earlier than `now`), or undefined if none is
   * pending.
   */
  nextRunAt(now: Instant): Instant | undefined {
    const due = [this.#pending?.dueAt, this.#retryAt].filter((at) => at !== undefined);
    return due.length === 0 ? undefined : Math.max(now, Math.min(...due));
  }

  /** Records a membership change. `servers` is the number of servers that it affects. */
  recordChange(now: Instant, servers = 1): void {
    const { quiet, maxDelay } = this.#config;
    const isLeadingEdge = now >= this.#idleSince + quiet;
    const limit = this.#pending?.limit ?? (isLeadingEdge ? now : now + maxDelay);
    this.#pending = { dueAt: Math.min(now + quiet, limit), limit };
    const times = this.#changeTimes.concat(Array(servers).fill(now));
    this.#changeTimes = times.slice(-stormThreshold - 1);
  }

  /** Called when a reconciliation starts. It consumes all pending changes. */
  onRunStart(): void {
    this.#idleSince = Number.POSITIVE_INFINITY;
    this.#hasReloadFailedInRun = false;
    this.#pending = undefined;
    this.#retryAt = undefined;
  }

  /** Called when a reconciliation ends. A failure schedules a retry with exponential backoff. */
  onRunEnd(now: Instant, succeeded: boolean, isRemovalPending = false): void {
    this.#idleSince = now;
    if (!succeeded) this.#retryAt = now + this.#retryDelay(isRemovalPending);
    this.#failures = succeeded ? 0 : this.#failures + 1;
    this.#failedReloadRuns = this.#hasReloadFailedInRun ? this.#failedReloadRuns + 1 : 0;
  }

  /** Resets the failure backoff, because the cause may have been fixed. */
  resetBackoff(): void {
    this.#failures = 0;
    this.#reloadFailures = 0;
    this.#failedReloadRuns = 0;
  }

  /** Returns how long and why a reload must wait, or undefined if it can start now. */
  reloadDelay(now: Instant, oldWorkers: number): ReloadDelay | undefined {
    this.#reloadRequestedAt ??= now;
    const { maxLingering, reloadPatience } = this.#config;
    const staggeredAt = this.#reloadRequestedAt + this.stagger;
    if (staggeredAt > now) return { at: staggeredAt, reason: "other balancers to reload first" };
    const rateLimit = this.#rateLimitDelay(now);
    if (rateLimit.at > now) return rateLimit;
    const deadline = this.#reloadRequestedAt + reloadPatience;
    if (oldWorkers >= maxLingering && deadline > now) {
      const at = Math.min(deadline, now + oldWorkerPollInterval);
      return { at, reason: `${pluralize(oldWorkers, "old worker")} to exit` };
    }
    return undefined;
  }

  /**
   * Like {@link reloadDelay}, for a reload that takes a server out of rotation. It starts no later
   * than `removeBy`.
   */
  removalDelay(now: Instant, removeBy: Instant): ReloadDelay | undefined {
    const gap = Math.min(this.#config.reloadGap, maxRemovalDelay);
    const at = Math.min(this.#reloads[1] + gap, removeBy);
    return at > now ? { at, reason: "the minimum reload interval" } : undefined;
  }

  /** Like {@link reloadDelay}, for a reload that gives a pool its first server. */
  firstServerDelay(now: Instant, oldWorkers: number): ReloadDelay | undefined {
    const regular = this.reloadDelay(now, oldWorkers);
    // A reload within the usual limits counts too, so that the two rates do not add up.
    if (regular === undefined) this.#firstServerReloads.consume(now, 1);
    if (regular === undefined || this.#reloadFailures > 0) return regular;
    const shortened = this.removalDelay(now, Number.POSITIVE_INFINITY);
    return shortened ?? (this.#firstServerReloads.tryConsume(now, 1) ? undefined : regular);
  }

  onReloadStart(now: Instant): void {
    this.#reloads = [this.#reloads[1], now];
    this.#reloadRequestedAt = undefined;
  }

  onReloadEnd(succeeded: boolean): void {
    this.#reloadFailures = succeeded ? 0 : Math.min(this.#reloadFailures + 1, 30);
    this.#hasReloadFailedInRun ||= !succeeded;
  }

  /** Called when the proxy is in sync and no reload is needed any more. */
  cancelReload(): void {
    this.#reloadRequestedAt = undefined;
  }

  #retryDelay(isRemovalPending: boolean): Millis {
    const backoff = computeBackoff(this.#config.retry, this.#failures);
    if (!isRemovalPending) return backoff;
    const failedReloads = this.#hasReloadFailedInRun ? this.#failedReloadRuns : 0;
    return Math.min(backoff, computeBackoff(failedRemovalBackoff, failedReloads));
  }

  #rateLimitDelay(now: Instant): ReloadDelay {
    const { reloadGap, retry } = this.#config;
    const [secondLast, last] = this.#reloads;
    const stretched = reloadGap * (1 + this.#jitter) * 2 ** this.#reloadFailures;
    const gap = Math.max(reloadGap, Math.min(stretched, Math.max(retry[1], reloadGap * 1.2)));
    const afterLast = last + gap;
    const isStorm =
      this.#changeTimes.filter((at) => at >= now - this.#window).length > stormThreshold;
    const afterWindow = isStorm ? secondLast + this.#window : longAgo;
    if (afterWindow > afterLast)
      return { at: afterWindow, reason: "the rate of changes to decrease" };
    const reason =
      this.#reloadFailures > 0
        ? "the backoff from a failed reload to expire"
        : "the minimum reload interval";
    return { at: afterLast, reason };
  }

  get #window(): Millis {
    return this.#config.reloadGap * stormWindowFactor;
  }
}

/** Returns a deterministic jitter from 0 to 0.2, based on the FNV-1a hash of `name`. */
function computeJitter(name: string): number {
  let hash = 0x811c9dc5;
  for (let index = 0; index < name.length; index += 1) {
    hash = Math.imul(hash ^ name.charCodeAt(index), 0x01000193) >>> 0;
  }
  return ((hash >>> 8) % 1_000) / 5_000;
}
