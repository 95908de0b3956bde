import type { Address } from "../base/address.js";
import { formatAddress } from "../base/address.js";
import { formatDuration } from "../base/duration.js";
import type { Log } from "../base/log.js";
import { shuffle } from "../base/random.js";
import { type Instant, type Millis, seconds } from "../base/units.js";
import { joinGroups } from "./announcements.js";
import type { SerfContext } from "./context.js";

/** Where members are found: a DNS name, the local network, or anything else that knows addresses. */
export interface SeedSource {
  /** As an operator knows it. */
  readonly text: string;
  /** Says which members are there now, or why that is not known; `done` is called once, at once or in a later input. */
  find(now: Instant, done: (now: Instant, found: readonly Address[] | string) => void): void;
}

/** The seeds that the operator has us look for, and what the agent hears of the search. */
export interface SeedPlan {
  /** One of these has to be reached. */
  readonly awaited: readonly SeedSource[];
  /** These are looked for as well. */
  readonly others: readonly SeedSource[];
  readonly replay: boolean;
  /** The longest pause between two looks of a member that is alone. */
  readonly interval: Millis;
  /** After so many intervals without success {@link onGiveUp} is called; 0: never. */
  readonly maxRetries: number;
  /** Of the component `agent`. */
  readonly log: Log;
  readonly onContact: () => void;
  readonly onGiveUp: () => void;
}

type Done = (now: Instant) => void;

/** Asks one source or calls one target; `done` is called once, at once or in a later input. */
type SeedStep<Item> = (now: Instant, item: Item, done: Done) => void;

/** A source or a target that is silent for so long does not keep us from the next any more. */
const headStart: Millis = 250;

/** Calls in one look; a name may stand for hundreds of addresses. */
const maxCalls = 8;

/** An exchange that brings no new member costs as much as so many unanswered calls. */
const exchangeCost = 10;

/** What the pause before the next look for missing seeds depends on. */
export interface SeedSearch {
  /** How long a seed may have been missing: since our start, or since the last member went. */
  readonly missingFor: Millis;
  /** The longest pause of a member that is alone. */
  readonly interval: Millis;
  /** Members that may look for the same seeds, ourselves and failed ones included. */
  readonly searching: number;
  readonly isAlone: boolean;
  /** What the last look cost, in unanswered calls. */
  readonly cost: number;
  /** Between 0 and 1. */
  readonly chance: number;
}

/** The shortest pause. */
const shortest: Millis = 500;

/** A seed that was away for a minute is found within a tenth of it. */
const share = 10;

/** What all members of a group may cost together in a second. */
const costPerSecond = 25;

/**
 * Finds the others, and finds them again: as long as we are a member, we call each seed that is not here.
 *
 * Serf stops for good after the first success. So a seed without seeds of its own, as most load
 * balancers are, stays alone after a restart. Here one rule holds: of two members, of which one has the
 * other for a seed, neither stays without the other for long. {@link pauseOf} says how often we look.
 * Members that left and are no member's seeds are left alone.
 */
export class Seeds {
  readonly #plan: SeedPlan;
  readonly #ctx: SerfContext;
  /** Sources that are asked, and addresses that are called. */
  readonly #underWay = new Set<string>();
  /** Why sources and addresses were not reached, the last reason of each; until that is told, or one is reached. */
  readonly #failures = new Map<string, string>();
  /** Members behind {@link SeedPlan.awaited} that were reached; undefined once we have said so. */
  #reached: Set<string> | undefined;
  #begunAt: Instant = 0;
  /** Since when a seed may be missing. */
  #missingSince: Instant = 0;
  /** Where members are that are here; undefined since the last change. */
  #places: ReadonlySet<string> | undefined;
  /** Members that had left or failed at the last change. */
  #gone = 0;
  #lastAt: Instant = 0;
  #nextAt: Instant = Number.POSITIVE_INFINITY;
  /** Between 0 and 1: where in its pause the next look comes. */
  #chance = 0;
  #toldAt: Instant = Number.NEGATIVE_INFINITY;
  /** Of this look. */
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

  /** The members have changed: one that has gone may be a seed, and back soon. */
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
          // A shared address is no member's, and a seed that is about to end does not come back.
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

  /** All sources and targets were tried, though some may be silent still. */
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

  /** Once an interval, as Serf, though there are more looks in the beginning. */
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

  /** When Serf would try for the last time; never once a seed was reached, or if retries have no limit. */
  get #lastChance(): Instant {
    const { interval, maxRetries } = this.#plan;
    const hasLimit = this.#reached !== undefined && maxRetries > 0;
    return hasLimit ? this.#begunAt + maxRetries * interval : Number.POSITIVE_INFINITY;
  }

  /** Called again before the next look, this may only bring it forward. */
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

  /** Runs `step` for one after the other; the next does not wait for long. */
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
 * How long we wait before we look for missing seeds again.
 *
 * The pauses grow with the time for which a seed has been missing: one that is restarted is back in a
 * moment, one that was removed for good costs next to nothing. In a large group no member knows who else
 * looks for the same seed, so each waits as if all did; together they find it at once.
 */
export function pauseOf(search: SeedSearch): Millis {
  const { chance, cost, interval, isAlone, missingFor, searching } = search;
  const own = Math.min(Math.max(missingFor / share, shortest), interval) * (0.5 + chance / 2);
  // Twice the mean, as the chance is between 0 and 1.
  const together = (2 * chance * seconds(1) * searching * Math.max(cost, 1)) / costPerSecond;
  // A member that is alone cannot know whether the others look as well.
  return Math.max(own, isAlone ? Math.min(together, interval) : together);
}
