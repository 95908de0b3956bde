/** The only source of randomness in the protocol core. */
export interface RandomSource {
  /** Returns a number in [0, 1) with at least 32 random bits. */
  next(): number;
}

/** Returns a random integer in [0, bound). `bound` must be at least 1. */
export function randomIntBelow(random: RandomSource, bound: number): number {
  return Math.floor(random.next() * bound);
}

/** Shuffles `items` in place (Fisher-Yates). */
export function shuffle<T>(random: RandomSource, items: T[]): void {
  for (let last = items.length - 1; last > 0; last -= 1) {
    const index = randomIntBelow(random, last + 1);
    const swapped = items[last] as T;
    items[last] = items[index] as T;
    items[index] = swapped;
  }
}

/**
 * A deterministic PRNG (sfc32) that yields the same sequence for the same seed on every platform.
 * It is not cryptographically secure.
 */
export class SeededRandom implements RandomSource {
  #a: number;
  #b: number;
  #c: number;
  #counter = 1;

  /**
   * `seed` is taken modulo 2^32. `stream` selects an independent sequence for members that share a
   * seed.
   */
  constructor(seed: number, stream = 0) {
    this.#a = seed >>> 0;
    this.#b = stream >>> 0;
    this.#c = 0x9e3779b9;
    for (let round = 0; round < 12; round += 1) this.next();
  }

  next(): number {
    const sum = (this.#a + this.#b + this.#counter) | 0;
    this.#counter = (this.#counter + 1) | 0;
    this.#a = this.#b ^ (this.#b >>> 9);
    this.#b = (this.#c + (this.#c << 3)) | 0;
    this.#c = ((this.#c << 21) | (this.#c >>> 11)) + sum;
    return (sum >>> 0) / 4_294_967_296;
  }
}

/**
 * Hashes a sequence of small integers to a well-distributed, platform-independent 32-bit value
 * (FNV-1a followed by {@link fmix32}).
 */
export function hash32(units: Iterable<number>, seed = 0): number {
  let hash = 0x811c9dc5 ^ seed;
  for (const unit of units) hash = Math.imul(hash ^ unit, 0x01000193);
  return fmix32(hash);
}

/** The MurmurHash3 finalizer, which makes every input bit affect all 32 output bits. */
export function fmix32(hash: number): number {
  const round1 = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  const round2 = Math.imul(round1 ^ (round1 >>> 13), 0xc2b2ae35);
  return (round2 ^ (round2 >>> 16)) >>> 0;
}
