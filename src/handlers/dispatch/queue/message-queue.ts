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

/**
 * One handler's deliveries of the messages that have the same takers. These pass through the handlers
 * in the same way, so the scheduler needs to examine only the first queued delivery.
 */
interface Lane {
  /** The handlers at the time of arrival. A reload can pass the deliveries on to their successors. */
  readonly takers: readonly Handler[];
  readonly handler: Handler;
  /** Oldest first. A lane without deliveries is removed. */
  readonly deliveries: MessageDelivery[];
  payloadBytes: number;
}

/** The pending user events, or the pending queries, of all handlers in the order of their arrival. */
export class MessageQueue {
  /** By the `eventId` of their deliveries. */
  readonly messages = new Map<number, QueuedMessage>();
  readonly #all = new Map<MessageDelivery, Lane>();
  readonly #lanes = new Set<Lane>();
  readonly #started = new Set<MessageDelivery>();
  #payloadBytes = 0;
  /** The time of the newest message that an ordered handler, and that any handler, has started. */
  readonly #lastStarted: Record<"ordered" | "any", LamportTime> = { ordered: 0, any: 0 };

  /** Whether a handler has yet to start its first attempt at a message. */
  get hasQueued(): boolean {
    return this.#all.keys().some(isQueued);
  }

  list(): readonly MessageDelivery[] {
    return [...this.#all.keys()];
  }

  /**
   * Lists the messages at the front of each lane, up to its first queued delivery, oldest first. Only
   * these can start or hold up another. The messages up to `afterEventId` are disregarded.
   */
  listFront(afterEventId = 0): QueuedMessage[] {
    const eventIds = new Set<number>();
    for (const { deliveries } of this.#lanes) {
      for (const delivery of deliveries) {
        if (delivery.eventId <= afterEventId) continue;
        eventIds.add(delivery.eventId);
        if (isQueued(delivery)) break;
      }
    }
    return [...eventIds].sort((a, b) => a - b).flatMap((id) => this.messages.get(id) ?? []);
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
    for (const delivery of pending) {
      const lane = this.#findOrAddLane(handlers, delivery.handler);
      lane.deliveries.push(delivery);
      lane.payloadBytes += event.payload.length;
      this.#all.set(delivery, lane);
    }
    this.#payloadBytes += event.payload.length;
  }

  remove(delivery: MessageDelivery): void {
    const message = this.messages.get(delivery.eventId);
    const lane = this.#all.get(delivery);
    if (message === undefined || lane === undefined) return;
    lane.deliveries.splice(lane.deliveries.indexOf(delivery), 1);
    lane.payloadBytes -= delivery.event.payload.length;
    if (lane.deliveries.length === 0) this.#lanes.delete(lane);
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
    // After a reload has edited a command, only a lane's running delivery still has the old one.
    const byScript = groupBy(this.#lanes, ({ deliveries }) => deliveries.at(-1)?.handler.script);
    return [...byScript.values()].flatMap((lanes) => {
      const count = lanes.reduce((sum, { deliveries }) => sum + deliveries.length, 0);
      const bytes = lanes.reduce((sum, { payloadBytes }) => sum + payloadBytes, 0);
      if (!isOverLimit(count, bytes)) return [];
      const queued = lanes.flatMap(({ deliveries }) => deliveries.find(isQueued) ?? []);
      return queued.sort((a, b) => a.eventId - b.eventId)[0] ?? [];
    });
  }

  #findOrAddLane(takers: readonly Handler[], handler: Handler): Lane {
    const isMatch = (lane: Lane): boolean =>
      lane.handler === handler &&
      lane.takers.length === takers.length &&
      lane.takers.every((taker, index) => taker === takers[index]);
    const lane = this.#lanes.values().find(isMatch) ?? {
      takers,
      handler,
      deliveries: [],
      payloadBytes: 0,
    };
    this.#lanes.add(lane);
    return lane;
  }
}

function isQueued({ state }: MessageDelivery): boolean {
  return state === "queued";
}

function isOverLimit(messages: number, payloadBytes: number): boolean {
  return messages > limits.messages || payloadBytes > limits.payloadBytes;
}
