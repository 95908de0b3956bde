import { OwnedRecordMap, type RecordMap } from "../base/record-map.js";
import type { MemberRecord } from "./member.js";
import { defaultPushPullCodec, type PushPullCodec } from "./push-pull-codec.js";

/**
 * Backing storage for the member table. It may be prepopulated, including the local node, and may
 * share records with other nodes in the same process.
 */
export interface MemberStore {
  readonly records: RecordMap<MemberRecord>;
  /** The same members as in `records`, in probe order. */
  readonly ring: Ring;
  readonly codec: PushPullCodec;
}

/** An indexable list of members that can be shuffled in place to produce the probe order. */
export interface Ring {
  readonly length: number;
  at(place: number): MemberRecord;
  swap(one: number, other: number): void;
  /** Appends a member. */
  push(record: MemberRecord): void;
  /** Removes the members for which `keep` returns false. The remaining members may be reordered. */
  retain(keep: (record: MemberRecord) => boolean): void;
}

/** A {@link ProbeRing} backed by a plain array. */
class ArrayRing implements Ring {
  #records: MemberRecord[] = [];

  get length(): number {
    return this.#records.length;
  }

  at(place: number): MemberRecord {
    return this.#records[place] as MemberRecord;
  }

  swap(one: number, other: number): void {
    const held = this.at(one);
    this.#records[one] = this.at(other);
    this.#records[other] = held;
  }

  push(record: MemberRecord): void {
    this.#records.push(record);
  }

  retain(keep: (record: MemberRecord) => boolean): void {
    this.#records = this.#records.filter(keep);
  }
}

/** Creates an empty, unshared store. */
export function emptyStore(): MemberStore {
  return { records: new OwnedRecordMap(), ring: new ArrayRing(), codec: defaultPushPullCodec };
}
