import { OperatorError } from "../base/errors.js";
import type { Bytes, Instant } from "../base/units.js";
import { encodeSerfMessage } from "../wire/serf-codec.js";
import type { EventSlot, LamportTime, UserEventMessage } from "../wire/serf-messages.js";
import { decodeText, encodeText } from "../wire/text.js";
import { maxUserEventBytes } from "./config.js";
import type { UserEvent } from "./events.js";
import type { SerfParts } from "./parts.js";
import { RecentTimes } from "./recent-times.js";

interface BufferedEvent {
  readonly name: string;
  readonly payload: Bytes | undefined;
}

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

const nothing: Bytes = new Uint8Array(0);

/** User events: each is delivered once and passed on once. */
export class UserEvents {
  readonly #parts: SerfParts;
  readonly #recent: RecentTimes<BufferedEvent>;

  constructor(parts: SerfParts) {
    this.#parts = parts;
    const { clocks, config } = parts;
    this.#recent = new RecentTimes(clocks.event, memory * config.eventBuffer, capacityBytes);
  }

  /**
   * Says something to all members, us included, and gives the message to gossip. Throws
   * {@link OperatorError} if it is too long.
   */
  originate(now: Instant, name: string, payload: Bytes, coalesce: boolean): Bytes {
    const { clocks, config } = this.#parts;
    const limit = config.userEventSizeLimit;
    if (encodeText(name).length + payload.length > limit) {
      throw new OperatorError(
        `user event exceeds configured limit of ${limit} bytes before encoding`,
      );
    }
    const ltime = clocks.event.time;
    const message: UserEventMessage = { kind: "user-event", ltime, name, payload, coalesce };
    const encoded = encodeSerfMessage(message);
    if (encoded.length > limit) {
      throw new OperatorError(
        `encoded user event exceeds configured limit of ${limit} bytes after encoding`,
      );
    }
    this.handle(now, message);
    return encoded;
  }

  /** Takes in an event; true if it is new, and others should hear of it. */
  handle(now: Instant, message: UserEventMessage): boolean {
    const { clocks, counters, log } = this.#parts;
    const { ltime, name, coalesce } = message;
    clocks.event.witness(ltime);
    const payload = message.payload === undefined ? undefined : Uint8Array.from(message.payload);
    const encodedName = encodeText(name);
    const weight = entryBytes + encodedName.length + (payload?.length ?? 0);
    const identity = `${name.length}:${name}${decodeText(payload ?? nothing)}`;
    switch (this.#recent.add(ltime, identity, weight, { name, payload })) {
      case "new":
        counters.userEvents += 1;
        this.#deliver(now, { kind: "user", ltime, name, payload: payload ?? nothing, coalesce });
        return true;
      case "old":
        counters.tooOld += 1;
        log.warn(
          {},
          `received old event ${name} from time ${ltime} (current: ${clocks.event.time})`,
        );
        return false;
      case "full":
        counters.overflows += 1;
        log.warn({ event: name, ltime }, "no room to remember a user event");
        return false;
      case "duplicate":
        counters.duplicates += 1;
        return false;
      case "ignored":
        return false;
    }
  }

  #deliver(now: Instant, event: UserEvent): void {
    const { meter, recorder, userCoalescer } = this.#parts;
    recorder?.userEvent(event.ltime);
    meter.count(`serf.events.${event.name}`);
    userCoalescer.handle(now, event);
  }

  /** What all remembered events together weigh. */
  get rememberedBytes(): number {
    return this.#recent.weight;
  }

  /** Whatever was said before `ltime` is not delivered. */
  ignoreBefore(ltime: LamportTime): void {
    this.#recent.ignoreBefore(ltime);
  }

  /** What is remembered, as a push/pull shows it: one slot for each Lamport time of the buffer. */
  slots(): (EventSlot | undefined)[] {
    return this.#recent
      .latest(this.#parts.config.eventBuffer)
      .map((slot) => slot && { ltime: slot.ltime, events: [...slot.entries.values()] });
  }
}

/** Throws {@link OperatorError} if the configured limit of user events is more than there can be. */
export function checkUserEventLimit(limit: number): void {
  if (limit > maxUserEventBytes) {
    throw new OperatorError(`user event size limit exceeds limit of ${maxUserEventBytes} bytes`);
  }
}
