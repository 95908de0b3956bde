/** Returns the seeds 1 to `count`, or only $SEED if it is set. */
export function seeds(count: number): number[] {
  const { SEED } = process.env;
  if (SEED !== undefined) return [Number(SEED)];
  return Array.from({ length: count }, (_, index) => index + 1);
}

/**
 * Returns how many of a slow test's `count` seeds or generated inputs to run: all of them with
 * `CI=true`, which the CI scripts set, and otherwise a fifth, which keeps `npm test` quick.
 */
export function sampleSize(count: number): number {
  return process.env.CI === "true" ? count : Math.ceil(count / 5);
}

/** Returns the first {@link sampleSize} items of a list of seeds. */
export function sampleSeeds(list: readonly number[]): number[] {
  return list.slice(0, sampleSize(list.length));
}
