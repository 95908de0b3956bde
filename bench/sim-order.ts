import { Trace } from "#trial/history.js";
import type { SeedResult } from "./sim-worker.js";

/** Buffers simulation results and emits them in seed order. */
export class Ordered {
  /** The next seed to emit. */
  next: number;
  /** Results that arrived out of order. Bounded by the number of seeds in flight. */
  readonly #early = new Map<number, SeedResult>();
  readonly #history = new Trace(1);
  readonly #take: (result: SeedResult) => void;

  constructor(first: number, take: (result: SeedResult) => void) {
    this.next = first;
    this.#take = take;
  }

  /** Combined digest of all histories emitted so far. */
  get digest(): string {
    return this.#history.digest;
  }

  add(result: SeedResult): void {
    this.#early.set(result.seed, result);
    for (
      let one = this.#early.get(this.next);
      one !== undefined;
      one = this.#early.get(this.next)
    ) {
      this.#early.delete(this.next);
      this.#history.line(this.next, one.digest);
      this.#take(one);
      this.next += 1;
    }
  }
}
