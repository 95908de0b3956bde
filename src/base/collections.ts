// What the language lacks for lists and maps.

/** The items by their keys, all in the order in which they came: `Map.groupBy`, which Node.js 20 lacks. */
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

/** How often each text is there, in the order in which they first are. */
export function occurrences(texts: readonly string[]): Map<string, number> {
  const counts = new Map<string, number>();
  for (const text of texts) counts.set(text, (counts.get(text) ?? 0) + 1);
  return counts;
}

/** The first index in [`from`, `to`) of which `holds` is true, or else `to`. It has to hold of all later ones too. */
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

/** Sets `key` as the newest entry of `map`; if that makes more than `most`, the oldest one is forgotten. */
export function setNewest<Key, Value>(map: Map<Key, Value>, key: Key, value: Value, most: number) {
  map.delete(key);
  map.set(key, value);
  if (map.size > most) map.delete(map.keys().next().value as Key);
}

/** `derive`, but it runs once for each object, and gives the same result for as long as that object lives. */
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
