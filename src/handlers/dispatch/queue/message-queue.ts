import { groupBy } from "../../../base/collections.js";
import type { Handler, MessageDelivery } from "../delivery.js";

/** For each script, and for user events and queries separately. */
const limits = {
  /** It exceeds the combined capacity of Serf's event queues, which is about 3,100. */
  messages: 4_096,
  payloadBytes: 8 * 1024 * 1024,
};

/** A user event or query that not all of its handlers have finished. */
interface QueuedMessage {
  /** The scripts that take it. */
  readonly scripts: ReadonlySet<string>;
  /** In configuration order. */
  pending: readonly MessageDelivery[];
}

/** The pending user events, or the pending queries, of all handlers in the order of their arrival. */
export class MessageQueue {
  /** By the ID of their deliveries. */
  readonly messages = new Map<number, QueuedMessage>();
  readonly #all = new Set<MessageDelivery>();
  #payloadBytes = 0;

  list(): readonly MessageDelivery[] {
    return [...this.#all];
  }

  add(handlers: readonly Handler[], message: Omit<MessageDelivery, "handler">): void {
    if (handlers.length === 0) return;
    const scripts = new Set(handlers.map(({ script }) => script));
    const pending = handlers.map((handler) => ({ ...message, handler }));
    this.messages.set(message.id, { scripts, pending });
    for (const delivery of pending) this.#all.add(delivery);
    this.#payloadBytes += message.event.payload.length;
  }

  remove(delivery: MessageDelivery): void {
    const message = this.messages.get(delivery.id);
    if (message === undefined || !this.#all.delete(delivery)) return;
    message.pending = message.pending.filter((it) => it !== delivery);
    if (message.pending.length > 0) return;
    this.messages.delete(delivery.id);
    this.#payloadBytes -= delivery.event.payload.length;
  }

  /** Returns the oldest untried delivery of each script that is over a limit. */
  listExcess(): readonly MessageDelivery[] {
    if (!isOverLimit(this.messages.size, this.#payloadBytes)) return [];
    return [...groupBy(this.#all, ({ handler }) => handler.script).values()].flatMap((own) => {
      const bytes = own.reduce((sum, { event }) => sum + event.payload.length, 0);
      const oldest = own.find(({ attempts, isRunning }) => attempts === 0 && !isRunning);
      return (isOverLimit(own.length, bytes) && oldest) || [];
    });
  }
}

function isOverLimit(messages: number, payloadBytes: number): boolean {
  return messages > limits.messages || payloadBytes > limits.payloadBytes;
}
