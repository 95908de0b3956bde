/**
 * The fields of a Vivaldi coordinate that are needed to compute a distance. All values are in
 * seconds.
 */
export interface Position {
  readonly vec: readonly number[];
  readonly height: number;
  readonly adjustment: number;
}

/**
 * Returns the Vivaldi distance in seconds, ignoring the adjustment terms. Both vectors must have
 * the same dimensionality.
 */
export function rawDistance(one: Position, other: Position): number {
  // This runs four times per ack, so avoid allocating intermediate arrays.
  const length = one.vec.length;
  let sum = 0;
  for (let index = 0; index < length; index += 1) {
    const part = (one.vec[index] as number) - (other.vec[index] as number);
    sum += part * part;
  }
  return Math.sqrt(sum) + one.height + other.height;
}

/** Returns the estimated round-trip time in whole nanoseconds. */
export function distanceNanos(one: Position, other: Position): number {
  const raw = rawDistance(one, other);
  const adjusted = raw + one.adjustment + other.adjustment;
  return Math.trunc((adjusted > 0 ? adjusted : raw) * 1e9);
}
