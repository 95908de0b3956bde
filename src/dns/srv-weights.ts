/** HAProxy divides an SRV weight by this number and rounds up to get the server's weight. */
const haproxyDivisor = 256;

const maxSrvWeight = 65_535;

/** Ratios whose largest term is at most this number, such as 10:9, are never rounded. */
const maxExactTerm = 10;

/** Maximum relative error of a member's weight after rounding. */
const tolerance = 0.05;

/**
 * Maps the weights of a name's members (1 to 256) to SRV weights.
 *
 * Only the ratio matters to clients, but the two proxies constrain the scale. HAProxy cannot tell
 * weights apart unless they differ by multiples of 256. nginx uses the weights as they are, and
 * `hash ... consistent` allocates 160 ring points per unit, which is 65 MB for a weight of 25,600.
 * The result is therefore the smallest multiples of 256 that preserve the ratio, or 1 if the weights
 * are equal.
 */
export function computeSrvWeights(weights: Iterable<number>): ReadonlyMap<number, number> {
  const distinct = [...new Set(weights)];
  const largest = Math.max(...distinct);
  const scale =
    findScale(distinct, largest, maxExactTerm, 0) ??
    findScale(distinct, largest, largest, tolerance) ??
    largest;
  const toSrvWeight = (weight: number): number =>
    Math.min(maxSrvWeight, Math.round((weight * scale) / largest) * haproxyDivisor);
  return new Map(distinct.map((weight) => [weight, scale === 1 ? 1 : toSrvWeight(weight)]));
}

/**
 * Returns the smallest number up to `limit` to which `largest` can be scaled so that every weight is
 * within `maxError` of an integer.
 */
function findScale(
  weights: readonly number[],
  largest: number,
  limit: number,
  maxError: number,
): number | undefined {
  for (let scale = 1; scale <= limit; scale += 1) {
    const scaled = weights.map((weight) => (weight * scale) / largest);
    if (scaled.every((exact) => Math.abs(Math.round(exact) - exact) <= maxError * exact)) {
      return scale;
    }
  }
  return undefined;
}
