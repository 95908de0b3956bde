import { type Address, formatAddress } from "../base/address.js";
import type { Bytes, Instant, Millis } from "../base/units.js";
import { openPacket } from "../wire/envelope.js";
import { decodePacket } from "../wire/packet.js";
import type { PacketMessage, RemoteState, StreamMessage } from "../wire/swim-messages.js";
import { deadClaim, handleDead, handleSound, handleSuspect } from "./accusations.js";
import { handleAlive } from "./alive-claims.js";
import type { Asking } from "./asking.js";
import { noteFault } from "./base-context.js";
import type { SwimConfig } from "./config.js";
import { createSwimContext, type SwimContext } from "./context.js";
import { add, packetKindOf, type ReceivedPacketKind, type SwimCounters } from "./counters.js";
import { Gossiper } from "./gossiper.js";
import type { Delegate, Host, StreamId } from "./host.js";
import { IsolationRecovery } from "./isolation-recovery.js";
import { type JoinResult, joinAll } from "./join.js";
import type { LocalMember } from "./local-member.js";
import { isGone, type SwimMember } from "./member.js";
import type { Members } from "./members.js";
import { Pings } from "./pings.js";
import { Prober } from "./prober.js";
import { answerExchange, exchange, exchangeWithAnyMember, startExchanges } from "./push-pull.js";
import { Refusals } from "./refusals.js";
import type { SendReply, Streams } from "./streams.js";

/** A member is suspected, and has not refuted it yet. */
export interface OpenSuspicion {
  readonly node: string;
  /** The first one first; at most 16 are remembered. */
  readonly accusers: readonly string[];
  readonly since: Instant;
}

/**
 * Membership and failure detection of one member: SWIM with Lifeguard, as memberlist speaks it.
 *
 * It is fed with packets, streams and, through the host's timers, with time; it emits to the host
 * what it wants done. {@link start} comes first. Nothing that a peer sends makes a call throw.
 */
export class Swim {
  readonly counters: SwimCounters;
  readonly local: SwimMember;
  readonly members: Pick<Members, "all" | "get" | "here" | "known">;
  /** What we claim about ourselves. */
  readonly self: LocalMember;
  readonly asking: Pick<Asking, "ask">;
  /** Hears what becomes of connections; their bytes go to {@link receiveStream}. */
  readonly streams: Pick<Streams, "accept" | "closed" | "stands">;
  readonly #ctx: SwimContext;
  readonly #pings: Pings;
  readonly #gossiper: Gossiper;
  readonly #refusals: Refusals;
  readonly #prober: Prober;
  readonly #recovery: IsolationRecovery;

  constructor(config: SwimConfig, host: Host, delegate: Delegate) {
    const ctx = createSwimContext(config, host, delegate, (now) =>
      exchangeWithAnyMember(this.#ctx, now),
    );
    this.counters = ctx.counters;
    this.local = ctx.local;
    this.members = ctx.members;
    this.self = ctx.self;
    this.asking = ctx.asking;
    this.streams = ctx.streams;
    this.#ctx = ctx;
    this.#pings = new Pings(ctx);
    this.#gossiper = new Gossiper(ctx);
    this.#refusals = new Refusals(ctx);
    this.#prober = new Prober(ctx, this.#refusals);
    this.#recovery = new IsolationRecovery(ctx);
  }

  /** How badly we do ourselves: 0 is healthy. */
  get health(): number {
    return this.#ctx.awareness.score;
  }

  /** Claims that wait to be gossiped. */
  get queuedClaims(): number {
    return this.#ctx.queue.length;
  }

  /** What is under way at this moment. */
  holdings() {
    return {
      pendingAcks: this.#ctx.acks.size,
      openStreams: this.#ctx.streams.size,
      questions: this.#ctx.asking.size,
      inquiries: this.#ctx.inquiries.size,
    };
  }

  /** How many members are in each state. */
  instances(): Readonly<Record<RemoteState, number>> {
    const counts = { alive: 0, suspect: 0, dead: 0, left: 0 };
    for (const { state } of this.members.all()) counts[state] += 1;
    return counts;
  }

  /**
   * True while a member suspects `name` and that is not refuted. Suspicions that are our own silence
   * ({@link Isolation}) say nothing of others.
   */
  suspects(name: string): boolean {
    const suspicion = this.#ctx.members.get(name)?.suspicion;
    return suspicion !== undefined && !suspicion.unheard;
  }

  /** The members of which {@link suspects} is true, in no particular order; to be read before the next input. */
  *suspicions(): Iterable<OpenSuspicion> {
    const { members } = this.#ctx;
    for (const { changedAt: since, name: node, suspicion } of members.all()) {
      if (suspicion === undefined || suspicion.unheard) continue;
      yield { node, accusers: [...suspicion.accusers], since };
    }
  }

  /**
   * True if there should be others and we hear none of them, for three probe intervals: our own probes
   * alone would have brought an answer from any that is there.
   */
  isIsolated(now: Instant): boolean {
    const { config, isolation, members } = this.#ctx;
    return members.known > 1 && isolation.silentSince(now - 3 * config.timing.probeInterval);
  }

  start(now: Instant): void {
    const ctx = this.#ctx;
    this.self.introduce(now, ctx.delegate.meta());
    this.#prober.start(now);
    this.#gossiper.start(now);
    startExchanges(ctx, now);
  }

  /** The layer above has something to gossip ({@link Delegate.broadcasts}). */
  noteBroadcast(): void {
    this.#gossiper.wake();
  }

  /** `datagram` is only read during the call. */
  receivePacket(now: Instant, from: Address, datagram: Bytes): void {
    if (datagram.length === 0) return;
    const { config, counters, meter } = this.#ctx;
    counters.packetsReceived += 1;
    counters.packetBytesReceived += datagram.length;
    meter.count("memberlist.udp.received", datagram.length);
    let kind: ReceivedPacketKind = "unreadable";
    try {
      const packet = decodePacket(openPacket(datagram, config));
      const [first] = packet.messages;
      if (first !== undefined) kind = packetKindOf(first);
      this.#handleContact(now);
      this.#prober.noteSound(from);
      for (const fault of packet.faults) noteFault(this.#ctx, from, fault);
      for (const message of packet.messages) this.#handle(now, from, message);
    } catch (thrown) {
      noteFault(this.#ctx, from, thrown);
    } finally {
      add(counters.traffic.received[kind], datagram.length);
    }
  }

  /** `chunk` is ours from now on. */
  receiveStream(now: Instant, stream: StreamId, chunk: Bytes): void {
    this.#handleContact(now);
    this.#ctx.streams.receive(now, stream, chunk, (...request) => this.#serve(now, ...request));
  }

  /** Becomes one group with those that `targets` belong to. */
  join(now: Instant, targets: readonly Address[], done: (result: JoinResult) => void): void {
    joinAll(this.#ctx, now, targets, done);
  }

  /**
   * Tells the group that we leave on purpose. `done(true)` once that was sent as often as a broadcast
   * is, at once if we are alone. We still answer pings until the driver stops.
   */
  leave(now: Instant, timeout: Millis, done: (inTime: boolean) => void): void {
    if (this.self.leaving) {
      done(true);
      return;
    }
    this.self.leaving = true;
    const claim = deadClaim(this.#ctx, this.local);
    this.#untilSpread(now, timeout, done, (finished) =>
      handleDead(this.#ctx, now, claim, "told", finished),
    );
  }

  /** Announces {@link Delegate.meta} anew; `done` as with {@link leave}, false at once after it. */
  updateMeta(now: Instant, timeout: Millis, done: (inTime: boolean) => void): void {
    if (this.self.leaving) {
      done(false);
      return;
    }
    const meta = this.#ctx.delegate.meta();
    this.#untilSpread(now, timeout, done, (finished) => this.self.update(now, meta, finished));
  }

  /** Exchanges all with the member at `address`, without becoming one group on purpose. */
  exchange(now: Instant, address: Address): void {
    exchange(this.#ctx, now, address, false, () => {});
  }

  /** Sends one datagram with one message of the layer above; it may get lost. */
  sendUser(to: Address, payload: Bytes): void {
    this.#ctx.sender.sendAlone(to, { kind: "user", payload });
  }

  /** The recovery and the prober need the length of the silence, which `handleSound` resets. */
  #handleContact(now: Instant): void {
    this.#recovery.handleContact(now);
    this.#prober.handleContact(now);
    handleSound(this.#ctx, now);
  }

  #untilSpread(
    now: Instant,
    timeout: Millis,
    done: (inTime: boolean) => void,
    spread: (finished: () => void) => void,
  ): void {
    const { config, host, local } = this.#ctx;
    const deadline = now + timeout;
    let open = true;
    const settle = (inTime: boolean): void => {
      if (!open) return;
      open = false;
      done(inTime);
    };
    const isAlone = (): boolean => this.members.here <= (isGone(local) ? 0 : 1);
    // Those that could hear it may go as well: of two that leave at once neither has another to tell.
    const watch = (then: Instant): void => {
      if (!open) return;
      if (then >= deadline) settle(false);
      else if (isAlone()) settle(true);
      else host.timers.at(Math.min(then + config.timing.gossipInterval, deadline), watch);
    };
    const alone = isAlone();
    spread(() => settle(true));
    if (alone) settle(true);
    else watch(now);
  }

  #handle(now: Instant, from: Address, message: PacketMessage): void {
    const ctx = this.#ctx;
    try {
      switch (message.kind) {
        case "ping":
          this.#pings.answerPacket(now, message, from);
          return;
        case "indirect-ping":
          this.#pings.relay(now, message, from);
          return;
        case "ack":
          ctx.acks.handleAck(now, message.seq, message.payload, from);
          return;
        case "nack":
          ctx.acks.handleNack(now, message.seq);
          return;
        case "alive":
          handleAlive(ctx, now, message);
          return;
        case "suspect":
          handleSuspect(ctx, now, message);
          this.#refusals.handleSuspicion(now, message, from);
          return;
        case "dead":
          handleDead(ctx, now, message);
          return;
        case "user":
          if (message.payload.length > 0) ctx.delegate.handleUserMessage(now, message.payload);
      }
    } catch (thrown) {
      // One bad part does not spoil the others, even if it is the layer above that finds it bad.
      noteFault(ctx, from, thrown);
    }
  }

  #serve(now: Instant, from: Address, message: StreamMessage, reply: SendReply): void {
    const { delegate, host } = this.#ctx;
    switch (message.kind) {
      case "push-pull":
        answerExchange(this.#ctx, now, from, message, reply);
        return;
      case "ping":
        this.#pings.answerStream(now, message, from, reply);
        return;
      case "user":
        if (message.payload.length > 0) delegate.handleUserMessage(now, message.payload);
        return;
      case "ack":
      case "error":
        host.log.debug({ from: formatAddress(from), kind: message.kind }, "not a request");
        return;
    }
  }
}
