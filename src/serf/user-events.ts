import { OperatorError } from "../base/errors.js";
import type { Timers } from "../base/timers.js";
import type { Bytes, Instant } from "../base/units.js";
import { noBytes } from "../wire/plain-bytes.js";
import { encodeSerfMessage } from "../wire/serf-codec.js";
import type { EventSlot, UserEventMessage } from "../wire/serf-messages.js";
import { decodeText, encodeText } from "../wire/text.js";
import type { SerfBaseContext } from "./base-context.js";
import type { Broadcasts } from "./broadcasts.js";
import type { UserEvent } from "./events.js";
import { type CoalescePeriods, CoalesceWindow } from "./member-events.js";
import { noteDropped, RecentTimes } from "./recent-times.js";

type UserEventNeeds = SerfBaseContext & { readonly broadcasts: Broadcasts };

/** No user event may be longer than this, whatever is configured (Serf's UserEventSizeLimit). */
const maxUserEventBytes = 9_216;

/**
 * What all remembered events together may weigh, in bytes: 512 of the longest ones there can be fit,
 * and what a push/pull says of them stays below the 20 MiB that a peer accepts.
 */
const capacityBytes = 8 * 1_048_576;

/**
 * Events are remembered so many times longer than they are shown to others. Serf forgets them when it
 * has seen 512 newer ones, and takes what comes after that for old: of some hundred a second, those that
 * gossip brings late are lost.
 */
const memory = 8;

/** What an event weighs besides its name and payload; keeps their number below what peers accept. */
const entryBytes = 128;

/** After so many waiting events the window closes early. */
const maxPending = 4_096;

/** User events: each is delivered once and passed on once. */
export class UserEvents {
  readonly #ctx: UserEventNeeds;
  readonly recent: RecentTimes<EventSlot["events"][number]>;
  readonly coalescer: UserCoalescer;

  constructor(ctx: UserEventNeeds) {
    this.#ctx = ctx;
    const { clocks, config, emit, timers } = ctx;
    const { userCoalescePeriod: coalesce, userQuiescentPeriod: quiescent } = config;
    this.coalescer = new UserCoalescer(timers, { coalesce, quiescent }, emit);
    this.recent = new RecentTimes(clocks.event, memory * config.eventBuffer, capacityBytes);
  }

  /** Says something to all members, us included. Throws {@link OperatorError} if it is too long. */
  originate(now: Instant, name: string, payload: Bytes, coalesce: boolean): void {
    const { clocks, config } = this.#ctx;
    const limit = config.userEventSizeLimit;
    const tooLong = `user event exceeds configured limit of ${limit} bytes`;
    if (encodeText(name).length + payload.length > limit) {
      throw new OperatorError(`${tooLong} before encoding`);
    }
    const ltime = clocks.event.time;
    const message: UserEventMessage = { kind: "user-event", ltime, name, payload, coalesce };
    const encoded = encodeSerfMessage(message);
    if (encoded.length > limit) throw new OperatorError(`encoded ${tooLong} after encoding`);
    this.handle(now, message);
    this.#ctx.broadcasts.add("event", encoded);
  }

  /** Takes in an event; true if it is new, and others should hear of it. */
  handle(now: Instant, message: UserEventMessage): boolean {
    const { clocks, counters, meter, recorder } = this.#ctx;
    const { ltime, name, coalesce } = message;
    clocks.event.witness(ltime);
    const payload = message.payload === undefined ? undefined : Uint8Array.from(message.payload);
    const encodedName = encodeText(name);
    const weight = entryBytes + encodedName.length + (payload?.length ?? 0);
    const identity = `${name.length}:${name}${decodeText(payload ?? noBytes)}`;
    const novelty = this.recent.add(ltime, identity, weight, { name, payload });
    if (novelty !== "new") {
      noteDropped(this.#ctx, "event", message, novelty);
      return false;
    }
    counters.userEvents += 1;
    recorder?.witness("event-clock", ltime);
    meter.count(`serf.events.${name}`);
    const event: UserEvent = { kind: "user", ltime, name, payload: payload ?? noBytes, coalesce };
    this.coalescer.handle(now, event);
    return true;
  }

  /** What is remembered, as a push/pull shows it: one slot for each Lamport time of the buffer. */
  slots(): (EventSlot | undefined)[] {
    return this.recent
      .latest(this.#ctx.config.eventBuffer)
      .map((slot) => slot && { ltime: slot.ltime, events: [...slot.entries.values()] });
  }
}

/**
 * Of the user events of one name in a window, keeps those with the highest Lamport time. An event that is
 * not to be coalesced is told at once.
 */
export class UserCoalescer {
  readonly #window: CoalesceWindow;
  readonly #emit: (event: UserEvent) => void;
  /** By name, all of the same Lamport time; together at most {@link maxPending}. */
  readonly #pending = new Map<string, UserEvent[]>();
  #count = 0;

  constructor(timers: Timers, periods: CoalescePeriods, emit: (event: UserEvent) => void) {
    this.#window = new CoalesceWindow(timers, periods, () => this.#tell());
    this.#emit = emit;
  }

  handle(now: Instant, event: UserEvent): void {
    if (!event.coalesce) {
      this.#emit(event);
      return;
    }
    const waiting = this.#pending.get(event.name) ?? [];
    const ltime = waiting[0]?.ltime ?? -1;
    if (event.ltime > ltime) {
      this.#pending.set(event.name, [event]);
      this.#count += 1 - waiting.length;
    } else if (event.ltime === ltime) {
      waiting.push(event);
      this.#count += 1;
    }
    this.#window.extend(now);
    if (this.#count >= maxPending) this.#window.close(now);
  }

  /** Tells at once what was collected. */
  flush(now: Instant): void {
    this.#window.close(now);
  }

  #tell(): void {
    const events = [...this.#pending.values()].flat();
    this.#pending.clear();
    this.#count = 0;
    for (const event of events) this.#emit(event);
  }
}

/** Throws {@link OperatorError} if the configured limit of user events is more than there can be. */
export function checkUserEventLimit(limit: number): void {
  if (limit > maxUserEventBytes) {
    throw new OperatorError(`user event size limit exceeds limit of ${maxUserEventBytes} bytes`);
  }
}
