import { OperatorError } from "../base/errors.js";
import type { TimerScheduler } from "../base/timers.js";
import type { Bytes, Instant } from "../base/units.js";
import { emptyBytes } from "../wire/bytes.js";
import { encodeSerfMessage } from "../wire/serf-codec.js";
import type { UserEventMessage, UserEventSlot } from "../wire/serf-messages.js";
import { decodeText, encodeText } from "../wire/text.js";
import type { SerfBaseContext } from "./base-context.js";
import type { BroadcastQueues } from "./broadcast-queues.js";
import { DedupBuffer, recordDroppedMessage } from "./dedup-buffer.js";
import type { UserEvent } from "./events.js";
import { type CoalescePeriods, CoalesceWindow } from "./member-event-coalescer.js";
import { checkBroadcastSize } from "./packet-size.js";

type UserEventDeps = SerfBaseContext & { readonly broadcasts: BroadcastQueues };

/**
 * Hard limit on the size of a user event, regardless of configuration (Serf's UserEventSizeLimit).
 */
const maxUserEventBytes = 9_216;

/**
 * Maximum total size of the buffered events. It is large enough for 512 events of the maximum size,
 * and small enough to keep a push/pull below the 20 MiB that peers accept.
 */
const capacityBytes = 8 * 1_048_576;

/**
 * Length of the deduplication window as a multiple of `eventBuffer`. Serf rejects an event as too
 * old once it has seen 512 newer ones, so at a few hundred events per second it drops those that
 * gossip delivers late.
 */
const dedupWindowMult = 8;

/**
 * Fixed overhead counted for each buffered event in addition to its size. It keeps the number of
 * small events below the limit that peers accept in a push/pull.
 */
const entryOverheadBytes = 128;

/** Number of pending events at which the coalescing window is flushed early. */
const maxPending = 4_096;

/** Sends and receives user events. Each event is delivered and rebroadcast at most once. */
export class UserEventManager {
  readonly #ctx: UserEventDeps;
  readonly recent: DedupBuffer<UserEventSlot["events"][number]>;
  readonly coalescer: UserEventCoalescer;

  constructor(ctx: UserEventDeps) {
    this.#ctx = ctx;
    const { clocks, config, emit, timers } = ctx;
    const { userCoalescePeriod: coalesce, userQuiescentPeriod: quiescent } = config;
    this.coalescer = new UserEventCoalescer(timers, { coalesce, quiescent }, emit);
    this.recent = new DedupBuffer(
      clocks.event,
      dedupWindowMult * config.eventBuffer,
      capacityBytes,
    );
  }

  /**
   * Broadcasts a user event to all members, including the local node. Throws {@link OperatorError}
   * if it is too large.
   */
  send(now: Instant, name: string, payload: Bytes, coalesce: boolean): void {
    const { clocks, config } = this.#ctx;
    const limit = config.userEventSizeLimit;
    const sizeError = `user event exceeds configured limit of ${limit} bytes`;
    if (encodeText(name).length + payload.length > limit) {
      throw new OperatorError(`${sizeError} before encoding`);
    }
    const ltime = clocks.event.time;
    const message: UserEventMessage = { kind: "user-event", ltime, name, payload, coalesce };
    const encoded = encodeSerfMessage(message);
    if (encoded.length > limit) throw new OperatorError(`encoded ${sizeError} after encoding`);
    checkBroadcastSize(config, "user event", encoded);
    this.handle(now, message);
    this.#ctx.broadcasts.add("event", encoded);
  }

  /** Handles a user event. Returns true if it is new and should be rebroadcast. */
  handle(now: Instant, message: UserEventMessage): boolean {
    const { clocks, counters, meter, recorder } = this.#ctx;
    const { ltime, name, coalesce } = message;
    clocks.event.witness(ltime);
    const payload = message.payload === undefined ? undefined : Uint8Array.from(message.payload);
    const encodedName = encodeText(name);
    const weight = entryOverheadBytes + encodedName.length + (payload?.length ?? 0);
    const key = `${name.length}:${name}${decodeText(payload ?? emptyBytes)}`;
    const dedupResult = this.recent.add(ltime, key, weight, { name, payload });
    if (dedupResult !== "new") {
      recordDroppedMessage(this.#ctx, "event", message, dedupResult);
      return false;
    }
    counters.userEvents += 1;
    recorder?.witness("event-clock", ltime);
    meter.count(`serf.events.${name}`);
    const event: UserEvent = {
      kind: "user",
      ltime,
      name,
      payload: payload ?? emptyBytes,
      coalesce,
    };
    this.coalescer.handle(now, event);
    return true;
  }

  /** Returns the event buffer in push/pull format, with one slot per Lamport time. */
  slots(): (UserEventSlot | undefined)[] {
    return this.recent
      .latest(this.#ctx.config.eventBuffer)
      .map((slot) => slot && { ltime: slot.ltime, events: [...slot.entries.values()] });
  }
}

/**
 * Coalesces user events by name, keeping only those with the highest Lamport time in each window.
 * Events that do not allow coalescing are emitted immediately.
 */
export class UserEventCoalescer {
  readonly #window: CoalesceWindow;
  readonly #emit: (event: UserEvent) => void;
  /**
   * Pending events by name. Events with the same name share a Lamport time. The total is bounded by
   * {@link maxPending}.
   */
  readonly #pending = new Map<string, UserEvent[]>();
  #count = 0;

  constructor(timers: TimerScheduler, periods: CoalescePeriods, emit: (event: UserEvent) => void) {
    this.#window = new CoalesceWindow(timers, periods, () => this.#flushPending());
    this.#emit = emit;
  }

  handle(now: Instant, event: UserEvent): void {
    if (!event.coalesce) {
      this.#emit(event);
      return;
    }
    const queued = this.#pending.get(event.name) ?? [];
    const ltime = queued[0]?.ltime ?? -1;
    if (event.ltime > ltime) {
      this.#pending.set(event.name, [event]);
      this.#count += 1 - queued.length;
    } else if (event.ltime === ltime) {
      queued.push(event);
      this.#count += 1;
    }
    this.#window.extend(now);
    if (this.#count >= maxPending) this.#window.close(now);
  }

  /** Emits all pending events immediately. */
  flush(now: Instant): void {
    this.#window.close(now);
  }

  #flushPending(): void {
    const events = [...this.#pending.values()].flat();
    this.#pending.clear();
    this.#count = 0;
    for (const event of events) this.#emit(event);
  }
}

/** Throws {@link OperatorError} if the configured user event size limit exceeds the hard limit. */
export function validateUserEventSizeLimit(limit: number): void {
  if (limit > maxUserEventBytes) {
    throw new OperatorError(`user event size limit exceeds limit of ${maxUserEventBytes} bytes`);
  }
}
