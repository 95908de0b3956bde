import { compareStrings } from "../../base/compare-texts.js";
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
 * The policy for a pool with any number of ready servers.
 *
 * Adding a server is cheap and happens immediately. Removing one is risky. A member that left is
 * removed, a failed member is removed if enough servers remain, and a suspect is removed only if
 * its health check fails and not too many servers are suspended already.
 */
export class SharedPool implements PoolPolicy {
  readonly #entries: PoolEntries;
  /**
   * Set while the pool has enough servers without the held ones. They are released at `end` unless
   * `counts` changes first.
   */
  #calm: { readonly counts: string; readonly end: Instant } | undefined;

  constructor(entries: PoolEntries) {
    this.#entries = entries;
  }

  decide(look: Look): boolean {
    const entries = this.#entries;
    const leavers = entries.follow(look);
    const census = this.#count(look, new Set(leavers));
    const { lost, present } = census;
    // Remove graceful departures first, so that they do not count towards the panic threshold.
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
    return held.map(({ endpoint }) => endpoint.node).sort(compareStrings);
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
        // Once the dispute ends, the failure is evaluated like any other.
        entry.loss.phase = "fresh";
      } else if (entry.served && entry.loss.reason !== "left" && !isUnheard(entry))
        lost.push(entry);
    }
    alive.sort(inKeyOrder);
    return { alive, disputed, lost, present: alive.length + disputed.length };
  }

  /**
   * Decides which failed servers to release and which to hold. Returns true if the agent is
   * isolated or the pool is below its panic threshold.
   */
  #judge(look: Look, { lost, present }: Census): boolean {
    const { isolated, now } = look;
    const left = present + lost.filter((entry) => stillAnswers(look, entry)).length;
    const doubtful = new Set(lost.filter((entry) => isDoubtful(look, entry, left)));
    const standing = [...doubtful].filter(({ loss }) => loss.phase !== "released").length;
    // Include members that just joined, or evaluating the same view again would give a different
    // result.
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

  /** Releases the oldest held servers so that the pool does not exceed `maxServers`. */
  #limitHeld({ now, pool }: Look, present: number): void {
    const held = this.#entries.held();
    const room = Math.max(1, pool.maxServers - present);
    if (held.length <= room) return;
    held.sort((one, other) => one.loss.at - other.loss.at || inKeyOrder(one, other));
    for (const { loss } of held.slice(0, -room)) release(loss, now, true);
  }

  /**
   * Releases the held servers once enough others are present and the pool has been stable for
   * `settleLimit`.
   */
  #settle({ now, settleLimit }: Look, { lost, present }: Census, isTripped: boolean): void {
    const held = lost.filter(({ loss }) => loss.phase === "held");
    const counts = `${present} ${held.length}`;
    if (isTripped || held.length === 0) this.#calm = undefined;
    else if (this.#calm?.counts !== counts) this.#calm = { counts, end: now + settleLimit };
    if (this.#calm === undefined || now < this.#calm.end) return;
    this.#calm = undefined;
    for (const { loss } of held) release(loss, now, false);
  }

  /** Removes departing members, but keeps the last server unless `allowEmpty` is set. */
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

  /** Reports why down servers are still in rotation and when that may end. */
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

/**
 * Returns true for a server restored after a restart whose member the cluster has not reported yet.
 */
function isUnheard({ heard, loss }: Lost): boolean {
  return !heard && loss.reason === "vanished" && loss.phase === "held";
}

/**
 * Ranks the choices for the last server. One that is already kept wins, then one that is still
 * running.
 */
function preference({ loss }: PoolEntry): number {
  if (loss?.reason === "left") return 2;
  return loss === undefined ? 1 : 0;
}
