import { type Instant, type Millis, seconds } from "../../base/units.js";
import type { HandlerHost, ScriptRunner } from "./script-runner.js";

/** Dependencies shared by all event and state handler workers. */
export interface LaneContext extends Pick<HandlerHost, "log" | "now" | "schedule"> {
  readonly slots: RunSlots;
  readonly runner: Pick<ScriptRunner, "run" | "giveUp">;
}

/** Initial retry delay for a failed script. It doubles with each attempt, up to `maxBackoff`. */
const shortestRest: Millis = seconds(1);
const longestRest: Millis = seconds(60);

/** Returns the exponential backoff delay after the given number of failed attempts. */
export function restAfter(tries: number): Millis {
  return Math.min(shortestRest * 2 ** Math.min(tries - 1, 16), longestRest);
}

/** The backoff state of a failed script that is waiting to be retried. */
export interface Resting {
  readonly script: string;
  /** The ID of the failed run. */
  readonly run: number;
  /** The attempt number of the next run. */
  readonly attempt: number;
  readonly until: Instant;
}

/** Limits the number of concurrent runs. Waiters are served in FIFO order. */
export class RunSlots {
  /** The number of free permits. Negative while there are waiters. */
  #free: number;
  /** Bounded by the number of workers, which each wait for at most one permit. */
  readonly #waiting: (() => void)[] = [];

  constructor(count: number) {
    this.#free = count;
  }

  /** Runs `task` once a permit is available. `task` must not reject, or the permit is leaked. */
  async hold<Result>(work: () => Promise<Result>): Promise<Result> {
    await new Promise<void>((resolve) => {
      this.#free -= 1;
      if (this.#free >= 0) resolve();
      else this.#waiting.push(resolve);
    });
    const result = await work();
    this.#free += 1;
    this.#waiting.shift()?.();
    return result;
  }
}
