import { binarySearch } from "../../base/collections.ts";
import type { Bytes } from "../../base/units.ts";
import { bytesEqualNative, concatBytes } from "../../wire/bytes.ts";

/**
 * A list of pre-encoded values in one contiguous buffer, shared by many nodes. The values are
 * encoded once, sent without copying, and recognized by a byte comparison when a peer sends them.
 */
export class PreEncodedList {
  readonly #bytes: Bytes;
  /** Start offset of each value, followed by the end offset of the last one. */
  readonly #offsets: Float64Array;

  constructor(values: readonly Bytes[]) {
    this.#bytes = concatBytes(values);
    this.#offsets = new Float64Array(values.length + 1);
    for (const [index, { length }] of values.entries()) {
      this.#offsets[index + 1] = this.offsetAt(index) + length;
    }
  }

  get length(): number {
    return this.#offsets.length - 1;
  }

  offsetAt(index: number): number {
    return this.#offsets[index] as number;
  }

  /**
   * Returns the encoded list as chunks, with `changes` applied. The changes must be sorted by
   * index.
   */
  withChanges(changes: readonly PreEncodedListPatch[]): Bytes[] {
    const chunks: Bytes[] = [];
    let from = 0;
    for (const { bytes, index } of changes) {
      chunks.push(this.#bytes.subarray(from, this.offsetAt(index)), bytes);
      from = this.offsetAt(index + 1);
    }
    chunks.push(this.#bytes.subarray(from));
    return chunks;
  }

  /** Returns true if `bytes` contains the values [`first`, `endIndex`) at `position`. */
  matchesAt(bytes: Bytes, position: number, first: number, endIndex: number): boolean {
    const [start, end] = [this.offsetAt(first), this.offsetAt(endIndex)];
    const candidate = bytes.subarray(position, position + end - start);
    return bytesEqualNative(this.#bytes.subarray(start, end), candidate);
  }
}

/** Replaces the value at one index of a {@link PreEncodedList}. Empty `bytes` remove the value. */
export interface PreEncodedListPatch {
  readonly index: number;
  readonly bytes: Bytes;
}

/**
 * Matches a peer's message against a {@link PreEncodedList}, so that runs of identical values can
 * be skipped without decoding. The values are expected in list order, but the peer may have
 * inserted or replaced some.
 */
export class PreEncodedListMatcher {
  readonly #list: PreEncodedList;
  readonly #indexOf: (name: string) => number | undefined;
  /**
   * Ascending indexes at which the local state differs from the list. The values there must be
   * decoded.
   */
  readonly #changed: readonly number[];
  #nextChange = 0;
  /** Index of the next expected value. */
  #index = 0;

  constructor(
    list: PreEncodedList,
    indexOf: (name: string) => number | undefined,
    changed: readonly number[],
  ) {
    this.#list = list;
    this.#indexOf = indexOf;
    this.#changed = changed;
  }

  /**
   * Returns the number of list values (at most `maxCount`) that match at `position`, and their size
   * in bytes.
   */
  match(bytes: Bytes, position: number, maxCount: number): { count: number; size: number } {
    const list = this.#list;
    const first = this.#index;
    let endIndex = Math.min(this.#findRunEnd(bytes.length - position), first + maxCount);
    // Usually the whole run matches. Otherwise, halve it until a matching prefix is found.
    while (endIndex > first && !list.matchesAt(bytes, position, first, endIndex)) {
      endIndex = first + ((endIndex - first) >> 1);
    }
    this.#index = endIndex;
    return { count: endIndex - first, size: list.offsetAt(endIndex) - list.offsetAt(first) };
  }

  /** Resumes matching after the value for `name`, which the caller had to decode. */
  advancePast(name: string): void {
    const index = this.#indexOf(name);
    if (index === undefined) return;
    if (index < this.#index) this.#nextChange = 0;
    this.#index = index + 1;
  }

  /** Returns the end index of the longest run that has no local change and fits in `maxBytes`. */
  #findRunEnd(maxBytes: number): number {
    const list = this.#list;
    while ((this.#changed[this.#nextChange] ?? list.length) < this.#index) this.#nextChange += 1;
    const low = this.#index;
    const high = Math.min(this.#changed[this.#nextChange] ?? list.length, list.length);
    const limit = list.offsetAt(low) + maxBytes;
    if (list.offsetAt(high) <= limit) return high;
    return binarySearch(low, high, (index) => list.offsetAt(index + 1) > limit);
  }
}
