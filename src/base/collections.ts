// Helpers for arrays and maps.

/**
 * Groups items by key, preserving their order. Stands in for `Map.groupBy`, which Node.js 20 lacks.
 */
export function groupBy<Item, Key>(items: Iterable<Item>, keyOf: (item: Item) => Key) {
  const groups = new Map<Key, [Item, ...Item[]]>();
  for (const item of items) {
    const key = keyOf(item);
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [item]);
    else group.push(item);
  }
  return groups;
}

/** Counts how often each string occurs. Keys are ordered by first occurrence. */
export function occurrences(texts: readonly string[]): Map<string, number> {
  const counts = new Map<string, number>();
  for (const text of texts) counts.set(text, (counts.get(text) ?? 0) + 1);
  return counts;
}

/**
 * Returns the first index in [`from`, `to`) that satisfies `predicate`, or `to` if there is none.
 * The predicate must be monotonic: once true, it stays true for all later indexes.
 */
export function firstIndex(from: number, to: number, holds: (index: number) => boolean): number {
  let low = from;
  let high = to;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (holds(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}

/**
 * Inserts `key` as the most recently used entry of `map`, and evicts the oldest entry if the size
 * then exceeds `capacity`.
 */
export function setNewest<Key, Value>(map: Map<Key, Value>, key: Key, value: Value, most: number) {
  map.delete(key);
  map.set(key, value);
  if (map.size > most) map.delete(map.keys().next().value as Key);
}

/**
 * Memoizes `compute` by object identity. Results are held in a WeakMap, so they live only as long
 * as their key.
 */
export function oncePer<Key extends object, Value extends object>(derive: (key: Key) => Value) {
  const derived = new WeakMap<Key, Value>();
  return (key: Key): Value => {
    const known = derived.get(key);
    if (known !== undefined) return known;
    const value = derive(key);
    derived.set(key, value);
    return value;
  };
}
