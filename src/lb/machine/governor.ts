import type { Instant, Millis } from "../../base/units.js";
import type { GovernorConfig } from "../config/config.js";

/** So many changed servers within {@link Governor}'s window are a storm: reloads become rare. */
const stormChanges = 20;

/** The window of a storm, in gaps between reloads; in a storm at most two reloads begin in it. */
const windowGaps = 5;

/** How often old workers are looked at while a reload waits for them. */
const lingeringLook: Millis = 500;

/** Changes within the window of a storm are counted in so many sums. */
const maxBuckets = 50;

const longAgo: Instant = Number.NEGATIVE_INFINITY;

/** Until when a reload has to wait, and why, in one line for people. */
export interface Delay {
  readonly at: Instant;
  readonly because: string;
}

/**
 * Decides when changes become rounds, and when a round may reload; pure, time is an argument.
 *
 * The first change after a quiet time goes at once, those that follow wait for each other. Reloads
 * cost more (old workers stay, nginx closes idle connections): a gap between them that doubles while
 * they fail, few of them in a storm, and none while old workers pile up.
 */
export class Governor {
  /** How long other balancers go before with their reloads, so that not all reload at the same time. */
  stagger: Millis = 0;
  readonly #config: GovernorConfig;
  /** 0 to 0.2: stretches the gap, so that two balancers drift apart. */
  readonly #jitter: number;
  /** Changes that no round has taken yet; `atOnce`: the first came after a quiet time. */
  #waiting: { first: Instant; last: Instant; atOnce: boolean } | undefined;
  #isRunning = false;
  #ended: Instant = longAgo;
  #failures = 0;
  #retryAt: Instant | undefined;
  /** When reloads began: the last two. */
  #reloads: readonly [Instant, Instant] = [longAgo, longAgo];
  #reloadFailures = 0;
  #wantedSince: Instant | undefined;
  /** At most {@link maxBuckets}, none older than the window. */
  #storm: { readonly at: Instant; count: number }[] = [];

  constructor(config: GovernorConfig, name: string) {
    this.#config = config;
    this.#jitter = jitterOf(name);
  }

  /** When the next round is due, at `now` or later; undefined if nothing waits. */
  next(now: Instant): Instant | undefined {
    const due = [this.#changeDue(), this.#retryAt].filter((at) => at !== undefined);
    return due.length === 0 ? undefined : Math.max(now, Math.min(...due));
  }

  /** `servers`: how many the change touches. */
  changed(now: Instant, servers = 1): void {
    const { quiet } = this.#config;
    const atOnce = !this.#isRunning && now >= this.#ended + quiet;
    this.#waiting = { first: now, atOnce, ...this.#waiting, last: now };
    this.#count(now, servers);
  }

  /** A round begins and takes all that waits. */
  begin(): void {
    this.#isRunning = true;
    this.#waiting = undefined;
    this.#retryAt = undefined;
  }

  /** The round ended; one that failed is tried again, later and later. */
  end(now: Instant, succeeded: boolean): void {
    this.#isRunning = false;
    this.#ended = now;
    if (!succeeded) this.#retryAt = now + retryPause(this.#config.retry, this.#failures);
    this.#failures = succeeded ? 0 : this.#failures + 1;
  }

  /**
   * What a reload has to wait for; undefined: it may begin now.
   *
   * `isUrgent`: a server that is dead gets requests until then, so neither others nor old workers are waited for.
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

  /** A reload begins. */
  reloading(now: Instant): void {
    this.#reloads = [this.#reloads[1], now];
    this.#wantedSince = undefined;
  }

  reloaded(succeeded: boolean): void {
    this.#reloadFailures = succeeded ? 0 : Math.min(this.#reloadFailures + 1, 30);
  }

  /** No reload is needed any more. */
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

/** The pause before the next try: `first`, doubled for each of the `earlier` failures in a row, up to `longest`. */
export function retryPause([first, longest]: readonly [Millis, Millis], earlier: number): Millis {
  return Math.min(longest, first * 2 ** Math.min(earlier, 30));
}

/** 0 to 0.2, always the same for a name (FNV-1a). */
function jitterOf(name: string): number {
  let hash = 0x811c9dc5;
  for (let index = 0; index < name.length; index += 1) {
    hash = Math.imul(hash ^ name.charCodeAt(index), 0x01000193) >>> 0;
  }
  return ((hash >>> 8) % 1_000) / 5_000;
}
