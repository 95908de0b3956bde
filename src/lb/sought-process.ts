import { type Instant, type Millis, minutes, seconds } from "../base/units.js";
import { entryOf, type ProcessEntry } from "../system/processes.js";

/** The pause before the next search for a process that was not found doubles each time, up to the last. */
const [firstPause, lastPause]: readonly [Millis, Millis] = [seconds(1), minutes(1)];

/** What is known of a process, for as long as it runs; then another one is looked for. A search may find none. */
export class SoughtProcess<Known extends { readonly process: ProcessEntry | undefined }> {
  readonly #seek: () => Promise<Known>;
  readonly #now: () => Instant;
  #known: Known | undefined;
  #pause = firstPause;
  #seekAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(seek: () => Promise<Known>, now: () => Instant) {
    this.#seek = seek;
    this.#now = now;
  }

  async find(): Promise<Known> {
    const known = this.#known;
    const was = known?.process;
    const holds = was ? (await entryOf(was.pid))?.id === was.id : this.#now() < this.#seekAt;
    if (known !== undefined && holds) return known;
    this.#known = await this.#seek();
    this.#pause = this.#known.process ? firstPause : Math.min(2 * this.#pause, lastPause);
    this.#seekAt = this.#now() + this.#pause;
    return this.#known;
  }

  /** Ends the pause: something shows that the process is there by now. */
  seekAnew(): void {
    this.#pause = firstPause;
    this.#seekAt = Number.NEGATIVE_INFINITY;
  }
}
