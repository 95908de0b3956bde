import { compareTexts } from "../../base/compare-texts.js";
import type { Instant } from "../../base/units.js";
import { admit, type Census } from "./admissions.js";
import { isDisputed, isDoubtful, stillAnswers } from "./death.js";
import { hold, type Look, type PoolPolicy } from "./look.js";
import {
  endpointOf,
  incidentTime,
  inKeyOrder,
  isLost,
  type Lost,
  newLoss,
  type PoolEntries,
  type PoolEntry,
  release,
} from "./pool-entries.js";

/**
 * A pool of any number of servers: who is in it, who is out, and what is not believed.
 *
 * Adding is cheap and done at once. Removing is dangerous: what left goes, what failed goes if enough
 * remains, and what is only suspected goes if it does not answer and not too much of the pool does
 * likewise.
 */
export class SharedPool implements PoolPolicy {
  readonly #entries: PoolEntries;
  /** The pool has enough without those that are held: it lets them go at the end, unless the counts move. */
  #calm: { readonly counts: string; readonly end: Instant } | undefined;

  constructor(entries: PoolEntries) {
    this.#entries = entries;
  }

  decide(look: Look): boolean {
    const entries = this.#entries;
    const leavers = entries.follow(look);
    const census = this.#count(look, new Set(leavers));
    const { lost, present } = census;
    // Failures are not measured by servers that left as planned.
    if (present > 0) this.#keepLast(look, leavers, present);
    const isTripped = this.#judge(look, census);
    this.#limitHeld(look, present);
    this.#settle(look, census, isTripped);
    if (present === 0) this.#keepLast(look, leavers, present);
    entries.floor.observe(look.now, present + this.#heldByFailure());
    this.#explainHeld(look, present);
    const serves = admit(look, entries, census);
    entries.listed = new Set(look.servers.keys());
    for (const { endpoint, loss } of lost) {
      if (loss.counted || loss.phase !== "released") continue;
      loss.counted = true;
      if (loss.reason !== "refused") look.flapped.add(endpoint.node);
    }
    return serves;
  }

  accept(now: Instant): readonly string[] {
    const held = this.#entries.held();
    for (const entry of held) {
      const { loss } = entry;
      entry.heard = true;
      if (loss.reason === "failed" || loss.reason === "refused") release(loss, now, true);
      else this.#entries.depart(now, entry);
    }
    this.#entries.floor.forget(this.#entries.all().filter((entry) => !isLost(entry)).length);
    return held.map(({ endpoint }) => endpoint.node).sort(compareTexts);
  }

  memory(now: Instant): unknown {
    return this.#entries.memory(now);
  }

  #count(look: Look, leavers: ReadonlySet<PoolEntry>): Census {
    const held = this.#entries.held();
    const alive: PoolEntry[] = [];
    const disputed: Lost[] = [];
    const lost: Lost[] = [];
    for (const entry of this.#entries.all()) {
      if (leavers.has(entry)) continue;
      if (!isLost(entry)) alive.push(entry);
      else if (isDisputed(look, entry, held)) {
        disputed.push(entry);
        // When the dispute ends it is judged like any other.
        entry.loss.phase = "fresh";
      } else if (entry.served && entry.loss.reason !== "left" && !isUnheard(entry))
        lost.push(entry);
    }
    alive.sort(inKeyOrder);
    return { alive, disputed, lost, present: alive.length + disputed.length };
  }

  /** Decides which losses are believed. Returns whether the guard against mass losses is tripped. */
  #judge(look: Look, { lost, present }: Census): boolean {
    const { isolated, now } = look;
    const left = present + lost.filter((entry) => stillAnswers(look, entry)).length;
    const doubtful = new Set(lost.filter((entry) => isDoubtful(look, entry, left)));
    const standing = [...doubtful].filter(({ loss }) => loss.phase !== "released").length;
    // Members that joined just now count as well, or the same view would be judged otherwise next time.
    const isTripped = isolated || present < this.#entries.floor.at(now, present + standing);
    const fresh = [...doubtful].some(({ loss }) => loss.phase === "fresh");
    for (const entry of lost) {
      const { loss } = entry;
      const again = (fresh || isolated) && now < loss.at + incidentTime;
      if (!doubtful.has(entry)) {
        if (loss.phase !== "released") release(loss, now, false);
      } else if (!isTripped) {
        if (loss.phase === "fresh") release(loss, now, false);
      } else if (loss.phase !== "released" || again) loss.phase = "held";
    }
    return isTripped;
  }

  /** The pool is never more than full; what was lost first goes first. */
  #limitHeld({ now, pool }: Look, present: number): void {
    const held = this.#entries.held();
    const room = Math.max(1, pool.maxServers - present);
    if (held.length <= room) return;
    held.sort((one, other) => one.loss.at - other.loss.at || inKeyOrder(one, other));
    for (const { loss } of held.slice(0, -room)) release(loss, now, true);
  }

  /** Lets go what is held when there is enough without it and the view stood still. */
  #settle({ now, settleLimit }: Look, { lost, present }: Census, isTripped: boolean): void {
    const held = lost.filter(({ loss }) => loss.phase === "held");
    const counts = `${present} ${held.length}`;
    if (isTripped || held.length === 0) this.#calm = undefined;
    else if (this.#calm?.counts !== counts) this.#calm = { counts, end: now + settleLimit };
    if (this.#calm === undefined || now < this.#calm.end) return;
    this.#calm = undefined;
    for (const { loss } of held) release(loss, now, false);
  }

  /** A member that leaves goes, unless no server would be left and that was not asked for. */
  #keepLast({ guard, now }: Look, leavers: readonly PoolEntry[], present: number): void {
    const kept = this.#entries.all().filter(({ loss }) => loss?.reason === "left");
    const going = [...new Set([...kept, ...leavers])];
    const keepsOne = present === 0 && this.#heldByFailure() === 0 && !guard.allowEmpty;
    const [last] = (keepsOne ? going : [])
      .filter(({ loss, served }) => served && (loss === undefined || loss.phase === "held"))
      .sort((one, other) => preference(other) - preference(one) || inKeyOrder(one, other));
    for (const entry of going) if (entry !== last) this.#entries.depart(now, entry);
    if (last === undefined) return;
    last.loss = { ...newLoss("left", now), at: last.loss?.at ?? now, phase: "held", counted: true };
  }

  #heldByFailure(): number {
    return this.#entries.held().filter(({ loss }) => loss.reason !== "left").length;
  }

  /** Says why lost servers are still served, and when that may end. */
  #explainHeld(look: Look, present: number): void {
    const { deadlines, guard, heardBy, now } = look;
    const { floor } = this.#entries;
    const held = this.#entries.held();
    if (held.length === 0) return;
    deadlines.push(floor.nextChange(now));
    const unheard = held.filter(isUnheard).map(endpointOf);
    if (unheard.length > 0) {
      deadlines.push(heardBy);
      const reason =
        "were served before the restart and nobody has told of them yet: they stay for now";
      hold(look, "warm-up", unheard, reason, heardBy);
    }
    const left = held.filter(({ loss }) => loss.reason === "left").map(endpointOf);
    if (left.length > 0) {
      const reason =
        "left, and nobody else is there: kept until a member joins or an operator accepts it (allow_empty would let it go)";
      hold(look, "last server", left, reason);
    }
    const others = held.filter((entry) => !isUnheard(entry) && entry.loss.reason !== "left");
    if (others.length === 0) return;
    for (const { loss } of others) {
      if (loss.reason === "vanished") deadlines.push(loss.at + guard.window);
    }
    deadlines.push(this.#calm?.end);
    const lost = others.map(endpointOf);
    const end =
      "until they are heard again or leave, enough others are there, or an operator accepts it";
    if (look.isolated) {
      const reason =
        "we hear nobody at all, so what we know of others counts for nothing: all stay";
      hold(look, "isolated", lost, reason);
    } else if (present === 0 && lost.length === 1) {
      hold(look, "last server", lost, `failed, and nobody else is there: kept ${end}`);
    } else if (this.#calm !== undefined) {
      const reason =
        "were lost while too many were; enough are there again: let go if nothing moves";
      hold(look, "mass loss", lost, reason, this.#calm.end);
    } else {
      const reason = `${lost.length} were lost and ${present} are left, fewer than ${floor.at(now)}: kept ${end}`;
      hold(look, "mass loss", lost, reason);
    }
  }
}

/** It was served before a restart, and the group has not named its member since. */
function isUnheard({ heard, loss }: Lost): boolean {
  return !heard && loss.reason === "vanished" && loss.phase === "held";
}

/** A server that was kept before stays; one that still runs is better than one that stopped. */
function preference({ loss }: PoolEntry): number {
  if (loss?.reason === "left") return 2;
  return loss === undefined ? 1 : 0;
}
