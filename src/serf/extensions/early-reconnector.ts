import { setLruEntry } from "../../base/collections.ts";
import { type Instant, type Millis, minutes } from "../../base/units.ts";
import type { SerfContext } from "../context.ts";
import { isUsedByActiveMember } from "../reaper.ts";

/** Expected number of members that look for a failed member, besides those that declared it dead. */
const extraReconnectors = 3;

/** Maximum number of members that one node looks for. Others are left to the regular reconnect. */
const maxTargets = 32;

/** Divides the time since the verdict to give the backoff. */
const backoffDivisor = 4;

/** By this time, the backoff has reached the default interval of the regular reconnect. */
const maxDuration: Millis = minutes(2);

/**
 * Reconnects to a member soon after a verdict that ends all traffic to it. This completes two
 * extensions of SWIM: crash detection (see `CrashDetector`) and the isolation check (isolation.ts).
 * It also applies to a member that asks for it when it leaves, which under Serf would have failed.
 *
 * Problem. Serf keeps probing a killed member for several seconds, and so finds it if it is
 * restarted in that time. A crash verdict ends the probes. Serf also gossips to recently failed
 * members, and so finds them when its link returns, whereas a verdict reached in isolation is not
 * gossiped. Without seeds, either member would stay failed until the regular reconnect picks it.
 *
 * Mechanism. The nodes that reached the verdict, and a few random ones in case those crash too,
 * ping the member by name over TCP with a growing delay, and join it when it acks. The load does not
 * depend on the size of the cluster.
 *
 * How it can go wrong. A node of another cluster that takes over the address logs a warning for
 * each ping.
 *
 * `-disable-refusal-detection` and `-disable-isolation-check` turn off the verdicts that start it.
 */
export class EarlyReconnector {
  readonly #ctx: SerfContext;
  /** The time of the latest verdict, by member name. Bounded by {@link maxTargets}. */
  readonly #failedAt = new Map<string, Instant>();

  constructor(ctx: SerfContext) {
    this.#ctx = ctx;
  }

  start(now: Instant, name: string, isLocalVerdict: boolean): void {
    const { membership, random } = this.#ctx;
    if (!isLocalVerdict && random.next() * membership.activeCount >= extraReconnectors) return;
    // The member that has been down for longest is the least likely to be restarting.
    setLruEntry(this.#failedAt, name, now, maxTargets);
    this.#schedule(now, name, now);
  }

  /** Starts once the member has had time to broadcast its leave and exit. Until then, it still acks. */
  startAfterLeave(now: Instant, name: string): void {
    const { config, timers } = this.#ctx;
    const exitAt = now + config.timing.probeInterval + config.leavePropagateDelay;
    timers.at(exitAt, (time) => this.start(time, name, false));
  }

  #schedule(now: Instant, name: string, failedAt: Instant): void {
    const { config, random, timers } = this.#ctx;
    const backoff = Math.max(config.timing.probeTimeout, (now - failedAt) / backoffDivisor);
    // The jitter spreads the attempts of different nodes, so that usually only one of them joins.
    timers.at(now + backoff * (0.5 + random.next()), (time) => this.#attempt(time, name, failedAt));
  }

  #attempt(now: Instant, name: string, failedAt: Instant): void {
    const { isActive, log, membership, swim } = this.#ctx;
    if (this.#failedAt.get(name) !== failedAt) return;
    const member = membership.getReconnectTarget(now, name);
    const isOver = !isActive() || now - failedAt > maxDuration;
    if (member === undefined || isOver || isUsedByActiveMember(this.#ctx, member.address)) {
      this.#failedAt.delete(name);
      return;
    }
    swim.pingOverTcp(now, member, (time) => {
      if (!isActive() || membership.getReconnectTarget(time, name) === undefined) return;
      log.info({ member: name }, "reconnecting to a member that responds again");
      swim.join(time, [member.address], () => {});
    });
    this.#schedule(now, name, failedAt);
  }
}
