import { binarySearch } from "../../base/collections.js";
import type { Bytes } from "../../base/units.js";
import { concatBytes, sameContents } from "../../wire/plain-bytes.js";

/**
 * A list of pre-encoded values in one contiguous buffer, shared by many nodes. The values are
 * encoded once, sent without copying, and recognized by a byte comparison when a peer sends them.
 */
export class EncodedList {
  readonly #bytes: Bytes;
  /** Start offset of each value, followed by the end offset of the last one. */
  readonly #starts: Float64Array;

  constructor(values: readonly Bytes[]) {
    this.#bytes = concatBytes(values);
    this.#starts = new Float64Array(values.length + 1);
    for (const [place, { length }] of values.entries()) {
      this.#starts[place + 1] = this.startOf(place) + length;
    }
  }

  get length(): number {
    return this.#starts.length - 1;
  }

  startOf(place: number): number {
    return this.#starts[place] as number;
  }

  /**
   * Returns the encoded list as chunks, with `changes` applied. The changes must be sorted by
   * index.
   */
  withChanges(changes: readonly ListChange[]): Bytes[] {
    const pieces: Bytes[] = [];
    let from = 0;
    for (const { bytes, place } of changes) {
      pieces.push(this.#bytes.subarray(from, this.startOf(place)), bytes);
      from = this.startOf(place + 1);
    }
    pieces.push(this.#bytes.subarray(from));
    return pieces;
  }

  /** Returns true if `bytes` contains the values [`first`, `endIndex`) at `position`. */
  isAt(bytes: Bytes, position: number, first: number, beyond: number): boolean {
    const [start, end] = [this.startOf(first), this.startOf(beyond)];
    const candidate = bytes.subarray(position, position + end - start);
    return sameContents(this.#bytes.subarray(start, end), candidate);
  }
}

/** Replaces the value at one index of an {@link EncodedList}. Empty `bytes` remove the value. */
export interface ListChange {
  readonly place: number;
  readonly bytes: Bytes;
}

/**
 * Matches a peer's message against an {@link EncodedList}, so that runs of identical values can be
 * skipped without decoding. The values are expected in list order, but the peer may have inserted
 * or replaced some.
 */
export class ListFinder {
  readonly #list: EncodedList;
  readonly #placeOf: (name: string) => number | undefined;
  /**
   * Ascending indexes at which the local state differs from the list. The values there must be
   * decoded.
   */
  readonly #changed: readonly number[];
  #nextChange = 0;
  /** Index of the next expected value. */
  #place = 0;

  constructor(
    list: EncodedList,
    placeOf: (name: string) => number | undefined,
    changed: readonly number[],
  ) {
    this.#list = list;
    this.#placeOf = placeOf;
    this.#changed = changed;
  }

  /**
   * Returns the number of list values (at most `maxCount`) that match at `position`, and their size
   * in bytes.
   */
  find(bytes: Bytes, position: number, most: number): { count: number; size: number } {
    const list = this.#list;
    const first = this.#place;
    let beyond = Math.min(this.#reach(bytes.length - position), first + most);
    // Usually the whole run matches. Otherwise, halve it until a matching prefix is found.
    while (beyond > first && !list.isAt(bytes, position, first, beyond)) {
      beyond = first + ((beyond - first) >> 1);
    }
    this.#place = beyond;
    return { count: beyond - first, size: list.startOf(beyond) - list.startOf(first) };
  }

  /** Resumes matching after the value for `name`, which the caller had to decode. */
  noteRead(name: string): void {
    const place = this.#placeOf(name);
    if (place === undefined) return;
    if (place < this.#place) this.#nextChange = 0;
    this.#place = place + 1;
  }

  /** Returns the end index of the longest run that has no local change and fits in `maxBytes`. */
  #reach(room: number): number {
    const list = this.#list;
    while ((this.#changed[this.#nextChange] ?? list.length) < this.#place) this.#nextChange += 1;
    const low = this.#place;
    const high = Math.min(this.#changed[this.#nextChange] ?? list.length, list.length);
    const limit = list.startOf(low) + room;
    if (list.startOf(high) <= limit) return high;
    return binarySearch(low, high, (place) => list.startOf(place + 1) > limit);
  }
}
