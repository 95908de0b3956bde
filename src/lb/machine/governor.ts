import type { Instant, Millis } from "../../base/units.js";
import type { GovernorConfig } from "../config/config.js";

/**
 * More server changes than this within the storm window count as a storm, during which reloads are
 * limited further.
 */
const stormChanges = 20;

/**
 * Length of the storm window, as a multiple of `reloadGap`. During a storm, at most two reloads
 * start per window.
 */
const windowGaps = 5;

/** Polling interval while a reload waits for old workers to exit. */
const lingeringLook: Millis = 500;

/** Number of buckets in the sliding window that counts changes. */
const maxBuckets = 50;

const longAgo: Instant = Number.NEGATIVE_INFINITY;

/** The time until which a reload is delayed, with a one-line reason. */
export interface Delay {
  readonly at: Instant;
  readonly because: string;
}

/**
 * Debounces reconciliations and rate-limits reloads. It has no side effects and takes the time as
 * an argument.
 *
 * The first change after a quiet period runs immediately, and later changes are debounced. Reloads
 * are more expensive, because old workers linger and nginx closes idle connections. They have a
 * minimum interval with exponential backoff on failure, a stricter limit during a storm of changes,
 * and are postponed while too many old workers exist.
 */
export class Governor {
  /** Delay before this balancer reloads, so that balancers do not all reload at the same time. */
  stagger: Millis = 0;
  readonly #config: GovernorConfig;
  /** Factor from 0 to 0.2 that stretches the reload interval, to desynchronise balancers. */
  readonly #jitter: number;
  /**
   * Changes that have not been reconciled yet. `isLeadingEdge` is true if the first came after a
   * quiet period.
   */
  #waiting: { first: Instant; last: Instant; atOnce: boolean } | undefined;
  #isRunning = false;
  #ended: Instant = longAgo;
  #failures = 0;
  #retryAt: Instant | undefined;
  /** Start times of the last two reloads. */
  #reloads: readonly [Instant, Instant] = [longAgo, longAgo];
  #reloadFailures = 0;
  #wantedSince: Instant | undefined;
  /** Change counts within the storm window, in at most {@link maxBuckets} buckets. */
  #storm: { readonly at: Instant; count: number }[] = [];

  constructor(config: GovernorConfig, name: string) {
    this.#config = config;
    this.#jitter = jitterOf(name);
  }

  /**
   * Returns when the next reconciliation is due (no earlier than `now`), or undefined if none is
   * pending.
   */
  next(now: Instant): Instant | undefined {
    const due = [this.#changeDue(), this.#retryAt].filter((at) => at !== undefined);
    return due.length === 0 ? undefined : Math.max(now, Math.min(...due));
  }

  /** Records a change that affects `servers` servers. */
  changed(now: Instant, servers = 1): void {
    const { quiet } = this.#config;
    const atOnce = !this.#isRunning && now >= this.#ended + quiet;
    this.#waiting = { first: now, atOnce, ...this.#waiting, last: now };
    this.#count(now, servers);
  }

  /** Called when a reconciliation starts. It consumes all pending changes. */
  begin(): void {
    this.#isRunning = true;
    this.#waiting = undefined;
    this.#retryAt = undefined;
  }

  /** Called when a reconciliation ends. A failure schedules a retry with exponential backoff. */
  end(now: Instant, succeeded: boolean): void {
    this.#isRunning = false;
    this.#ended = now;
    if (!succeeded) this.#retryAt = now + retryPause(this.#config.retry, this.#failures);
    this.#failures = succeeded ? 0 : this.#failures + 1;
  }

  /**
   * Returns how long and why a reload must wait, or undefined if it can start now.
   *
   * `isUrgent` means that a dead server receives traffic until the reload, so the stagger and the
   * old worker limit are skipped.
   */
  reloadDelay(now: Instant, lingering: number, isUrgent = false): Delay | undefined {
    this.#wantedSince ??= now;
    const { maxLingering, reloadPatience } = this.#config;
    const turn = this.#wantedSince + this.stagger;
    if (turn > now && !isUrgent) return { at: turn, because: "other balancers go before" };
    const spaced = this.#spacedAt(now);
    if (spaced.at > now) return spaced;
    if (isUrgent) return undefined;
    const patience = this.#wantedSince + reloadPatience;
    if (lingering >= maxLingering && patience > now) {
      const at = Math.min(patience, now + lingeringLook);
      return { at, because: `${lingering} old workers still serve` };
    }
    return undefined;
  }

  reloading(now: Instant): void {
    this.#reloads = [this.#reloads[1], now];
    this.#wantedSince = undefined;
  }

  reloaded(succeeded: boolean): void {
    this.#reloadFailures = succeeded ? 0 : Math.min(this.#reloadFailures + 1, 30);
  }

  /** Called when the proxy is in sync and no reload is needed any more. */
  settled(): void {
    this.#wantedSince = undefined;
  }

  #changeDue(): Instant | undefined {
    if (this.#waiting === undefined) return undefined;
    const { quiet, maxDelay } = this.#config;
    const { first, last, atOnce } = this.#waiting;
    if (atOnce) return first;
    return Math.min(last + quiet, first + maxDelay);
  }

  #spacedAt(now: Instant): Delay {
    const { reloadGap, retry } = this.#config;
    const [before, last] = this.#reloads;
    const stretched = reloadGap * (1 + this.#jitter) * 2 ** this.#reloadFailures;
    const gap = Math.max(reloadGap, Math.min(stretched, Math.max(retry[1], reloadGap * 1.2)));
    const afterLast = last + gap;
    const isStorm = this.#changesSince(now - this.#window) > stormChanges;
    const afterBoth = isStorm ? before + this.#window : longAgo;
    if (afterBoth > afterLast) return { at: afterBoth, because: "many changes at once" };
    const longer = this.#reloadFailures > 0 ? ", longer since one failed" : "";
    return { at: afterLast, because: `gap between reloads${longer}` };
  }

  get #window(): Millis {
    return this.#config.reloadGap * windowGaps;
  }

  #count(now: Instant, servers: number): void {
    const newest = this.#storm.at(-1);
    if (newest !== undefined && now - newest.at < this.#window / maxBuckets) {
      newest.count += servers;
      return;
    }
    this.#storm = this.#storm.filter(({ at }) => at > now - this.#window).slice(1 - maxBuckets);
    this.#storm.push({ at: now, count: servers });
  }

  #changesSince(start: Instant): number {
    return this.#storm.reduce((sum, { at, count }) => (at >= start ? sum + count : sum), 0);
  }
}

/**
 * Returns the exponential backoff delay: `initial`, doubled for each of the previous consecutive
 * `failures`, capped at `max`.
 */
export function retryPause([first, longest]: readonly [Millis, Millis], earlier: number): Millis {
  return Math.min(longest, first * 2 ** Math.min(earlier, 30));
}

/** Returns a deterministic jitter from 0 to 0.2, based on the FNV-1a hash of `name`. */
function jitterOf(name: string): number {
  let hash = 0x811c9dc5;
  for (let index = 0; index < name.length; index += 1) {
    hash = Math.imul(hash ^ name.charCodeAt(index), 0x01000193) >>> 0;
  }
  return ((hash >>> 8) % 1_000) / 5_000;
}
