/**
 * The fields of a Vivaldi coordinate that are needed to compute a distance. All values are in
 * seconds.
 */
export interface VivaldiPosition {
  readonly vec: readonly number[];
  readonly height: number;
  readonly adjustment: number;
}

/**
 * Returns the Vivaldi distance in seconds, ignoring the adjustment terms. Both vectors must have
 * the same dimensionality.
 */
export function computeRawVivaldiDistance(a: VivaldiPosition, b: VivaldiPosition): number {
  // This function is called several times for every probe ack, so avoid allocating intermediate
  // arrays.
  const length = a.vec.length;
  let sum = 0;
  for (let index = 0; index < length; index += 1) {
    const delta = (a.vec[index] as number) - (b.vec[index] as number);
    sum += delta * delta;
  }
  return Math.sqrt(sum) + a.height + b.height;
}

/** Returns the estimated round-trip time in whole nanoseconds. */
export function estimateRttNanos(a: VivaldiPosition, b: VivaldiPosition): number {
  const raw = computeRawVivaldiDistance(a, b);
  const adjusted = raw + a.adjustment + b.adjustment;
  return Math.trunc((adjusted > 0 ? adjusted : raw) * 1e9);
}
