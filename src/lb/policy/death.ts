import type { Instant } from "../../base/units.js";
import type { GuardConfig, PoolConfig } from "../config/config.js";
import type { ServiceInquiry, Trace } from "./inquiry.js";
import type { Look } from "./pool-decision.js";
import { patienceFor } from "./pool-decision.js";
import type { PoolEntry, ServerLoss } from "./pool-entries.js";

export type Lost = PoolEntry & { readonly loss: ServerLoss };

/**
 * The one rule on whether a server of a pool is dead whose member the group lost.
 *
 * The group is believed, unless the service has answered at every time as it always did. Once it was silent, or something
 * else answered, the address is nobody's: containers get those of others within a second, so what answers there later is
 * another service. Only the member itself brings it back.
 */
export class DeathRule {
  readonly #pool: PoolConfig;
  readonly #guard: GuardConfig;
  readonly #look: Look;
  readonly #inquiry: ServiceInquiry;

  constructor(pool: PoolConfig, guard: GuardConfig, look: Look, inquiry: ServiceInquiry) {
    this.#pool = pool;
    this.#guard = guard;
    this.#look = look;
    this.#inquiry = inquiry;
  }

  /** Until when it is in dispute, as it may be gossip that fails; undefined: it is not. `held`: all that are held. */
  disputedUntil(entry: Lost, held: readonly Lost[]): Instant | undefined {
    const end = entry.loss.at + this.#guard.disputeLimit;
    const isOver = this.#look.now >= end;
    if (isOver && entry.loss.phase !== "held") return undefined;
    this.#note(entry, held);
    return !isOver && this.answers(entry) ? end : undefined;
  }

  /** Its service has answered at every time. */
  answers(entry: Lost): boolean {
    const { orphaned, silent } = entry.loss;
    if (!this.#isAsked(entry) || this.#look.isolated || silent || orphaned) return false;
    return this.#trace(entry) === "service";
  }

  /** Whether the loss may not be true, when many are lost at once. `left`: how many servers are there for sure. */
  isDoubtful({ loss }: Lost, left: number): boolean {
    // What was found dead and is out never returns by itself.
    if (loss.final || (loss.silent && loss.phase === "released")) return false;
    if (this.#look.isolated || left < Math.max(1, this.#guard.minServers)) return true;
    // Nobody in the group has known it for so long: it is gone.
    if (loss.reason === "vanished" && this.#look.now >= loss.at + this.#guard.window) return false;
    return !loss.silent;
  }

  /** Until when one that was let go keeps its sessions, as its service may still answer; undefined: they end now. */
  sparedUntil({ loss, served }: Lost): Instant | undefined {
    if (!served || loss.final || loss.silent) return undefined;
    const { now } = this.#look;
    const { probe } = this.#pool;
    const end =
      probe === undefined
        ? now
        : Math.min(loss.releasedAt + patienceFor(probe), loss.at + this.#guard.disputeLimit);
    return now < end || loss.orphaned ? end : undefined;
  }

  /** Remembers what is at its address. */
  #note(entry: Lost, held: readonly Lost[]): void {
    const { loss } = entry;
    if (!this.#isAsked(entry)) return;
    if (this.#look.isolated) {
      // An agent that hears nobody reaches nobody either: that says nothing of them.
      loss.silent = false;
      return;
    }
    const trace = this.#trace(entry);
    if (trace === "silent") loss.silent = true;
    if (trace === "stranger") loss.orphaned = true;
    if (!loss.silent || trace === "silent" || trace === "unknown") return;
    // Of several that are held the network may have been cut, and is mended: then their agents are there as well.
    const isOnlyHeld = held.every((one) => one === entry);
    if (loss.phase !== "held" || trace === "stranger" || isOnlyHeld) loss.final = true;
  }

  #trace(entry: Lost): Trace {
    return this.#inquiry.trace(entry, this.#look.candidates.byKey.get(entry.key)?.agentPort);
  }

  #isAsked({ loss, served }: Lost): boolean {
    return this.#pool.probe !== undefined && loss.reason === "failed" && served && !loss.final;
  }
}
