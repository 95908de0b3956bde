import { distanceNanos } from "../base/coordinate-distance.js";
import { nanosPerMilli } from "../base/units.js";

/** Pairs by name, as the wire has them and as programs like to write them. */
export type StringRecord = Readonly<Record<string, string>>;

/**
 * What is known of a member: `alive`; `leaving` while it says goodbye; `left` on purpose; `failed`
 * without a word; `none` is not seen in practice.
 */
export type MemberStatus = "none" | "alive" | "leaving" | "left" | "failed";

/** A member of the cluster as it was when it was asked for; it does not change afterwards. */
export interface Member {
  /** Unique in the cluster. */
  readonly name: string;
  /** The IP address where it is reached, such as `10.0.0.5` or `fd00::5`. */
  readonly address: string;
  /** The port of its gossip. */
  readonly port: number;
  /** An object without prototype, so that only tags are found in it. */
  readonly tags: StringRecord;
  readonly status: MemberStatus;
}

/**
 * Which members are wanted: those that match everything given. Patterns are RE2 expressions that
 * must match the whole text, as those of `gossipd members`.
 */
export interface MemberFilter {
  readonly name?: string | undefined;
  readonly status?: string | undefined;
  /** Patterns for the values, by tag. */
  readonly tags?: StringRecord | undefined;
}

/** Numbers and facts as texts, by section, in the words of `gossipd info`. */
export type Stats = Readonly<Record<string, StringRecord>>;

/** Where a member is in Vivaldi's space of round-trip times: in seconds, but for `error`. */
export interface Coordinate {
  /** Of eight dimensions. */
  readonly vec: readonly number[];
  /** What the way into the network takes, in addition to the distance. */
  readonly height: number;
  /** What straight distances miss. */
  readonly adjustment: number;
  /** How sure the member is of it, from 1.5 downwards. */
  readonly error: number;
}

/** The estimated round-trip time in milliseconds; undefined unless both are known and of one space. */
export function estimatedRtt(
  one: Coordinate | undefined,
  other: Coordinate | undefined,
): number | undefined {
  if (one === undefined || other === undefined) return undefined;
  if (one.vec.length !== other.vec.length) return undefined;
  return distanceNanos(one, other) / nanosPerMilli;
}
