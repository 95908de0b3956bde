import type { Instant, Millis } from "../../base/units.js";
import type { ProcessStalledEvent } from "../../observe/agent-event.js";
import type { WallTime } from "../../observe/event-history.js";
import type { EventLoopDelays } from "../../observe/member-info.js";
import { scheduleTimeout } from "../../system/timers.js";
import { monotonicNow } from "../net/driver.js";

/** Interval of the timer that samples event loop delay. */
const sampleInterval: Millis = 200;

/** Number of samples to keep, which covers one minute. */
const maxSamples = 300;

/**
 * Minimum event loop delay that counts as a stall. A sample can understate a stall by up to
 * `sampleInterval`, so this threshold detects every stall of 500 ms (the probe timeout) or longer.
 */
const stallThreshold: Millis = 300;

/**
 * Minimum drift between the wall clock and the monotonic clock within one {@link sampleInterval}
 * that counts as a clock jump.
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

type StallSink = (stall: Pick<ProcessStalledEvent, "how" | "took">) => void;

/** The real clocks and timers. Tests inject fakes. */
const processClocks = {
  read(): ClockReading {
    const { system, user } = process.cpuUsage();
    return { at: monotonicNow(), wall: Date.now(), cpuTime: (system + user) / 1_000 };
  },
  schedule: scheduleTimeout,
};

/**
 * Measures event loop delay and reports stalls. During a stall acks go unprocessed, so peers look
 * slow to this node and this node looks dead to its peers.
 *
 * A stall that consumed CPU time is reported as `busy`. Otherwise it is `paused`: the process was
 * stopped, blocked on disk or starved of CPU, or the machine was suspended.
 */
export class EventLoopMonitor {
  readonly #onStall: StallSink;
  readonly #clocks: typeof processClocks;
  /** The last {@link maxSamples} delay samples. */
  readonly #delays: Millis[] = [];
  #lastReported: { readonly at: Instant; readonly took: Millis } | undefined;
  #cancelTimer: () => void = () => {};

  constructor(onStall: StallSink, clocks = processClocks) {
    this.#onStall = onStall;
    this.#clocks = clocks;
  }

  /** Schedules the next sample. Its delay is measured from the clock reading `previous`. */
  start(previous = this.#clocks.read()): void {
    this.#cancelTimer = this.#clocks.schedule(sampleInterval, () => this.#sample(previous));
  }

  /** Returns the delay percentiles of the last minute, or zeros before the first sample. */
  delays(): EventLoopDelays {
    const sorted = this.#delays.toSorted((a, b) => a - b);
    const percentile = (fraction: number): Millis => {
      const delay = sorted[Math.ceil(fraction * sorted.length) - 1] ?? 0;
      return Math.round(delay * 10) / 10;
    };
    return { p50: percentile(0.5), p99: percentile(0.99), max: percentile(1) };
  }

  stop(): void {
    this.#cancelTimer();
  }

  #sample(previous: ClockReading): void {
    const reading = this.#clocks.read();
    const elapsed = reading.at - previous.at;
    const delay = Math.max(0, elapsed - sampleInterval);
    if (this.#delays.push(delay) > maxSamples) this.#delays.shift();
    const jump = Math.abs(reading.wall - previous.wall - elapsed);
    if (delay >= stallThreshold) {
      const isBusy = reading.cpuTime - previous.cpuTime >= delay / 2;
      this.#reportStall(reading.at, isBusy ? "busy" : "paused", delay);
    } else if (jump >= clockJumpThreshold) this.#onStall({ how: "clock", took: Math.round(jump) });
    this.start(reading);
  }

  #reportStall(at: Instant, cause: "busy" | "paused", delay: Millis): void {
    const last = this.#lastReported;
    if (last !== undefined && at - last.at < suppressionWindow && delay <= last.took) return;
    this.#lastReported = { at, took: delay };
    this.#onStall({ how: cause, took: Math.round(delay) });
  }
}
