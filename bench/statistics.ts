/**
 * Returns the median, averaging the two middle values for an even count. Returns NaN for an empty
 * list.
 */
export function median(values: readonly number[]): number {
  const sorted = sortAscending(values);
  const [low, high] = [Math.floor((sorted.length - 1) / 2), Math.ceil((sorted.length - 1) / 2)];
  return ((sorted[low] ?? Number.NaN) + (sorted[high] ?? Number.NaN)) / 2;
}

export interface Summary {
  readonly median: number;
  readonly min: number;
  readonly max: number;
  readonly count: number;
}

/** Returns undefined for an empty list. */
export function summarize(values: readonly number[]): Summary | undefined {
  const sorted = sortAscending(values);
  const [min, max] = [sorted[0], sorted.at(-1)];
  if (min === undefined || max === undefined) return undefined;
  return { median: median(values), min, max, count: values.length };
}

/** Returns `value / base`. 0/0 is 1, and any other division by zero is undefined. */
export function ratio(value: number, base: number): number | undefined {
  if (value === base) return 1;
  return base === 0 ? undefined : value / base;
}

function sortAscending(values: readonly number[]): number[] {
  return [...values].sort((a, b) => a - b);
}
