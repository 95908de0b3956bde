/**
 * Returns the nearest-rank quantile of `total` values, of which `sorted` holds those that were
 * observed. Returns undefined if the rank falls among the missing values.
 */
export function computeQuantile(
  sorted: ArrayLike<number>,
  fraction: number,
  total = sorted.length,
): number | undefined {
  // The epsilon guards against floating-point error pushing an exact rank up by one.
  const rank = Math.max(1, Math.ceil(fraction * total - 1e-9));
  return sorted[rank - 1];
}

/**
 * The time at each percentile from 0 (the first value) to 100, or undefined where it was never
 * reached.
 */
export type PercentileCurve = readonly (number | undefined)[];

export function toPercentileCurve(
  sorted: ArrayLike<number>,
  total = sorted.length,
): PercentileCurve {
  return Array.from({ length: 101 }, (_, percent) => computeQuantile(sorted, percent / 100, total));
}

export type MedianMinMax = ReturnType<typeof computeMedianMinMax>;

/**
 * Returns the median, minimum and maximum of several runs. Missing values count as infinitely
 * large.
 */
export function computeMedianMinMax(values: readonly (number | undefined)[]) {
  const sorted = sortDefinedValues(values);
  return {
    median: computeQuantile(sorted, 0.5, values.length),
    least: sorted[0],
    most: computeQuantile(sorted, 1, values.length),
  };
}

/** Returns the main percentiles of `values`. Missing values count as infinitely large. */
export function computePercentiles(values: readonly (number | undefined)[]) {
  const sorted = sortDefinedValues(values);
  const count = values.length;
  return {
    count,
    missing: count - sorted.length,
    median: computeQuantile(sorted, 0.5, count),
    p90: computeQuantile(sorted, 0.9, count),
    p99: computeQuantile(sorted, 0.99, count),
    max: computeQuantile(sorted, 1, count),
  };
}

/** Returns the defined values in ascending order. */
export function sortDefinedValues(values: readonly (number | undefined)[]): number[] {
  return values.filter((value) => value !== undefined).sort((a, b) => a - b);
}

export function sumBy<Item>(items: readonly Item[], amount: (item: Item) => number): number {
  return items.reduce((sum, item) => sum + amount(item), 0);
}
