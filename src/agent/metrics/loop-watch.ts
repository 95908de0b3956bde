import type { Instant, Millis } from "../../base/units.js";
import type { WallTime } from "../../observe/chronicle.js";
import type { ProcessStalled } from "../../observe/deed.js";
import type { LoopDelays } from "../../observe/member-info.js";
import { schedule } from "../../system/timers.js";
import { now } from "../net/driver.js";

/** Interval of the timer that samples event loop delay. */
const period: Millis = 200;

/** Number of samples to keep, which covers one minute. */
const maxDelays = 300;

/**
 * A delay of at least this long counts as a stall. With the sample interval, this catches every
 * stall as long as the 500 ms probe timeout.
 */
const stallDelay: Millis = 300;

/**
 * Minimum drift between the wall clock and the monotonic clock within one {@link sampleInterval}
 * that counts as a clock jump.
 */
const clockJump: Millis = 500;

/** For this long after reporting a stall, only longer stalls are reported. */
const quietTime: Millis = 10_000;

interface ClockTimes {
  readonly at: Instant;
  readonly wall: WallTime;
  /** Total CPU time used by all threads of the process. */
  readonly processor: Millis;
}

type StallSink = (stall: Pick<ProcessStalled, "how" | "took">) => void;

/** The real clocks and timers. Tests inject fakes. */
const processClocks = {
  read(): ClockTimes {
    const { system, user } = process.cpuUsage();
    return { at: now(), wall: Date.now(), processor: (system + user) / 1_000 };
  },
  schedule,
};

/**
 * Measures event loop delay and reports stalls. During a stall acks go unprocessed, so peers look
 * slow to this node and this node looks dead to its peers.
 *
 * A stall that consumed CPU time is reported as `busy`. Otherwise it is `paused`: the process was
 * stopped, blocked on disk or starved of CPU, or the machine was suspended.
 */
export class LoopWatch {
  readonly #onStall: StallSink;
  readonly #clocks: typeof processClocks;
  /** The last {@link maxSamples} delay samples. */
  readonly #delays: Millis[] = [];
  #told: { readonly at: Instant; readonly took: Millis } | undefined;
  #cancel: () => void = () => {};

  constructor(onStall: StallSink, clocks = processClocks) {
    this.#onStall = onStall;
    this.#clocks = clocks;
  }

  /** Schedules the next sample, measured from the reading `previous`. */
  begin(before = this.#clocks.read()): void {
    this.#cancel = this.#clocks.schedule(period, () => this.#look(before));
  }

  /** Returns the delay percentiles of the last minute, or zeros before the first sample. */
  delays(): LoopDelays {
    const sorted = this.#delays.toSorted((one, other) => one - other);
    const at = (share: number): Millis => {
      const delay = sorted[Math.ceil(share * sorted.length) - 1] ?? 0;
      return Math.round(delay * 10) / 10;
    };
    return { p50: at(0.5), p99: at(0.99), max: at(1) };
  }

  stop(): void {
    this.#cancel();
  }

  #look(before: ClockTimes): void {
    const reading = this.#clocks.read();
    const elapsed = reading.at - before.at;
    const delay = Math.max(0, elapsed - period);
    if (this.#delays.push(delay) > maxDelays) this.#delays.shift();
    const jump = Math.abs(reading.wall - before.wall - elapsed);
    if (delay >= stallDelay) {
      const isBusy = reading.processor - before.processor >= delay / 2;
      this.#tell(reading.at, isBusy ? "busy" : "paused", delay);
    } else if (jump >= clockJump) this.#onStall({ how: "clock", took: Math.round(jump) });
    this.begin(reading);
  }

  #tell(at: Instant, how: "busy" | "paused", delay: Millis): void {
    const told = this.#told;
    if (told !== undefined && at - told.at < quietTime && delay <= told.took) return;
    this.#told = { at, took: delay };
    this.#onStall({ how, took: Math.round(delay) });
  }
}
