import { distanceNanos, rawDistance } from "../base/coordinate-distance.js";
import type { Random } from "../base/random.js";
import { type Millis, nanosPerMilli } from "../base/units.js";
import type { CoordinateMessage } from "../wire/serf-codec.js";

/** A point in Vivaldi's space of round-trip times: all in seconds but `error`, which has no unit. */
export type Coordinate = CoordinateMessage;

/** What a stock agent uses, and what `coordinates.json` was recorded with. */
const vivaldi = {
  dimensions: 8,
  errorMax: 1.5,
  /** How far one observation may move our confidence, and us (Vivaldi, figure 4). */
  ce: 0.25,
  cc: 0.25,
  adjustmentWindow: 20,
  heightMin: 1e-5,
  latencyFilter: 3,
  gravityRho: 150,
  /** Closer than this is the same point; also the shortest time that is believed, in seconds. */
  zeroThreshold: 1e-6,
} as const;

/**
 * The farthest that any part of a coordinate may be from zero, in seconds: the longest round-trip
 * time that is believed. Serf only refuses what is no number, so that a single forged ack can throw
 * a member out of the space; no honest coordinate comes near this.
 */
const farthest = 10;

/** A longer round trip than this says nothing about distance. */
const maxRtt: Millis = 10_000;

/** Where every member starts. Each gets a copy of its own: the library hands it to programs, which may write to it. */
export function freshCoordinate(): Coordinate {
  const vec = new Array<number>(vivaldi.dimensions).fill(0);
  return { vec, error: vivaldi.errorMax, adjustment: 0, height: vivaldi.heightMin };
}

const origin = freshCoordinate();

export interface CoordinateCounters {
  /** Observations that changed nothing: implausible coordinate or round-trip time. */
  rejected: number;
  /** Round trips that took no measurable time. */
  zeroRtt: number;
  /** How often our own coordinate stopped making sense and we began anew. */
  resets: number;
}

/** Our place in Vivaldi's space, moved a little by every direct ping. */
export class CoordinateClient {
  readonly #self: string;
  readonly #random: Random;
  #coordinate: Coordinate;
  readonly #adjustments = new Array<number>(vivaldi.adjustmentWindow).fill(0);
  #adjustmentIndex = 0;
  /** The last three round-trip times to each member, in seconds; a member's go when it is forgotten. */
  readonly #latencies = new Map<string, number[]>();
  /** What each member last said, ours included; a member's goes when it is forgotten. */
  readonly #known = new Map<string, Coordinate>();

  readonly counters: CoordinateCounters = { rejected: 0, zeroRtt: 0, resets: 0 };

  constructor(self: string, random: Random, start = freshCoordinate()) {
    this.#self = self;
    this.#random = random;
    this.#coordinate = start;
    this.#known.set(self, start);
  }

  /** Members of which a coordinate is known, ourselves included. */
  get size(): number {
    return this.#known.size;
  }

  /** Our own coordinate, as acks carry it. */
  get coordinate(): Coordinate {
    return this.#coordinate;
  }

  /** Takes in that a ping of `node`, which says it is at `other`, took `rtt`. */
  update(node: string, other: Coordinate, rtt: Millis): void {
    const nanos = Math.round(rtt * nanosPerMilli);
    if (!isPlausible(other) || !(nanos >= 0 && nanos <= maxRtt * nanosPerMilli)) {
      this.counters.rejected += 1;
      return;
    }
    if (nanos === 0) this.counters.zeroRtt += 1;
    const seconds = this.#filterLatency(node, nanosToSeconds(nanos));
    this.#updateVivaldi(other, seconds);
    this.#updateAdjustment(other, seconds);
    this.#updateGravity();
    if (!isPlausible(this.#coordinate)) this.#reset();
    this.#known.set(node, other);
    this.#known.set(this.#self, this.#coordinate);
  }

  /** The coordinate that `node` last had; ours is known from the start. */
  known(node: string): Coordinate | undefined {
    return this.#known.get(node);
  }

  /** The estimated round-trip time between two members; undefined unless both are known. */
  rtt(one: string, other: string): Millis | undefined {
    const from = this.#known.get(one);
    const to = this.#known.get(other);
    if (from === undefined || to === undefined) return undefined;
    return distanceNanos(from, to) / nanosPerMilli;
  }

  forget(node: string): void {
    this.#latencies.delete(node);
    this.#known.delete(node);
  }

  /** The upper median of the last few round-trip times, against single outliers. */
  #filterLatency(node: string, seconds: number): number {
    const samples = this.#latencies.get(node) ?? [];
    this.#latencies.set(node, samples);
    samples.push(seconds);
    if (samples.length > vivaldi.latencyFilter) samples.shift();
    const [first, second = first, third] = samples as [number, number?, number?];
    const greater = Math.max(first, second);
    if (third === undefined) return greater;
    return Math.max(Math.min(first, second), Math.min(greater, third));
  }

  /** Vivaldi, figure 4: the more certain the other is, the further we move. */
  #updateVivaldi(other: Coordinate, measured: number): void {
    const { ce, cc, errorMax, zeroThreshold } = vivaldi;
    const own = this.#coordinate;
    const distance = nanosToSeconds(distanceNanos(own, other));
    const rtt = Math.max(measured, zeroThreshold);
    const wrongness = Math.abs(distance - rtt) / rtt;
    const weight = own.error / Math.max(own.error + other.error, zeroThreshold);
    const error = Math.min(ce * weight * wrongness + own.error * (1 - ce * weight), errorMax);
    const force = cc * weight * (rtt - distance);
    const { adjustment, height, vec } = own;
    this.#coordinate = applyForce({ vec, error, adjustment, height }, force, other, this.#random);
  }

  /** What straight distances miss, averaged over the last observations (Lee et al., TON 18.1). */
  #updateAdjustment(other: Coordinate, measured: number): void {
    this.#adjustments[this.#adjustmentIndex] = measured - rawDistance(this.#coordinate, other);
    this.#adjustmentIndex = (this.#adjustmentIndex + 1) % vivaldi.adjustmentWindow;
    let sum = 0;
    for (const sample of this.#adjustments) sum += sample;
    const { error, height, vec } = this.#coordinate;
    const adjustment = sum / (2 * vivaldi.adjustmentWindow);
    this.#coordinate = { vec, error, adjustment, height };
  }

  /** Keeps the whole cluster from drifting away from the origin (Ledlie et al., NSDI 2007). */
  #updateGravity(): void {
    const distance = nanosToSeconds(distanceNanos(origin, this.#coordinate));
    const share = distance / vivaldi.gravityRho;
    this.#coordinate = applyForce(this.#coordinate, -share * share, origin, this.#random);
  }

  #reset(): void {
    this.counters.resets += 1;
    this.#coordinate = freshCoordinate();
    this.#adjustments.fill(0);
    this.#adjustmentIndex = 0;
  }
}

/** False for a coordinate of another dimension, or with a part that is no number or absurd. */
export function isPlausible(coordinate: Coordinate): boolean {
  return (
    coordinate.vec.length === vivaldi.dimensions &&
    coordinate.vec.every((part) => Math.abs(part) <= farthest) &&
    Math.abs(coordinate.adjustment) <= farthest &&
    coordinate.height >= 0 &&
    coordinate.height <= farthest &&
    coordinate.error >= 0 &&
    coordinate.error < Number.POSITIVE_INFINITY
  );
}

/** Whole nanoseconds in seconds, rounded as Go rounds them: the sum of seconds and fraction. */
function nanosToSeconds(nanos: number): number {
  const fraction = nanos % 1e9;
  return (nanos - fraction) / 1e9 + fraction / 1e9;
}

/** `coordinate` pushed away from `other` by `force` seconds; drawn towards it if that is negative. */
function applyForce(
  coordinate: Coordinate,
  force: number,
  other: Coordinate,
  random: Random,
): Coordinate {
  const { adjustment, error, vec: from } = coordinate;
  const offset = from.map((part, index) => part - (other.vec[index] as number));
  const distance = magnitude(offset);
  const isApart = distance > vivaldi.zeroThreshold;
  const direction = isApart ? offset : anyDirection(random);
  const toUnit = 1 / (isApart ? distance : magnitude(direction));
  const vec = from.map((part, index) => part + (direction[index] as number) * toUnit * force);
  let { height } = coordinate;
  if (isApart) {
    height = Math.max(((height + other.height) * force) / distance + height, vivaldi.heightMin);
  }
  return { vec, error, adjustment, height };
}

/** For two that are at the same point; never of length zero. */
function anyDirection(random: Random): readonly number[] {
  const any = origin.vec.map(() => random.next() - 0.5);
  return magnitude(any) > vivaldi.zeroThreshold ? any : origin.vec.with(0, 1);
}

function magnitude(vec: readonly number[]): number {
  return Math.sqrt(vec.reduce((sum, part) => sum + part * part, 0));
}
