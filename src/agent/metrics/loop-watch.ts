import type { Instant, Millis } from "../../base/units.js";
import type { WallTime } from "../../observe/chronicle.js";
import type { Stalled } from "../../observe/deed.js";
import type { LoopDelays } from "../../observe/member-info.js";
import { schedule } from "../../system/timers.js";
import { now } from "../net/driver.js";

/** A timer that does nothing else comes so often. */
const period: Millis = 200;

/** One minute of them. */
const maxDelays = 300;

/** A timer that comes so late is a stall: all that takes a probe timeout, half a second, is seen. */
const stallDelay: Millis = 300;

/** What the two clocks may differ by in one {@link period}; below that a clock is only adjusted. */
const clockJump: Millis = 500;

/** For so long after a stall, the agent tells only of longer ones. */
const quietTime: Millis = 10_000;

interface ClockTimes {
  readonly at: Instant;
  readonly wall: WallTime;
  /** Time on processors so far, of all threads of the process. */
  readonly processor: Millis;
}

type StallSink = (stall: Pick<Stalled, "how" | "took">) => void;

/** The clocks and timers of this process; a test has others. */
const processClocks = {
  read(): ClockTimes {
    const { system, user } = process.cpuUsage();
    return { at: now(), wall: Date.now(), processor: (system + user) / 1_000 };
  },
  schedule,
};

/**
 * Watches how late timers come: acks that wait meanwhile make others look bad, and this agent dead. A long
 * delay in which the process took processor time was work of its own; one in which it took none was none
 * of its doing: it was stopped, waited for a disk, or its machine stood still or had no time for it.
 */
export class LoopWatch {
  readonly #onStall: StallSink;
  readonly #clocks: typeof processClocks;
  /** The last {@link maxDelays}. */
  readonly #delays: Millis[] = [];
  #told: { readonly at: Instant; readonly took: Millis } | undefined;
  #cancel: () => void = () => {};

  constructor(onStall: StallSink, clocks = processClocks) {
    this.#onStall = onStall;
    this.#clocks = clocks;
  }

  /** Watches from `before` on. */
  begin(before = this.#clocks.read()): void {
    this.#cancel = this.#clocks.schedule(period, () => this.#look(before));
  }

  /** Of the last minute; zeros before the first timer came. */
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
