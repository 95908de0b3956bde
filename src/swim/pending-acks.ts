import type { Address } from "../base/cluster/address.ts";
import type { Bytes, Instant } from "../base/units.ts";
import type { PacketMessage } from "../wire/swim-messages.ts";
import { classifyPacket } from "./counters.ts";

/** Callbacks for the response to a ping. */
export interface AckHandler {
  /** Called for the first ack. `from` is the target itself, or the relay that forwarded the ack. */
  handleAck(now: Instant, payload: Bytes | undefined, from: Address): void;
  /** Called when a relay could not reach the target either. The handler stays registered. */
  handleNack?(now: Instant): void;
  /** Called before `handleAck` with the broadcasts that are piggybacked on the ack, if any. */
  handlePiggyback?(broadcasts: readonly PacketMessage[]): void;
  /** Whether those broadcasts are dropped, because the sender may not be in our cluster. */
  readonly ignoresPiggyback?: true;
}

/** Number of recently used sequence numbers for which a late ack is still recognised. */
const recentSeqCount = 65_536;

/** Ack handlers for the pings in flight, keyed by sequence number. */
export class PendingAcks {
  /**
   * The handlers of the current probe, relayed pings, name probes and return path probes, all of which
   * are bounded in number. The caller that registers a handler must unregister it.
   */
  readonly #handlers = new Map<number, AckHandler>();
  #lastSeq = 0;
  /** Number of sequence numbers that {@link isRecent} accepts, at most {@link recentSeqCount}. */
  #recentCount = 0;

  get size(): number {
    return this.#handlers.size;
  }

  /**
   * Registers a handler and returns the sequence number to ping with. Sequence numbers start at 1
   * and wrap at 32 bits.
   */
  register(handler: AckHandler): number {
    this.#lastSeq = (this.#lastSeq + 1) >>> 0;
    this.#recentCount = Math.min(this.#recentCount + 1, recentSeqCount);
    this.#handlers.set(this.#lastSeq, handler);
    return this.#lastSeq;
  }

  /** Returns true if a recent ping used `seq`, even if its handler is no longer registered. */
  isRecent(seq: number): boolean {
    return (this.#lastSeq - seq) >>> 0 < this.#recentCount;
  }

  /** Removes the handler for `seq`, so that a later ack is ignored. */
  unregister(seq: number): void {
    this.#handlers.delete(seq);
  }

  /** Dispatches the first ack for `seq`. Duplicate and unexpected acks are ignored. */
  handleAck(now: Instant, seq: number, payload: Bytes | undefined, from: Address): void {
    const handler = this.#handlers.get(seq);
    this.#handlers.delete(seq);
    handler?.handleAck(now, payload, from);
  }

  /** Dispatches the broadcasts of a packet that starts with the ack for `seq`. */
  handlePiggyback(seq: number, packet: readonly PacketMessage[]): void {
    this.#handlers
      .get(seq)
      ?.handlePiggyback?.(packet.filter((message) => classifyPacket(message) === "gossip"));
  }

  ignoresPiggyback(seq: number): boolean {
    return this.#handlers.get(seq)?.ignoresPiggyback === true;
  }

  handleNack(now: Instant, seq: number): void {
    this.#handlers.get(seq)?.handleNack?.(now);
  }
}
