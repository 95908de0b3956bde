import type { MemberRecordTable } from "../../base/record-map.ts";

/**
 * A map layered over a shared, immutable base map. It uses memory only for entries that differ from
 * the base.
 */
export class CopyOnWriteMap<Value> implements MemberRecordTable<Value> {
  readonly #base: ReadonlyMap<string, Value>;
  /** Entries that were added or that replace a base entry. */
  readonly #overrides = new Map<string, Value>();
  /** Keys of the base map that have been deleted. */
  readonly #deleted = new Set<string>();
  #size: number;

  constructor(base: ReadonlyMap<string, Value>) {
    this.#base = base;
    this.#size = base.size;
  }

  get size(): number {
    return this.#size;
  }

  get(name: string): Value | undefined {
    const override = this.#overrides.get(name);
    if (override !== undefined || this.#deleted.has(name)) return override;
    return this.#base.get(name);
  }

  /** Returns the entry only if it was set on this map, ignoring the base. */
  getOwn(name: string): Value | undefined {
    return this.#overrides.get(name);
  }

  /**
   * Returns an entry that is safe to mutate. The first call copies `shared`, and later calls return
   * the same copy.
   */
  getMutable(name: string, shared: Value): Value {
    const override = this.#overrides.get(name);
    if (override !== undefined) return override;
    const copy = { ...shared };
    this.set(name, copy);
    return copy;
  }

  /** Returns the entries that were set on this map, ignoring the base. */
  ownEntries(): Iterable<[string, Value]> {
    return this.#overrides.entries();
  }

  /** Returns the keys of the base map that have been deleted. */
  deletedKeys(): Iterable<string> {
    return this.#deleted;
  }

  set(name: string, value: Value): void {
    if (this.get(name) === undefined) this.#size += 1;
    this.#deleted.delete(name);
    this.#overrides.set(name, value);
  }

  delete(name: string): void {
    if (this.get(name) === undefined) return;
    this.#size -= 1;
    this.#overrides.delete(name);
    if (this.#base.has(name)) this.#deleted.add(name);
  }

  /** Iterates over the base entries in their original order, followed by the added entries. */
  *values(): Iterable<Value> {
    for (const [name, value] of this.#base) {
      if (!this.#deleted.has(name)) yield this.#overrides.get(name) ?? value;
    }
    for (const [name, value] of this.#overrides) if (!this.#base.has(name)) yield value;
  }
}
