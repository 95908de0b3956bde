import type { Instant } from "../../base/units.ts";
import type { SwimContext } from "../context.ts";
import { pushPullWithRandomPeer } from "../push-pull.ts";
import { createDeadMessage } from "../suspect-dead.ts";
import { isolationThresholdIntervals, type UnconfirmedFailure } from "./isolation.ts";

/**
 * Maximum number of pings sent, after contact resumes, to a member that was declared dead during
 * the isolation. If none is acked, the member is reported to peers as dead in push/pulls.
 */
const maxAttempts = 3;

/**
 * Maximum number of members pinged in one recovery round. It limits the burst of pings and
 * refutations after a long isolation from a large cluster.
 */
const maxPingsPerRound = 64;

/**
 * Resynchronizes the member list when contact resumes after a long isolation. This is part of the
 * isolation check described in isolation.ts.
 *
 * Recovery runs in rounds, one probe interval apart, because links often come back one at a time.
 */
export class IsolationRecovery {
  readonly #ctx: SwimContext;
  /** Identifies the latest recovery, so that the timers of an earlier one do nothing. */
  #generation = 0;

  constructor(ctx: SwimContext) {
    this.#ctx = ctx;
  }

  /**
   * Starts a recovery if this packet ends an isolation. Must be called for every contact with a
   * peer, before `IsolationTracker.recordContact`.
   */
  handleContact(now: Instant): void {
    const { config, host, isolation, members } = this.#ctx;
    const silence = isolationThresholdIntervals * config.timing.probeInterval;
    if (config.isolation !== true || !isolation.isSilentSince(now - silence)) return;
    // A newly started node's first contact is not the end of an isolation.
    if (!Number.isFinite(isolation.lastContact) && !isolation.hasPrivateState) return;
    // Postpone the existing suspicions, because their refutations may have been lost during the
    // isolation.
    for (const { suspicion } of members.all()) suspicion?.postponeOnce(now + silence);
    for (const verdict of this.#getVerdicts()) verdict.attempts = 0;
    isolation.staleUntil = now + maxAttempts * config.timing.probeInterval;
    this.#generation += 1;
    const generation = this.#generation;
    // Defer the first round until the packet that ended the isolation has been handled.
    host.sendTimers.at(now, (time) => this.#runRound(time, generation, 0));
  }

  #runRound(now: Instant, generation: number, round: number): void {
    const { config, host, isolation, self } = this.#ctx;
    const { probeInterval, probeTimeout } = config.timing;
    if (generation !== this.#generation || self.leaving) return;
    // Stop if the node is isolated again. The members that it declared dead are checked by the next
    // recovery, and are not reported to peers until then.
    if (isolation.isSilentSince(now - isolationThresholdIntervals * probeInterval)) return;
    const pending: UnconfirmedFailure[] = [];
    for (const verdict of this.#getVerdicts()) {
      if (verdict.attempts < maxAttempts) pending.push(verdict);
      else isolation.confirmVerdict(verdict);
    }
    if (round > 0 && pending.length === 0) return;
    for (const verdict of pending.slice(0, maxPingsPerRound)) this.#challenge(now, verdict);
    if (round < maxAttempts) {
      // Wait for the probe timeout before the push/pull. By then the members that responded are
      // alive again and can be picked as its peer.
      host.sendTimers.at(now + probeTimeout, (time) => pushPullWithRandomPeer(this.#ctx, time));
    }
    host.sendTimers.at(now + probeInterval, (time) => this.#runRound(time, generation, round + 1));
  }

  /**
   * Sends the dead message only to the member concerned, so that it can refute. We ping it by name
   * first, because another node may have taken over the address and would accept and gossip the
   * message.
   */
  #challenge(now: Instant, verdict: UnconfirmedFailure): void {
    const { acks, config, host, isolation, sender } = this.#ctx;
    const { member } = verdict;
    verdict.attempts += 1;
    const seq = acks.register({
      handleAck: () => {
        acks.unregister(seq);
        if (member.state !== "dead" || !isolation.isPrivate(member)) return;
        // The member may not pick us as a gossip target, so include a ping. Its ack can piggyback
        // the refutation.
        sender.sendToEach(
          [member],
          createDeadMessage(this.#ctx, member),
          sender.ping(seq, member.name),
        );
      },
    });
    sender.sendBare(member.address, sender.ping(seq, member.name));
    host.timers.at(now + config.timing.probeInterval, () => acks.unregister(seq));
  }

  #getVerdicts(): UnconfirmedFailure[] {
    const { isolation, members } = this.#ctx;
    return isolation.getPrivateVerdicts((name) => members.get(name));
  }
}
