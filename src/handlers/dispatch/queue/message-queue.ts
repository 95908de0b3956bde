import { groupBy } from "../../../base/collections.ts";
import type { QueryEvent, UserEvent } from "../../../serf/events.ts";
import type { LamportTime } from "../../../wire/serf-messages.ts";
import { type Arrival, isNonEmpty, MessageDelivery } from "../delivery.ts";
import { type Handler, isOrdered } from "../handler.ts";

/** For each script, and for user events and queries separately. */
const limits = {
  /** It exceeds the combined capacity of Serf's event queues, which is about 3,100. */
  messages: 4_096,
  payloadBytes: 8 * 1024 * 1024,
};

/** A user event or query that not all of its handlers have finished. */
interface QueuedMessage {
  /** The scripts that take it, except for those in the background. */
  readonly scripts: ReadonlySet<string>;
  /** In configuration order. */
  pending: readonly [MessageDelivery, ...MessageDelivery[]];
}

/** The pending user events, or the pending queries, of all handlers in the order of their arrival. */
export class MessageQueue {
  /** By the `eventId` of their deliveries. */
  readonly messages = new Map<number, QueuedMessage>();
  readonly #all = new Set<MessageDelivery>();
  readonly #started = new Set<MessageDelivery>();
  #payloadBytes = 0;
  /** The time of the newest message that an ordered handler, and that any handler, has started. */
  readonly #lastStarted: Record<"ordered" | "any", LamportTime> = { ordered: 0, any: 0 };

  /** Whether a handler has yet to start its first attempt at a message. */
  get hasQueued(): boolean {
    return this.list().some(({ state }) => state === "queued");
  }

  list(): readonly MessageDelivery[] {
    return [...this.#all];
  }

  /** Lists the deliveries whose first attempt has failed. */
  listRetrying(): readonly MessageDelivery[] {
    return [...this.#started].filter(({ isOnFirstAttempt }) => !isOnFirstAttempt);
  }

  /**
   * Lists the times of the messages that are newer than every message that a handler has started.
   * Background handlers run ahead of the others, so they count only for messages that no other awaits.
   */
  listUnstartedLtimes(): readonly LamportTime[] {
    return [...this.messages.values()].flatMap(({ pending }) => {
      const { ltime } = pending[0].event;
      const rivals = pending.some(({ handler }) => isOrdered(handler)) ? "ordered" : "any";
      return ltime > this.#lastStarted[rivals] ? ltime : [];
    });
  }

  recordStart(delivery: MessageDelivery): void {
    this.#started.add(delivery);
    const { ltime } = delivery.event;
    const last = this.#lastStarted;
    last.any = Math.max(last.any, ltime);
    if (isOrdered(delivery.handler)) last.ordered = Math.max(last.ordered, ltime);
  }

  add(handlers: readonly Handler[], event: UserEvent | QueryEvent, arrival: Arrival): void {
    const pending = handlers.map((handler) => new MessageDelivery(handler, event, arrival));
    if (!isNonEmpty(pending)) return;
    const scripts = new Set(handlers.filter(isOrdered).map(({ script }) => script));
    this.messages.set(arrival.eventId, { scripts, pending });
    for (const delivery of pending) this.#all.add(delivery);
    this.#payloadBytes += event.payload.length;
  }

  remove(delivery: MessageDelivery): void {
    const message = this.messages.get(delivery.eventId);
    if (message === undefined) return;
    this.#all.delete(delivery);
    this.#started.delete(delivery);
    const rest = message.pending.filter((other) => other !== delivery);
    if (isNonEmpty(rest)) {
      message.pending = rest;
    } else {
      this.messages.delete(delivery.eventId);
      this.#payloadBytes -= delivery.event.payload.length;
    }
  }

  /** Returns the oldest queued delivery of each script that is over a limit. */
  listExcess(): readonly MessageDelivery[] {
    if (!isOverLimit(this.messages.size, this.#payloadBytes)) return [];
    const byScript = groupBy(this.#all, ({ handler }) => handler.script);
    return [...byScript.values()].flatMap((deliveries) => {
      const bytes = deliveries.reduce((sum, { event }) => sum + event.payload.length, 0);
      if (!isOverLimit(deliveries.length, bytes)) return [];
      return deliveries.find(({ state }) => state === "queued") ?? [];
    });
  }
}

function isOverLimit(messages: number, payloadBytes: number): boolean {
  return messages > limits.messages || payloadBytes > limits.payloadBytes;
}
