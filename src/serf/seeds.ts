import type { Address } from "../base/address.js";
import { formatAddress } from "../base/address.js";
import { formatDuration } from "../base/duration.js";
import type { Log } from "../base/log.js";
import { shuffle } from "../base/random.js";
import { type Instant, type Millis, seconds } from "../base/units.js";
import { joinGroups } from "./announcements.js";
import type { SerfContext } from "./context.js";

/** A source of seed addresses, such as a DNS name or mDNS discovery. */
export interface SeedSource {
  /** The name of the source as the operator wrote it, for log lines. */
  readonly text: string;
  /**
   * Resolves the source to addresses or to an error message. `done` is called exactly once, either
   * synchronously or during a later input.
   */
  find(now: Instant, done: (now: Instant, found: readonly Address[] | string) => void): void;
}

/** The seeds to join, the retry policy and the callbacks that report progress. */
export interface SeedPlan {
  /** Sources of which at least one must be reached. */
  readonly awaited: readonly SeedSource[];
  /** Sources that are also tried but need not be reached. */
  readonly others: readonly SeedSource[];
  readonly replay: boolean;
  /** Maximum delay between two rounds while the node is alone. */
  readonly interval: Millis;
  /**
   * Number of intervals without success after which {@link onGiveUp} is called. 0 retries forever.
   */
  readonly maxRetries: number;
  /** The logger of the `agent` component. */
  readonly log: Log;
  readonly onContact: () => void;
  readonly onGiveUp: () => void;
}

type Done = (now: Instant) => void;

/**
 * Resolves one source or joins one target. `done` is called exactly once, either synchronously or
 * during a later input.
 */
type SeedStep<Item> = (now: Instant, item: Item, done: Done) => void;

/** How long to wait for a source or target before starting the next one in parallel. */
const headStart: Millis = 250;

/** Maximum number of join attempts per round. One name may resolve to hundreds of addresses. */
const maxCalls = 8;

/** Cost of a push/pull that adds no member, relative to a failed connection attempt. */
const exchangeCost = 10;

/** The inputs to {@link seedRetryDelay}. */
export interface SeedSearch {
  /**
   * How long a seed may have been missing: the time since startup or since a member last departed.
   */
  readonly missingFor: Millis;
  /** Maximum delay for a node that is alone. */
  readonly interval: Millis;
  /**
   * Number of members that may be retrying the same seeds, including the local node and failed
   * members.
   */
  readonly searching: number;
  readonly isAlone: boolean;
  /** Cost of the last round, in units of failed connection attempts. */
  readonly cost: number;
  /** A random number between 0 and 1. */
  readonly chance: number;
}

/** Lower bound of the backoff, before jitter. */
const shortest: Millis = 500;

/**
 * The backoff is the time a seed has been missing divided by this, so a seed that was down for a
 * minute is found within six seconds.
 */
const share = 10;

/** Cluster-wide budget for retries, in cost units per second. */
const costPerSecond = 25;

/**
 * Joins the seeds, and keeps retrying any seed that is not an active member for as long as the node
 * runs. This is an extension of Serf.
 *
 * Serf stops retrying after its first success, so a seed that has no seeds of its own, like most
 * load balancers, stays alone after a restart. Retrying guarantees that a node and its seed are
 * never separated for long. {@link seedRetryDelay} limits the cost of seeds that are gone for good.
 * Members that left and are nobody's seed are not contacted.
 */
export class Seeds {
  readonly #plan: SeedPlan;
  readonly #ctx: SerfContext;
  /** Sources being resolved and addresses being joined. */
  readonly #underWay = new Set<string>();
  /**
   * The latest error for each source or address. Cleared once it has been logged or a seed is
   * reached.
   */
  readonly #failures = new Map<string, string>();
  /**
   * Addresses from {@link SeedOptions.required} that have been reached. Undefined once the initial
   * join has completed.
   */
  #reached: Set<string> | undefined;
  #begunAt: Instant = 0;
  /** Earliest time at which a seed may have gone missing. */
  #missingSince: Instant = 0;
  /** Cached addresses of the active members. Invalidated by every membership change. */
  #places: ReadonlySet<string> | undefined;
  /** Number of failed and left members at the last membership change. */
  #gone = 0;
  #lastAt: Instant = 0;
  #nextAt: Instant = Number.POSITIVE_INFINITY;
  /** Random number between 0 and 1 that jitters the next round. */
  #chance = 0;
  #toldAt: Instant = Number.NEGATIVE_INFINITY;
  /** Join attempts and their cost in the current round. */
  #calls = 0;
  #cost = 0;

  constructor(plan: SeedPlan, ctx: SerfContext) {
    this.#plan = plan;
    this.#ctx = ctx;
    this.#reached = plan.awaited.length === 0 ? undefined : new Set();
  }

  start(now: Instant): void {
    const { awaited, log, replay } = this.#plan;
    this.#begunAt = now;
    this.#missingSince = now;
    if (awaited.length > 0) {
      log.info({}, `Joining cluster...(replay: ${replay})`);
      log.info({}, `joining: [${awaited.map(({ text }) => text).join(" ")}] replay: ${replay}`);
    }
    this.#look(now);
  }

  /**
   * Called on every membership change. A departure resets the backoff, because the member may be a
   * seed that is restarting.
   */
  noteChange(now: Instant): void {
    this.#places = undefined;
    const { failed, left } = this.#ctx.membership;
    const gone = failed.size + left.size;
    if (gone > this.#gone) {
      this.#missingSince = now;
      if (this.#nextAt < Number.POSITIVE_INFINITY) this.#schedule(now);
    }
    this.#gone = gone;
  }

  #look(now: Instant): void {
    if (!this.#ctx.staying()) return;
    const { awaited, others } = this.#plan;
    this.#nextAt = Number.POSITIVE_INFINITY;
    this.#calls = 0;
    this.#cost = 0;
    const order = [...awaited, ...others];
    shuffle(this.#ctx.random, order);
    const ask: SeedStep<SeedSource> = (then, source, next) => this.#ask(then, source, next);
    this.#inTurn(now, order, ask, (then) => this.#conclude(then));
  }

  #ask(now: Instant, source: SeedSource, done: Done): void {
    const { text } = source;
    if (this.#underWay.has(text)) {
      done(now);
      return;
    }
    this.#underWay.add(text);
    source.find(now, (then, found) => {
      this.#underWay.delete(text);
      if (typeof found === "string") {
        this.#noteFailure(text, found);
        done(then);
        return;
      }
      this.#failures.delete(text);
      const reached = this.#plan.awaited.includes(source) ? this.#reached : undefined;
      const targets = [...found];
      shuffle(this.#ctx.random, targets);
      const call: SeedStep<Address> = (at, target, next) => this.#call(at, target, reached, next);
      this.#inTurn(then, targets, call, done);
    });
  }

  #call(now: Instant, target: Address, reached: Set<string> | undefined, done: Done): void {
    const { own, staying } = this.#ctx;
    const { log, onContact, replay } = this.#plan;
    const key = formatAddress(target);
    const noteContact = (): void => {
      this.#failures.delete(key);
      reached?.add(key);
      onContact();
    };
    if (this.#isHere(key)) noteContact();
    else if (staying() && this.#calls < maxCalls && !this.#underWay.has(key)) {
      this.#calls += 1;
      this.#cost += 1;
      this.#underWay.add(key);
      joinGroups(this.#ctx, now, [target], replay, ({ failures: [failure] }) => {
        this.#underWay.delete(key);
        if (failure !== undefined) {
          this.#noteFailure(key, `Failed to join ${key}: ${failure.reason}`);
        } else {
          // The address may not become a member's, for example if it is shared or the seed is
          // shutting down. Charge for the wasted push/pull.
          if (this.#isHere(key)) log.info({ seed: key }, "joined a seed");
          else this.#cost += exchangeCost;
          noteContact();
        }
        done(own.now);
      });
      return;
    }
    done(now);
  }

  /** Called once all sources and targets have been tried. Some attempts may still be in flight. */
  #conclude(now: Instant): void {
    const { log, onGiveUp } = this.#plan;
    if (!this.#ctx.staying()) return;
    if (this.#reached !== undefined && this.#reached.size > 0) {
      log.info({}, `Join completed. Synced with ${this.#reached.size} initial agents`);
      this.#reached = undefined;
      this.#failures.clear();
    }
    if (now >= this.#lastChance) {
      if (this.#underWay.size > 0) {
        this.#ctx.timers.at(now + headStart, (then) => this.#conclude(then));
        return;
      }
      log.error({}, "maximum retry join attempts made, exiting");
      onGiveUp();
      return;
    }
    this.#chance = this.#ctx.random.next();
    this.#lastAt = now;
    this.#schedule(now);
    if (this.#reached !== undefined) this.#tell(now);
  }

  /**
   * Logs the failures at most once per interval, like Serf, even though early rounds are more
   * frequent.
   */
  #tell(now: Instant): void {
    const { interval, log } = this.#plan;
    if (this.#failures.size === 0 || now < this.#toldAt + interval) return;
    this.#toldAt = now;
    const reasons = [...this.#failures.values()].join("; ");
    const pause = formatDuration(Math.round(this.#nextAt - now));
    log.warn({}, `Join failed: ${reasons}, retrying in ${pause}`);
    this.#failures.clear();
  }

  #noteFailure(whose: string, reason: string): void {
    if (this.#reached !== undefined) this.#failures.set(whose, reason);
  }

  /**
   * The time of Serf's last retry. It is infinite once a seed has been reached or if retries are
   * unlimited.
   */
  get #lastChance(): Instant {
    const { interval, maxRetries } = this.#plan;
    const hasLimit = this.#reached !== undefined && maxRetries > 0;
    return hasLimit ? this.#begunAt + maxRetries * interval : Number.POSITIVE_INFINITY;
  }

  /** Schedules the next round. A repeated call can only move it earlier. */
  #schedule(now: Instant): void {
    const { membership, timers } = this.#ctx;
    const pause = pauseOf({
      missingFor: now - this.#missingSince,
      interval: this.#plan.interval,
      searching: membership.size - membership.left.size,
      isAlone: !membership.hasOthersHere(),
      cost: this.#cost,
      chance: this.#chance,
    });
    const when = Math.max(now, Math.min(this.#lastAt + pause, this.#lastChance));
    if (when >= this.#nextAt) return;
    this.#nextAt = when;
    timers.at(when, (then) => {
      if (this.#nextAt === when) this.#look(then);
    });
  }

  #isHere(place: string): boolean {
    if (this.#places === undefined) {
      const members = Array.from(this.#ctx.membership.records(), ({ member }) => member);
      const here = members.filter(({ status }) => status === "alive" || status === "leaving");
      this.#places = new Set(here.map(({ address }) => formatAddress(address)));
    }
    return this.#places.has(place);
  }

  /**
   * Runs `step` for each item in order, starting the next when the previous finishes or after
   * `staggerDelay`.
   */
  #inTurn<Item>(now: Instant, items: readonly Item[], step: SeedStep<Item>, end: Done): void {
    for (const [place, item] of items.entries()) {
      let isPast = false;
      let isWaiting = false;
      const next = (then: Instant): void => {
        if (isPast) return;
        isPast = true;
        if (isWaiting) this.#inTurn(then, items.slice(place + 1), step, end);
      };
      step(now, item, next);
      if (isPast) continue;
      isWaiting = true;
      this.#ctx.timers.at(now + headStart, next);
      return;
    }
    end(now);
  }
}

/**
 * Returns the delay before the next attempt to join missing seeds.
 *
 * The backoff grows with the time a seed has been missing, so a restarting seed is found quickly
 * and a decommissioned one costs almost nothing. A node cannot know which others share its seeds,
 * so it assumes that all do and scales the delay by the cluster size. Together they still find the
 * seed promptly.
 */
export function pauseOf(search: SeedSearch): Millis {
  const { chance, cost, interval, isAlone, missingFor, searching } = search;
  const own = Math.min(Math.max(missingFor / share, shortest), interval) * (0.5 + chance / 2);
  // The factor of 2 compensates for the jitter's mean of 0.5.
  const together = (2 * chance * seconds(1) * searching * Math.max(cost, 1)) / costPerSecond;
  // A node that is alone cannot rely on others to retry.
  return Math.max(own, isAlone ? Math.min(together, interval) : together);
}
