import { estimateRttNanos } from "../base/cluster/coordinate-distance.ts";
import { nanosPerMilli } from "../base/units.ts";

/** String key-value pairs as a plain object. */
export type StringRecord = Readonly<Record<string, string>>;

/**
 * Status of a member: `alive`, `leaving` (a graceful leave is in progress), `left` (it left
 * gracefully) or `failed` (it stopped responding). The type also includes `none`, but agents do not
 * report this status in practice.
 */
export type MemberStatus = "none" | "alive" | "leaving" | "left" | "failed";

/** An immutable snapshot of a cluster member. */
export interface Member {
  /** Node name, unique in the cluster. */
  readonly name: string;
  /** Advertised IP address, such as `10.0.0.5` or `fd00::5`. */
  readonly address: string;
  /** Gossip port. */
  readonly port: number;
  /** The member's tags. The object has a null prototype, so it has no inherited keys. */
  readonly tags: StringRecord;
  /** Membership status, as seen by the agent. */
  readonly status: MemberStatus;
}

/**
 * A filter that selects the members that match all of the specified patterns. As in
 * `gossipd members`, patterns are RE2 regular expressions that must match the entire value.
 */
export interface MemberFilter {
  /** Pattern for the member name. */
  readonly name?: string | undefined;
  /** Pattern for the status, such as `alive` or `left|failed`. */
  readonly status?: string | undefined;
  /** Patterns for tag values, keyed by tag name. */
  readonly tags?: StringRecord | undefined;
}

/** Agent statistics as strings, with the same sections and keys as `gossipd info`. */
export type Stats = Readonly<Record<string, StringRecord>>;

/**
 * A Vivaldi network coordinate, used to estimate round-trip times. All fields except `error` are in
 * seconds.
 */
export interface Coordinate {
  /** Position in eight-dimensional Euclidean space. */
  readonly vec: readonly number[];
  /** Latency of the member's access link, which is added to the Euclidean distance. */
  readonly height: number;
  /** Offset that corrects for latency that the Euclidean model does not capture. */
  readonly adjustment: number;
  /** Error estimate. It starts at 1.5 and decreases as confidence in the coordinate grows. */
  readonly error: number;
}

/**
 * Returns the estimated round-trip time in milliseconds, or undefined if a coordinate is missing or
 * the dimensions differ.
 */
export function estimateRtt(
  a: Coordinate | undefined,
  b: Coordinate | undefined,
): number | undefined {
  if (a === undefined || b === undefined) return undefined;
  if (a.vec.length !== b.vec.length) return undefined;
  return estimateRttNanos(a, b) / nanosPerMilli;
}
