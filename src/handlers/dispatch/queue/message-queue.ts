import type { Handler, MessageDelivery } from "../delivery.js";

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
  #payloadBytes = 0;

  list(): readonly MessageDelivery[] {
    return [...this.messages.values()].flatMap(({ pending }) => pending);
  }

  add(handlers: readonly Handler[], message: Omit<MessageDelivery, "handler">): void {
    if (handlers.length === 0) return;
    const scripts = new Set(handlers.map(({ script }) => script));
    const pending = handlers.map((handler) => ({ ...message, handler }));
    this.messages.set(message.id, { scripts, pending });
    this.#payloadBytes += message.event.payload.length;
  }

  remove(delivery: MessageDelivery): void {
    const message = this.messages.get(delivery.id);
    if (message === undefined) return;
    message.pending = message.pending.filter((it) => it !== delivery);
    if (message.pending.length > 0) return;
    this.messages.delete(delivery.id);
    this.#payloadBytes -= delivery.event.payload.length;
  }

  /** Returns the deliveries of the oldest message that is only waiting, if a limit is exceeded. */
  listExcess(): readonly MessageDelivery[] {
    const isFull = this.messages.size > limits.messages || this.#payloadBytes > limits.payloadBytes;
    for (const { pending } of isFull ? this.messages.values() : [])
      if (!pending.some(({ isRunning }) => isRunning)) return pending;
    return [];
  }
}
