import type { RecordMap } from "../../base/record-map.js";

/**
 * A map layered over a shared, immutable base map. It uses memory only for entries that differ from
 * the base.
 */
export class Overlay<Value> implements RecordMap<Value> {
  readonly #base: ReadonlyMap<string, Value>;
  /** Entries that were added or that replace a base entry. */
  readonly #own = new Map<string, Value>();
  /** Keys of the base map that have been deleted. */
  readonly #gone = new Set<string>();
  #size: number;

  constructor(base: ReadonlyMap<string, Value> = new Map()) {
    this.#base = base;
    this.#size = base.size;
  }

  get size(): number {
    return this.#size;
  }

  get(name: string): Value | undefined {
    const own = this.#own.get(name);
    if (own !== undefined || this.#base.size === 0 || this.#gone.has(name)) return own;
    return this.#base.get(name);
  }

  /** Returns the entry only if it was set on this map, ignoring the base. */
  own(name: string): Value | undefined {
    return this.#own.get(name);
  }

  /**
   * Returns an entry that is safe to mutate. The first call copies `shared`, and later calls return
   * the same copy.
   */
  writable(name: string, shared: Value): Value {
    const own = this.#own.get(name);
    if (own !== undefined) return own;
    const copy = { ...shared };
    this.set(name, copy);
    return copy;
  }

  /** Returns the entries that were set on this map, ignoring the base. */
  ownEntries(): Iterable<[string, Value]> {
    return this.#own.entries();
  }

  /** Returns the keys of the base map that have been deleted. */
  goneNames(): Iterable<string> {
    return this.#gone;
  }

  set(name: string, value: Value): void {
    if (this.get(name) === undefined) this.#size += 1;
    this.#gone.delete(name);
    this.#own.set(name, value);
  }

  delete(name: string): void {
    if (this.get(name) === undefined) return;
    this.#size -= 1;
    this.#own.delete(name);
    if (this.#base.has(name)) this.#gone.add(name);
  }

  /** Iterates over the base entries in their original order, followed by the added entries. */
  values(): Iterable<Value> {
    return this.#base.size === 0 ? this.#own.values() : this.#merged();
  }

  *#merged(): Iterable<Value> {
    for (const [name, value] of this.#base) {
      if (!this.#gone.has(name)) yield this.#own.get(name) ?? value;
    }
    for (const [name, value] of this.#own) if (!this.#base.has(name)) yield value;
  }
}
