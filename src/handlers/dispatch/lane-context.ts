import { type Instant, type Millis, seconds } from "../../base/units.js";
import type { HandlerHost, ScriptRunner } from "./script-runner.js";

/** What all lanes share, those of events and those of states. */
export interface LaneContext extends Pick<HandlerHost, "log" | "now" | "schedule"> {
  readonly slots: RunSlots;
  readonly runner: Pick<ScriptRunner, "run" | "giveUp">;
}

/** How long a script that failed rests before its second run, and at most; doubled each time. */
const shortestRest: Millis = seconds(1);
const longestRest: Millis = seconds(60);

/** The pause after so many tries that failed. */
export function restAfter(tries: number): Millis {
  return Math.min(shortestRest * 2 ** Math.min(tries - 1, 16), longestRest);
}

/** What a script waits for that has failed. */
export interface Resting {
  readonly script: string;
  /** The run that failed. */
  readonly run: number;
  /** Of the next run. */
  readonly attempt: number;
  readonly until: Instant;
}

/** Lets a limited number of runs be under way at once; the others wait in turn. */
export class RunSlots {
  /** Below zero while runs wait. */
  #free: number;
  /** At most one per lane. */
  readonly #waiting: (() => void)[] = [];

  constructor(count: number) {
    this.#free = count;
  }

  /** Does `work`, which never rejects, as soon as a slot is free. */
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
