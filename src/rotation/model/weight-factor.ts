/**
 * Ratios such as 10:9 are never rounded if a scale factor up to this limit represents them exactly.
 */
const maxExactFactor = 10;

/** Maximum relative error of a member's weight after rounding. */
const tolerance = 0.05;

/**
 * Returns the smallest integer to which the weight `unit` can be scaled so that all `weights`,
 * scaled alike and rounded, keep their ratios. The result is at most `unit`.
 */
export function chooseWeightFactor(weights: Iterable<number>, unit: number): number {
  const distinct = [...new Set(weights)];
  const findFactor = (limit: number, maxError: number): number | undefined => {
    for (let factor = 1; factor <= limit; factor += 1) {
      const scaled = distinct.map((weight) => (weight * factor) / unit);
      if (scaled.every((exact) => Math.abs(Math.round(exact) - exact) <= maxError * exact))
        return factor;
    }
    return undefined;
  };
  return findFactor(maxExactFactor, 0) ?? findFactor(unit, tolerance) ?? unit;
}
