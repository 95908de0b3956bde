import { type Instant, longestTimer, type Millis } from "../../base/units.js";

/** What is to be done when, and the one timer for all of it. */
export class Agenda<Item extends string> {
  readonly #host: { now(): Instant; after(delay: Millis, run: () => void): () => void };
  readonly #wake: () => void;
  /** At most one instant for each item. */
  readonly #due = new Map<Item, Instant>();
  #takeOff: () => void = () => {};

  /** `wake` is called when something that was {@link arm}ed for is due. */
  constructor(
    host: { now(): Instant; after(delay: Millis, run: () => void): () => void },
    wake: () => void,
  ) {
    this.#host = host;
    this.#wake = wake;
  }

  /** undefined: it is not to be done any more. */
  put(item: Item, at: Instant | undefined): void {
    if (at === undefined) this.#due.delete(item);
    else this.#due.set(item, at);
  }

  at(item: Item): Instant | undefined {
    return this.#due.get(item);
  }

  isDue(item: Item, now: Instant): boolean {
    return (this.#due.get(item) ?? Number.POSITIVE_INFINITY) <= now;
  }

  /** Sets the timer for the first of these items, or for `other` if that is earlier. */
  arm(items: readonly Item[], other?: Instant): void {
    this.#takeOff();
    const now = this.#host.now();
    const due = items.map((item) => this.#due.get(item) ?? Number.POSITIVE_INFINITY);
    const first = Math.min(...due, other ?? Number.POSITIVE_INFINITY);
    const delay = Math.min(Math.max(0, first - now), longestTimer);
    this.#takeOff = this.#host.after(delay, this.#wake);
  }

  stop(): void {
    this.#takeOff();
  }
}
