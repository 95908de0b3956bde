import type { Instant, Millis } from "../../base/units.ts";
import type { ProcessStalledEvent } from "../../observe/agent-event.ts";
import type { WallTime } from "../../observe/event-history.ts";
import type { EventLoopDelays } from "../../observe/member-info.ts";
import { monotonicNow } from "../net/sockets/driver.ts";

/** Minimum interval between samples, unless a sample shows a stall. */
const minSampleInterval: Millis = 200;

/** The period that the percentiles cover. It holds about 300 samples at most. */
const sampleWindow: Millis = 60_000;

/** An event loop delay counts as a stall from this length, or from the probe timeout if that is less. */
const maxStallThreshold: Millis = 300;

/**
 * Minimum drift between the wall clock and the monotonic clock between two samples that counts
 * as a clock jump.
 */
const clockJumpThreshold: Millis = 500;

/** Period after a reported stall during which only longer stalls are reported. */
const suppressionWindow: Millis = 10_000;

interface ClockReading {
  readonly at: Instant;
  readonly wall: WallTime;
  /** Total CPU time used by all threads of the process. */
  readonly cpuTime: Millis;
}

export type Stall = Pick<ProcessStalledEvent, "how" | "took">;

type StallSink = (stall: Stall) => void;

function readProcessClocks(): ClockReading {
  const { system, user } = process.cpuUsage();
  return { at: monotonicNow(), wall: Date.now(), cpuTime: (system + user) / 1_000 };
}

/**
 * Measures event loop delay and reports stalls. During a stall acks go unprocessed, so peers look
 * slow to this node and this node looks dead to its peers.
 *
 * The delay is how late the protocol's timer fires, so that an idle agent does not wake up only to
 * be measured. That timer fires at the start and at the timeout of each probe. A stall can thus be
 * understated, but one that is long enough to fail a peer's probe is always detected.
 *
 * A stall that consumed CPU time is reported as `busy`. Otherwise it is `paused`: the process was
 * stopped, blocked on disk or starved of CPU, or the machine was suspended.
 */
export class EventLoopMonitor {
  readonly #stallThreshold: Millis;
  readonly #onStall: StallSink;
  readonly #readClocks: () => ClockReading;
  readonly #samples: { readonly at: Instant; readonly delay: Millis }[] = [];
  #previous: ClockReading;
  /** The last turn in which the timer was postponed, unless it has fired since. */
  #postponed: { readonly reading: ClockReading; readonly delay: Millis } | undefined;
  #lastReported: { readonly at: Instant; readonly took: Millis } | undefined;

  constructor(probeTimeout: Millis, onStall: StallSink, readClocks = readProcessClocks) {
    this.#stallThreshold = Math.min(maxStallThreshold, probeTimeout);
    this.#onStall = onStall;
    this.#readClocks = readClocks;
    this.#previous = readClocks();
  }

  /** Returns the delay percentiles of the last minute, or zeros before the first sample. */
  delays(): EventLoopDelays {
    const sorted = this.#samples.map(({ delay }) => delay).sort((a, b) => a - b);
    const percentile = (fraction: number): Millis => {
      const delay = sorted[Math.ceil(fraction * sorted.length) - 1] ?? 0;
      return Math.round(delay * 10) / 10;
    };
    return { p50: percentile(0.5), p99: percentile(0.99), max: percentile(1) };
  }

  /**
   * Records that a timer fired at `at`, which was `delay` after it was due. If that delay is a stall,
   * returns it, even if the report is suppressed.
   */
  recordTimer(at: Instant, delay: Millis): Stall | undefined {
    this.#postponed = undefined;
    const previous = this.#previous;
    if (delay < this.#stallThreshold && at - previous.at < minSampleInterval) return undefined;
    const reading = this.#readClocks();
    this.#previous = reading;
    this.#samples.push({ at, delay });
    while ((this.#samples[0]?.at ?? at) <= at - sampleWindow) this.#samples.shift();
    const elapsed = reading.at - previous.at;
    const jump = Math.abs(reading.wall - previous.wall - elapsed);
    if (delay >= this.#stallThreshold) {
      const stall = classifyStall(delay, reading.cpuTime - previous.cpuTime);
      this.#reportStall(reading.at, stall);
      return stall;
    }
    if (jump >= clockJumpThreshold) this.#onStall({ how: "clock", took: Math.round(jump) });
    return undefined;
  }

  /**
   * Records a turn of the event loop in which the timer, by then `delay` late, was postponed. Returns
   * the stall since the previous turn, if there was one. It is not reported, because
   * {@link recordTimer} will report the whole delay.
   *
   * A starved process may never catch up with its packets, so its timer shows only one long stall.
   */
  recordPostponedTimer(delay: Millis): Stall | undefined {
    const previous = this.#postponed ?? { reading: this.#previous, delay: 0 };
    const reading = this.#readClocks();
    this.#postponed = { reading, delay };
    const length = delay - previous.delay;
    if (length < this.#stallThreshold) return undefined;
    return classifyStall(length, reading.cpuTime - previous.reading.cpuTime);
  }

  #reportStall(at: Instant, stall: Stall): void {
    const last = this.#lastReported;
    if (last !== undefined && at - last.at < suppressionWindow && stall.took <= last.took) return;
    this.#lastReported = { at, took: stall.took };
    this.#onStall(stall);
  }
}

function classifyStall(length: Millis, cpuTime: Millis): Stall {
  return { how: cpuTime >= length / 2 ? "busy" : "paused", took: Math.round(length) };
}
