import type { Millis } from "../../base/units.js";

/**
 * Tracks when the managed blocks last changed, across all versions of the file that gossipd
 * has read or rendered. An edit outside the blocks changes the file's timestamps, but not this time.
 */
export class BlockChangeTracker {
  /** Wall-clock time, so that it is comparable with file timestamps and process start times. */
  unchangedSince: Millis = Number.POSITIVE_INFINITY;
  readonly #hashBlocks: (text: string) => string | undefined;
  #text: string | undefined;
  #hash: string | undefined;

  /** `hashBlocks` returns undefined for a text without valid blocks. */
  constructor(hashBlocks: (text: string) => string | undefined) {
    this.#hashBlocks = hashBlocks;
  }

  record(text: string): void {
    if (text === this.#text) return;
    const hash = this.#hashBlocks(text);
    if (hash !== this.#hash) this.unchangedSince = Date.now();
    this.#text = text;
    this.#hash = hash;
  }
}
