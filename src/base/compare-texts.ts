/** Compares strings by UTF-16 code unit, so the order does not depend on the locale. */
export function compareTexts(one: string, other: string): number {
  if (one === other) return 0;
  return one < other ? -1 : 1;
}

export function byName(one: { readonly name: string }, other: { readonly name: string }): number {
  return compareTexts(one.name, other.name);
}

/** Returns the entries sorted by key. */
export function sortedByKey<Value>(entries: Iterable<[string, Value]>): [string, Value][] {
  return [...entries].sort(([one], [other]) => compareTexts(one, other));
}
