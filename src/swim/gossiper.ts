import { TokenBucket } from "../base/time/token-bucket.ts";
import type { Instant } from "../base/units.ts";
import type { SwimContext } from "./context.ts";
import { isDeadOrLeft, type ReadonlyMemberRecord } from "./members/member.ts";
import { createDeadMessage } from "./suspect-dead.ts";
import { getPacketBudgetBytes } from "./transport/packet-budget.ts";

/** The members that one gossip tick sends packets to. */
interface GossipTargets {
  /** The active members that are sent the queued broadcasts. */
  readonly targets: readonly ReadonlyMemberRecord[];
  /** A randomly selected member that died within the last `gossipToTheDeadTime`. */
  readonly dead: ReadonlyMemberRecord | undefined;
}

/**
 * Maximum factor by which the fanout grows when the backlog of user broadcasts exceeds what one
 * tick can send. memberlist's fanout is fixed, so above a few hundred events per second its
 * messages are queued until they are too old to be accepted.
 */
const maxFanoutMult = 4;

/**
 * Capacity of the token bucket that limits eager gossip, as a multiple of the packets sent in one
 * gossip tick.
 */
const burstTicks = 3;

/**
 * Number of gossip ticks after which target selection repeats. The first tick includes the nearest
 * ring neighbours, the second the next nearest, and the third only random members.
 */
const ticksPerCycle = 3;

/**
 * Disseminates broadcasts to a few members per tick (SWIM section 4.1): the {@link RingNeighbours}
 * first, then random members. Ticks run at a fixed interval with a random initial offset, so that
 * nodes that start together are not synchronized. They are suspended while the queues are empty.
 *
 * This class also implements eager gossip, an extension of SWIM.
 *
 * Problem. memberlist holds a new broadcast until the next tick. That delay is paid on every hop
 * and dominates convergence time.
 *
 * Mechanism. We send the first transmissions as soon as the current input has been handled. The
 * retransmit limit is unchanged, except at the origin (see `countEagerTransmits`), and a token
 * bucket keeps the packet rate within what the ticks alone could send. Under load, broadcasts wait
 * for the tick and are batched. Queries and user events do not wait behind a backlog of membership
 * updates either (see `PacketSender.gossip`).
 *
 * How it can go wrong. Eager packets batch fewer broadcasts, and a forwarded broadcast uses up its
 * transmissions sooner, so a short burst of packet loss affects more of them. During such a
 * backlog, a node that has events to send can double its packet rate.
 *
 * `GossipExtensions.eagerGossip` disables the extension.
 */
export class Gossiper {
  readonly #ctx: SwimContext;
  /** Time of the next tick or, while idle, of the first skipped tick. Undefined before `start`. */
  #nextTickAt: Instant | undefined;
  #idle = true;
  readonly #tokens: TokenBucket;
  /** Position of the next tick within the cycle of {@link ticksPerCycle}. */
  #cycleIndex = 0;
  /** Whether an eager send is scheduled for after the current input. */
  #eagerScheduled = false;
  /**
   * Time of the last tick, or of startup. It is in the past, so a timer set for it fires
   * immediately.
   */
  #lastTickAt: Instant = 0;

  constructor(ctx: SwimContext) {
    this.#ctx = ctx;
    const { gossipInterval, gossipNodes } = ctx.config.timing;
    this.#tokens = new TokenBucket(gossipNodes, gossipInterval, burstTicks * gossipNodes);
    ctx.queue.onAdd = () => this.wake();
  }

  start(now: Instant): void {
    const { config, host } = this.#ctx;
    this.#lastTickAt = now;
    this.#nextTickAt = now + host.random.next() * config.timing.gossipInterval;
    if (this.#hasBroadcasts()) this.wake();
  }

  /** Called when a new broadcast has been queued. */
  wake(): void {
    const { config, host, gossipExtensions } = this.#ctx;
    const due = this.#nextTickAt;
    if (due === undefined) return;
    if (gossipExtensions.eagerGossip && !this.#eagerScheduled) {
      this.#eagerScheduled = true;
      host.sendTimers.at(this.#lastTickAt, (now) => this.#gossipEagerly(now));
    }
    if (!this.#idle) return;
    this.#idle = false;
    // `due` may be in the past. The timer then supplies the current time, from which we compute the
    // next tick.
    host.sendTimers.at(due, (now) => {
      const { gossipInterval } = config.timing;
      const next = due + Math.ceil((now - due) / gossipInterval) * gossipInterval;
      if (next <= now) this.#onTick(next, now);
      else host.sendTimers.at(next, (time) => this.#onTick(next, time));
    });
  }

  #gossipEagerly(now: Instant): void {
    this.#eagerScheduled = false;
    if (!this.#hasBroadcasts()) return;
    const { targets } = this.#selectTargets(now, 0, this.#ctx.config.timing.gossipNodes);
    if (targets.length === 0 || !this.#tokens.tryConsume(now, targets.length)) return;
    this.#cycleIndex = 1;
    for (const target of targets) if (!this.#ctx.sender.gossip(target)) return;
  }

  /** Runs one gossip tick. Ticks that were missed because the driver ran late are skipped. */
  #onTick(due: Instant, now: Instant): void {
    const { gossipInterval } = this.#ctx.config.timing;
    const next = due + gossipInterval * (Math.floor((now - due) / gossipInterval) + 1);
    this.#nextTickAt = next;
    this.#gossip(now);
    if (this.#hasBroadcasts())
      this.#ctx.host.sendTimers.at(next, (time) => this.#onTick(next, time));
    else this.#idle = true;
  }

  #hasBroadcasts(): boolean {
    const { delegate, queue } = this.#ctx;
    return queue.length > 0 || delegate.broadcasts.hasPending;
  }

  #gossip(now: Instant): void {
    this.#lastTickAt = now;
    const { config, delegate, sender } = this.#ctx;
    if (!this.#hasBroadcasts()) return;
    const { gossipNodes } = config.timing;
    const backlogPackets = Math.ceil(
      delegate.broadcasts.pendingBytes / getPacketBudgetBytes(config),
    );
    const packets = Math.max(gossipNodes, Math.min(backlogPackets, maxFanoutMult * gossipNodes));
    const { dead, targets } = this.#selectTargets(now, this.#cycleIndex, packets);
    this.#cycleIndex = (this.#cycleIndex + 1) % ticksPerCycle;
    this.#tokens.consume(now, targets.length);
    if (dead !== undefined) this.#notifyDead(dead, targets.length === 0);
    for (const target of targets) if (!sender.gossip(target)) return;
  }

  /**
   * Sends a dead member only what it needs in order to refute. memberlist sends it any broadcast,
   * which merges two clusters if a node of another cluster has taken over the address.
   */
  #notifyDead(member: ReadonlyMemberRecord, isOnlyTarget: boolean): void {
    const { config, queue, sender } = this.#ctx;
    sender.sendToEach([member], createDeadMessage(this.#ctx, member));
    // Count the tick as a transmission. Otherwise a node without peers would keep its verdicts
    // queued and spread them when it reconnects, long after they became stale.
    if (isOnlyTarget) queue.take(0, getPacketBudgetBytes(config));
  }

  #selectTargets(now: Instant, cycleIndex: number, count: number): GossipTargets {
    const { config, isolation, local, members, neighbours, gossipExtensions } = this.#ctx;
    const useNeighbours = gossipExtensions.neighbours && cycleIndex < ticksPerCycle - 1;
    const neighbourTargets = useNeighbours ? neighbours.at(cycleIndex).slice(0, count) : [];
    let dead: ReadonlyMemberRecord | undefined;
    const randomTargets = members.sample(count - neighbourTargets.length, (member) => {
      if (member === local || neighbourTargets.includes(member)) return false;
      if (!isDeadOrLeft(member)) return true;
      const diedRecently =
        member.state === "dead" && now - member.changedAt <= config.timing.gossipToTheDeadTime;
      if (diedRecently && !isolation.isPrivate(member)) dead ??= member;
      return false;
    });
    return { targets: [...neighbourTargets, ...randomTargets], dead };
  }
}
