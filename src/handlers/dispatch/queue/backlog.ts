import { type Millis, seconds } from "../../../base/units.js";
import type { Delivery, Handler, MessageDelivery, Progress, RerunDelivery } from "../delivery.js";
import type { HandlerSet } from "../handler-set.js";
import type { HandlerDeps } from "../script-runner.js";
import { ChangeQueue } from "./change-queue.js";
import { MessageQueue } from "./message-queue.js";

/** Maximum number of queued reruns. Further requests are rejected. */
const maxQueuedReruns = 64;

/** Minimum interval between warnings about dropped events. */
const dropWarningInterval: Millis = seconds(10);

/** Every delivery that has not succeeded or been given up, including the running ones. */
export class Backlog {
  readonly changes = new ChangeQueue();
  readonly user = new MessageQueue();
  readonly query = new MessageQueue();
  readonly reruns = new Set<RerunDelivery>();
  /** The number of deliveries that were dropped because a queue was full. */
  dropped = 0;
  readonly #deps: Pick<HandlerDeps, "log" | "now">;
  #lastId = 0;
  #lastWarning = { at: Number.NEGATIVE_INFINITY, dropped: 0 };
  /** The scripts that have lost deliveries since the last warning. */
  readonly #behind = new Set<string>();

  constructor(deps: Pick<HandlerDeps, "log" | "now">) {
    this.#deps = deps;
  }

  list(): readonly Delivery[] {
    return [...this.reruns, ...this.changes.list(), ...this.user.list(), ...this.query.list()];
  }

  /** Returns the initial progress of the deliveries of an event that arrives now. */
  recordArrival(cause: Progress["cause"] = "event"): Omit<Progress, "handler"> {
    this.#lastId += 1;
    return { id: this.#lastId, queuedAt: this.#deps.now(), cause, attempts: 0, backoffs: 0 };
  }

  /** Queues a user event or query for those of `handlers` that take it. */
  addMessage(handlers: readonly Handler[], event: MessageDelivery["event"]): void {
    const takers = handlers.filter((handler) => handler.takes(event));
    this[event.kind].add(takers, { ...this.recordArrival(), type: event.kind, event });
  }

  /** Returns false if too many reruns are queued. */
  addRerun(rerun: Pick<RerunDelivery, "done" | "event" | "handler" | "originalRunId">): boolean {
    if (this.reruns.size >= maxQueuedReruns) return false;
    this.reruns.add({ ...this.recordArrival("rerun"), ...rerun, type: "rerun" });
    return true;
  }

  /** Removes a delivery whose last run has ended. Even one that has failed may have had an effect. */
  finish(delivery: Delivery, runId: number): void {
    this.remove(delivery, runId);
    if ("member" in delivery) this.changes.repeatForFollowers(delivery, this.#deps.now());
  }

  remove(delivery: Delivery, runId?: number): void {
    if ("member" in delivery) this.changes.remove(delivery);
    else if (delivery.type !== "rerun") this[delivery.type].remove(delivery);
    else if (this.reruns.delete(delivery)) delivery.done(runId);
  }

  /** Drops the oldest deliveries of each queue that is full, and warns at a limited rate. */
  enforceLimits(): void {
    for (const queue of [this.changes, this.user, this.query]) {
      for (let excess = queue.listExcess(); excess.length > 0; excess = queue.listExcess()) {
        for (const delivery of excess) this.remove(delivery);
        for (const { handler } of excess) this.#behind.add(handler.script);
        this.dropped += excess.length;
      }
    }
    const at = this.#deps.now();
    if (this.#behind.size === 0) return;
    if (at < this.#lastWarning.at + dropWarningInterval && this.list().length > 0) return;
    const fields = {
      scripts: [...this.#behind],
      dropped: this.dropped - this.#lastWarning.dropped,
    };
    this.#deps.log.warn(fields, "handler is falling behind; dropped events");
    this.#behind.clear();
    this.#lastWarning = { at, dropped: this.dropped };
  }

  /** Passes the deliveries of removed handlers on to their successors, and drops the rest. */
  reassign(handlers: HandlerSet): void {
    let waiting = 0;
    for (const delivery of this.list().filter(({ handler }) => handler.isRemoved)) {
      const { handler, isRunning, retry, type } = delivery;
      const event = "member" in delivery ? delivery : delivery.event;
      const successor = handlers.listSuccessors(handler).find((it) => event && it.takes(event));
      // An edited script does not get what its predecessor has started.
      const isTransferable = successor?.script === handler.script || !(isRunning || retry);
      if (successor !== undefined && isTransferable) delivery.handler = successor;
      else if (!retry && !(isRunning && (successor || type === "rerun"))) {
        this.remove(delivery);
        waiting += Number(!isRunning);
      }
    }
    if (waiting > 0) this.#deps.log.info({ waiting }, "dropped queued events for removed handlers");
  }
}
