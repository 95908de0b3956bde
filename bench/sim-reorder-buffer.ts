import { Trace } from "../test/support/trial/trace.ts";
import type { SeedResult } from "./sim-worker.ts";

/** Buffers simulation results and emits them in seed order. */
export class ReorderBuffer {
  /** The next seed to emit. */
  next: number;
  /** Results that arrived out of order. Bounded by the number of seeds in flight. */
  readonly #pending = new Map<number, SeedResult>();
  readonly #history = new Trace(1);
  readonly #emit: (result: SeedResult) => void;

  constructor(first: number, emit: (result: SeedResult) => void) {
    this.next = first;
    this.#emit = emit;
  }

  /** Combined digest of all histories emitted so far. */
  get digest(): string {
    return this.#history.digest;
  }

  add(result: SeedResult): void {
    this.#pending.set(result.seed, result);
    for (
      let ready = this.#pending.get(this.next);
      ready !== undefined;
      ready = this.#pending.get(this.next)
    ) {
      this.#pending.delete(this.next);
      this.#history.line(this.next, ready.digest);
      this.#emit(ready);
      this.next += 1;
    }
  }
}
