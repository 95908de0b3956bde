/** Returns the seeds 1 to `count`, or only $SEED if it is set. */
export function seeds(count: number): number[] {
  const { SEED } = process.env;
  if (SEED !== undefined) return [Number(SEED)];
  return Array.from({ length: count }, (_, index) => index + 1);
}
