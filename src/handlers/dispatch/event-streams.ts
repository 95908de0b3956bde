import type { SubscriberRole } from "../../base/cluster/subscriber-role.js";
import type { SerfEvent } from "../../serf/events.js";
import type { LamportTime } from "../../wire/serf-messages.js";
import { matchesEventFilter, parseStreamFilters } from "./handler-spec.js";
import { RecordBarrier } from "./record-barrier.js";
import type { HandlerDeps } from "./script-runner.js";

export type EventSink = (event: SerfEvent) => void;

type EventStreamDeps = Pick<HandlerDeps, "ownsProcess" | "pendingSnapshotWrite" | "schedule">;

interface Subscription {
  readonly filters: ReturnType<typeof parseStreamFilters>;
  readonly sink: EventSink;
  readonly role: SubscriberRole;
  /** The delivery of the last delayed event. The barrier bounds the delay, and thereby their number. */
  delayed?: Promise<void> | undefined;
}

/**
 * Passes events to clients and library listeners, in order. An embedded agent holds a user event
 * until the snapshot has its clock, because a listener that ends the process would otherwise get the
 * event again after every restart. Other agents hold nothing: releasing a burst at once overflows the
 * buffer of Serf's RPC client.
 */
export class EventStreams {
  readonly #deps: EventStreamDeps;
  readonly #barrier: RecordBarrier;
  readonly #subscriptions = new Set<Subscription>();
  #lastConsumedLtime: LamportTime = 0;

  constructor(deps: EventStreamDeps) {
    this.#deps = deps;
    this.#barrier = new RecordBarrier(deps.schedule);
  }

  /** The latest time of a user event that was passed to a consumer. */
  get lastConsumedLtime(): LamportTime {
    return this.#lastConsumedLtime;
  }

  /** Returns an unsubscribe function. Throws `OperatorError` if the filter is invalid. */
  subscribe(filterText: string, sink: EventSink, role: SubscriberRole = "consumer"): () => void {
    const subscription = { filters: parseStreamFilters(filterText), sink, role };
    this.#subscriptions.add(subscription);
    return () => this.#subscriptions.delete(subscription);
  }

  publish(event: SerfEvent): void {
    const { ownsProcess, pendingSnapshotWrite } = this.#deps;
    const eventClock = event.kind === "user" && !ownsProcess ? pendingSnapshotWrite?.() : undefined;
    for (const subscription of this.#subscriptions) {
      if (!subscription.filters.some((filter) => matchesEventFilter(filter, event))) continue;
      if (event.kind === "user" && subscription.role === "consumer")
        this.#lastConsumedLtime = Math.max(this.#lastConsumedLtime, event.ltime);
      const recorded = this.#barrier.waitFor([eventClock]);
      if (recorded === undefined && subscription.delayed === undefined) subscription.sink(event);
      else this.#deliverAfter(recorded, subscription, event);
    }
  }

  /** Resolves when the delayed events have been delivered. */
  async flush(): Promise<void> {
    await Promise.all(Array.from(this.#subscriptions, ({ delayed }) => delayed));
  }

  #deliverAfter(
    recorded: Promise<void> | undefined,
    subscription: Subscription,
    event: SerfEvent,
  ): void {
    const delivery = Promise.all([subscription.delayed, recorded]).then(() => {
      if (subscription.delayed === delivery) subscription.delayed = undefined;
      if (this.#subscriptions.has(subscription)) subscription.sink(event);
    });
    subscription.delayed = delivery;
  }
}
