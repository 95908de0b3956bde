import { type Address, formatAddress, isSameAddress } from "../../base/cluster/address.ts";
import { type Instant, type Millis, seconds } from "../../base/units.ts";
import type { LocalNameConflict } from "../../swim/host.ts";
import type { PreviousAddress } from "../../swim/local-state-broadcaster.ts";
import { isDeadOrLeft } from "../../swim/members/member.ts";
import type { SerfContext } from "../context.ts";
import {
  type ConflictVote,
  NameConflictResolver,
  queryNameConflict,
} from "../name-conflict-resolver.ts";
import {
  type ConflictingAddress,
  ConflictingAddresses,
  shouldProbeAddress,
} from "./conflicting-addresses.ts";

/** Delay before each successive conflict query, in gossip intervals. */
const pollDelays = [2, 2, 10, 25, 50] as const;

/**
 * How long to collect further responses after the first one with a stale address, in gossip
 * intervals. It is scaled by the logarithm of the cluster size, like other gossip timeouts.
 */
const staleResponseIntervals = 3;

/** Minimum time between two attempts to reclaim the name from the same address. */
const attemptCooldown: Millis = seconds(5);

/**
 * Maximum number of stale addresses to probe before announcing that the local node has left them.
 */
const maxProbedAddresses = 3;

/**
 * Maximum number of members with a stale address for us to run a push/pull with, if direct messages
 * did not correct their records.
 */
const maxPushPulls = 3;

/** Number of gossip intervals after which our alive message is no longer being retransmitted. */
const retransmitIntervals = 4;

/** Number of gossip intervals to allow for the leave message, which is sent twice, to arrive. */
const deliveryIntervals = 2;

/** Maximum time for which Serf's agent coalesces member events. */
const serfCoalescePeriod: Millis = seconds(3);

/** The state of one attempt to reclaim the name. */
interface ReclaimAttempt {
  readonly conflict: ConflictingAddress;
  polls: number;
}

/** A member that has the local name on record at a stale `address`. */
interface StalePeer {
  readonly from: string;
  readonly address: Address;
}

/**
 * Reclaims the local name after the node restarts at a different address. This is an extension of
 * Serf.
 *
 * Problem. memberlist accepts a new address only for a node that has left, so Serf agents reserve
 * the name for as long as they remember the failed node, 48 s or more.
 *
 * Mechanism. The push/pull of the join reveals the old address, which we probe by name. If it
 * responds, two nodes share the name and {@link NameConflictResolver} takes over. Otherwise we send
 * an alive message with a higher incarnation directly to all members. gossipd members verify the
 * old address themselves and accept it. We find the remaining members with Serf's conflict query,
 * which returns each member's address for us. Any that report a stale address are told that we left
 * it, and shortly afterwards that we are alive at the new one. Their handlers see a leave followed
 * by a join.
 *
 * How it can go wrong. A live node with the same name that is unreachable during the probes loses
 * its name. If members still report the old address after the last query, we log a warning and end
 * the attempt.
 *
 * The extension is always enabled.
 */
export class NameReclaimer {
  readonly #ctx: SerfContext;
  readonly #conflicts = new ConflictingAddresses();
  readonly #resolver: NameConflictResolver;
  #attempt: ReclaimAttempt | undefined;
  /**
   * Time at which we last sent, or will next send, our alive message directly to members that have
   * us marked as left.
   */
  #announcedAt: Instant = Number.NEGATIVE_INFINITY;
  /**
   * Time of our last alive broadcast. Other members keep retransmitting it for about
   * `retransmitIntervals` gossip intervals.
   */
  #aliveSentAt: Instant = Number.NEGATIVE_INFINITY;
  /** The incarnation with which we last announced a leave from an old address (see `#release`). */
  #releasedIncarnation: number | undefined;

  constructor(ctx: SerfContext) {
    this.#ctx = ctx;
    this.#resolver = new NameConflictResolver(ctx);
  }

  /** Called when a peer has the local name on record at another address. */
  handleConflict(now: Instant, conflict: LocalNameConflict): void {
    const { isActive, swim, timers } = this.#ctx;
    if (!isActive()) return;
    // A member that has us marked as left accepts any address, so an alive message is enough. Do
    // not send one during `#release`, which marks us as left deliberately.
    if (conflict.state === "left") {
      if (now >= swim.self.hiddenUntil) this.#scheduleAnnounce(now);
      return;
    }
    const { firstPeerSeenAt } = this.#ctx.memberEvents;
    const entry = this.#conflicts.record(now, conflict, this.#releasedIncarnation, firstPeerSeenAt);
    if (this.#attempt !== undefined || this.#resolver.isResolving) return;
    if (!shouldProbeAddress(now, entry, swim.local.incarnation)) return;
    const attempt = { conflict: entry, polls: 0 };
    this.#attempt = attempt;
    // Defer until the other members in the same push/pull have been merged.
    timers.at(now, (time) => this.#probeOldAddress(time, attempt));
  }

  /**
   * Announces the local node at most once per gossip interval. One push/pull can trigger this many
   * times, and each announcement sends a packet to every member.
   */
  #scheduleAnnounce(now: Instant): void {
    const { gossipIntervals, swim, timers } = this.#ctx;
    if (now < this.#announcedAt) return;
    const sendAt = Math.max(now, this.#announcedAt + gossipIntervals(1));
    this.#announcedAt = sendAt;
    timers.at(sendAt, () => swim.self.announce());
  }

  /**
   * Probes the old address. We announce first, so that gossipd members start their own verification
   * as early as possible.
   */
  #probeOldAddress(now: Instant, attempt: ReclaimAttempt): void {
    const { log, gossipIntervals, swim, timers } = this.#ctx;
    const { address, source } = attempt.conflict.latest;
    log.info(
      {},
      `This node's name is registered at ${formatAddress(address)}; probing that address`,
    );
    if (source !== "gossip") {
      swim.self.announce();
      timers.at(now + gossipIntervals(0.5), () => swim.self.announce());
    }
    swim.nameProbe.probe(now, swim.local.name, address, (time, responded) => {
      if (responded) this.#resolveConflict(time, attempt.conflict);
      else this.#reclaim(time, attempt);
    });
  }

  /** Starts a vote, because both addresses respond to the name. */
  #resolveConflict(now: Instant, conflict: ConflictingAddress): void {
    this.#attempt = undefined;
    this.#resolver.resolve(now, conflict, (time) => {
      if (this.#attempt !== undefined) return;
      this.#attempt = { conflict, polls: 0 };
      this.#reclaim(time, this.#attempt);
    });
  }

  #reclaim(now: Instant, attempt: ReclaimAttempt): void {
    const { log, isActive, swim } = this.#ctx;
    if (!isActive()) return;
    const { conflict } = attempt;
    conflict.unresponsiveAt = now;
    swim.self.reassert(this.#conflicts.maxIncarnation);
    swim.self.announce();
    this.#aliveSentAt = now;
    const { incarnation } = swim.local;
    log.info(
      { incarnation },
      `No response from previous address ${formatAddress(conflict.latest.address)}; reclaiming this node's name`,
    );
    this.#schedulePoll(now, attempt);
  }

  #schedulePoll(now: Instant, attempt: ReclaimAttempt): void {
    const { log, gossipIntervals, isActive, timers } = this.#ctx;
    const wait = pollDelays[attempt.polls];
    if (wait === undefined) {
      log.warn(
        {},
        "some members still list this node at its previous address or are not responding",
      );
      this.#finishAttempt(now, attempt);
      return;
    }
    attempt.polls += 1;
    timers.at(now + gossipIntervals(wait), (time) => {
      if (isActive()) this.#poll(time, attempt);
      else this.#finishAttempt(time, attempt);
    });
  }

  #poll(now: Instant, attempt: ReclaimAttempt): void {
    const { gossipIntervals, swim, timers } = this.#ctx;
    let hasStaleVote = false;
    queryNameConflict(
      this.#ctx,
      now,
      (time, votes) => this.#handleVotes(time, attempt, votes),
      (time, vote, running, count) => {
        if (count >= swim.members.activeCount - 1) running.end(time);
        if (hasStaleVote || vote.address === undefined) return;
        if (isSameAddress(vote.address, swim.local.address)) return;
        hasStaleVote = true;
        const wait = staleResponseIntervals * Math.ceil(Math.log10(swim.members.activeCount + 1));
        timers.at(time + gossipIntervals(wait), (firedAt) => running.end(firedAt));
      },
    );
  }

  #handleVotes(now: Instant, attempt: ReclaimAttempt, votes: readonly ConflictVote[]): void {
    const { log, swim } = this.#ctx;
    const stalePeers = votes.flatMap(({ address, from }) =>
      address === undefined || isSameAddress(address, swim.local.address)
        ? []
        : [{ from, address }],
    );
    const unaware = votes.filter(({ address }) => address === undefined);
    swim.self.announceTo(unaware.map(({ from }) => from));
    const [first] = stalePeers;
    if (first !== undefined) {
      // Members whose response was lost probably have the same stale address.
      const responders = new Set(votes.map(({ from }) => from));
      const likelyStale = [...swim.members.all()]
        .filter(
          (member) =>
            member !== swim.local && !isDeadOrLeft(member) && !responders.has(member.name),
        )
        .map(({ name }) => ({ from: name, address: first.address }));
      this.#probeStaleAddresses(now, attempt, [...stalePeers, ...likelyStale]);
    } else if (unaware.length > 0 || votes.length < swim.members.activeCount - 1) {
      this.#schedulePoll(now, attempt);
    } else {
      log.info({ members: votes.length }, "all members now list this node at its current address");
      this.#finishAttempt(now, attempt);
    }
  }

  /**
   * Probes the stale addresses before announcing a leave from them. They may differ from the
   * address probed earlier, or a node may have started responding there since.
   */
  #probeStaleAddresses(
    now: Instant,
    attempt: ReclaimAttempt,
    stalePeers: readonly StalePeer[],
  ): void {
    const { config, swim } = this.#ctx;
    const addresses = new Map(stalePeers.map(({ address }) => [formatAddress(address), address]));
    const probed = [...addresses.values()].slice(0, maxProbedAddresses);
    if (attempt.polls > 1) {
      // A push/pull reveals the exact record that the member has for us.
      const names = stalePeers.slice(0, maxPushPulls).map(({ from }) => from);
      for (const { address } of swim.self.findPeers(names)) swim.pushPull(now, address);
    }
    let remaining = probed.length;
    let settled = false;
    for (const address of probed) {
      const onResult = (time: Instant, responded: boolean): void => {
        remaining -= 1;
        if (settled) return;
        if (responded) {
          settled = true;
          this.#resolveConflict(time, this.#getOrAddConflict(time, address, attempt));
        } else if (remaining === 0) this.#release(time, attempt, stalePeers);
      };
      // The leave would evict a live node, so it gets as much time as the failure detector allows.
      swim.nameProbe.probe(now, swim.local.name, address, onResult, config.timing.probeInterval);
    }
  }

  #getOrAddConflict(
    now: Instant,
    address: Address,
    { conflict }: ReclaimAttempt,
  ): ConflictingAddress {
    const { firstPeerSeenAt } = this.#ctx.memberEvents;
    return (
      this.#conflicts.get(address) ??
      this.#conflicts.record(
        now,
        { ...conflict.latest, address },
        conflict.latest.incarnation,
        firstPeerSeenAt,
      )
    );
  }

  /**
   * Moves the local name to its new address on Serf agents. memberlist lets only a node that has
   * left change its address, so we send a leave for the old address and then an alive message for
   * the new one.
   *
   * The two are separated by Serf's full coalescing period. Serf emits only the last event in a
   * window and suppresses it if it has the same kind as the previous one, so its handlers would
   * otherwise see nothing and keep the old address. We cannot rely on the shorter quiescent period,
   * because the agent gossips to our old address until then and we cannot tell whether it is idle.
   */
  #release(now: Instant, attempt: ReclaimAttempt, stalePeers: readonly StalePeer[]): void {
    const { log, gossipIntervals, isActive, swim, timers } = this.#ctx;
    const { local, self } = swim;
    const { maxIncarnation } = this.#conflicts;
    if (!isActive()) {
      this.#finishAttempt(now, attempt);
      return;
    }
    const toPreviousAddress = (address: Address): PreviousAddress => {
      const { meta, versions } = (this.#conflicts.get(address) ?? attempt.conflict).latest;
      return { address, meta, versions };
    };
    const previousByPeer = new Map(
      stalePeers.map((peer) => [peer.from, toPreviousAddress(peer.address)]),
    );
    if (local.incarnation < maxIncarnation + 2) self.reassert(maxIncarnation);
    // Wait until our last alive message has stopped circulating, or it could arrive right after the
    // leave.
    const releaseAt = Math.max(now, this.#aliveSentAt + gossipIntervals(retransmitIntervals));
    const aliveAt = releaseAt + gossipIntervals(deliveryIntervals) + serfCoalescePeriod;
    // Omit the local node from push/pulls until then, so that no peer learns that we are alive
    // between the leave and the alive message.
    self.hiddenUntil = aliveAt;
    const release = (): void => {
      for (const [name, previous] of previousByPeer) self.releaseAddress(name, previous);
    };
    timers.at(releaseAt, (time) => {
      log.info(
        { members: previousByPeer.size },
        "sending a leave message to members that still list this node's previous address",
      );
      this.#releasedIncarnation = local.incarnation - 1;
      release();
      // Send it twice in case one packet is lost. The duplicate is harmless.
      timers.at(time + gossipIntervals(1), release);
    });
    timers.at(aliveAt, (time) => {
      self.reassert(local.incarnation - 1);
      self.announceTo(previousByPeer.keys());
      this.#aliveSentAt = time;
      timers.at(time + gossipIntervals(1), () => self.announceTo(previousByPeer.keys()));
      this.#schedulePoll(time, attempt);
    });
  }

  #finishAttempt(now: Instant, attempt: ReclaimAttempt): void {
    attempt.conflict.cooldownUntil = now + attemptCooldown;
    if (this.#attempt === attempt) this.#attempt = undefined;
  }
}
