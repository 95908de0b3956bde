import { type Address, formatAddress, isSameAddress } from "../base/cluster/address.ts";
import type { Bytes, Instant } from "../base/units.ts";
import { openPacket } from "../wire/envelope.ts";
import { decodePacket } from "../wire/packet.ts";
import type { PacketMessage, StreamMessage } from "../wire/swim-messages.ts";
import { handleAlive } from "./alive.ts";
import { recordDecodeError } from "./base-context.ts";
import type { SwimContext } from "./context.ts";
import { classifyPacket, type ReceivedPacketKind, recordTraffic } from "./counters.ts";
import { IsolationRecovery } from "./extensions/isolation-recovery.ts";
import { isPeerMessage, isPingFor } from "./extensions/peer-contact.ts";
import { PingHandler } from "./ping-handler.ts";
import type { Prober } from "./prober.ts";
import { handlePushPull } from "./push-pull.ts";
import { handleDeadMessage, handlePeerContact, handleSuspectMessage } from "./suspect-dead.ts";
import type { StreamListener, StreamReplyCallback } from "./transport/stream-manager.ts";

/** Passes each incoming message to the component that handles it, and records contact with peers. */
export class MessageDispatcher implements StreamListener {
  readonly #ctx: SwimContext;
  readonly #prober: Prober;
  readonly #pingHandler: PingHandler;
  readonly #recovery: IsolationRecovery;

  constructor(ctx: SwimContext, prober: Prober) {
    this.#ctx = ctx;
    this.#prober = prober;
    this.#pingHandler = new PingHandler(ctx);
    this.#recovery = new IsolationRecovery(ctx);
  }

  /** Handles a UDP datagram. `datagram` is not retained after the call. */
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
      if (first !== undefined) kind = classifyPacket(first);
      for (const error of packet.errors) recordDecodeError(this.#ctx, now, from, error);
      this.#handlePacket(now, from, packet.messages);
    } catch (error) {
      recordDecodeError(this.#ctx, now, from, error);
    } finally {
      recordTraffic(counters.traffic.received[kind], datagram.length);
    }
  }

  handleDecoded(now: Instant, from: Address, message: StreamMessage): void {
    if (isPeerMessage(this.#ctx, message)) this.#handleContact(now, from);
  }

  handleRequest(
    now: Instant,
    from: Address,
    message: StreamMessage,
    reply: StreamReplyCallback,
  ): void {
    const { delegate, host } = this.#ctx;
    switch (message.kind) {
      case "push-pull":
        handlePushPull(this.#ctx, now, from, message, reply);
        return;
      case "ping":
        this.#pingHandler.handleTcpPing(now, message, from, reply);
        return;
      case "user":
        if (message.payload.length > 0) delegate.handleUserMessage(now, message.payload);
        return;
      case "ack":
      case "error":
        host.log.debug(
          { from: formatAddress(from), kind: message.kind },
          "ignoring stream message that is not a request",
        );
        return;
    }
  }

  #handlePacket(now: Instant, from: Address, messages: readonly PacketMessage[]): void {
    const [first] = messages;
    if (first === undefined) return;
    if (this.#mayBeFromOtherCluster(first)) {
      // An alive message among the piggybacked broadcasts would merge the two clusters.
      this.#handlePacketMessage(now, from, first);
      return;
    }
    if (messages.some((message) => isPeerMessage(this.#ctx, message)))
      this.#handleContact(now, from);
    this.#prober.recordPacketSource(from);
    if (first.kind === "ack" && messages.length > 1)
      this.#ctx.acks.handlePiggyback(first.seq, messages);
    for (const message of messages)
      if (message.kind !== "user") this.#handlePacketMessage(now, from, message);
    const userMessages = messages.filter((message) => message.kind === "user");
    for (const message of this.#ctx.delegate.sortUserMessages?.(userMessages) ?? userMessages)
      this.#handlePacketMessage(now, from, message);
  }

  #mayBeFromOtherCluster(first: PacketMessage): boolean {
    // A ping for another name is meant for the previous owner of our address.
    if (first.kind === "ping") return !isPingFor(this.#ctx.local.name, first);
    return first.kind === "ack" && this.#ctx.acks.ignoresPiggyback(first.seq);
  }

  #handlePacketMessage(now: Instant, from: Address, message: PacketMessage): void {
    const ctx = this.#ctx;
    try {
      switch (message.kind) {
        case "ping":
          this.#pingHandler.handleUdpPing(now, message, from);
          return;
        case "indirect-ping":
          this.#pingHandler.handleIndirectPing(now, message, from);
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
          handleSuspectMessage(ctx, now, message);
          return;
        case "dead":
          handleDeadMessage(ctx, now, message);
          return;
        case "user":
          if (message.payload.length > 0 && ctx.delegate.handleUserMessage(now, message.payload)) {
            this.#handleContact(now, from);
          }
      }
    } catch (error) {
      // An invalid message must not affect the rest of the packet, even if it is the delegate that
      // rejects it.
      recordDecodeError(ctx, now, from, error);
    }
  }

  /**
   * Records contact with a peer. The recovery and the prober run first, because they need the time
   * of the previous contact, which `handlePeerContact` overwrites.
   */
  #handleContact(now: Instant, from: Address): void {
    // The node sends the responses to its own queries to its own address.
    if (isSameAddress(from, this.#ctx.local.address)) return;
    this.#recovery.handleContact(now);
    this.#prober.handleContact(now);
    handlePeerContact(this.#ctx, now);
  }
}
