import { OwnedRecordMap, type RecordMap } from "../base/record-map.js";
import type { MemberRecord } from "./member.js";
import { defaultPushPullCodec, type PushPullCodec } from "./push-pull-codec.js";

/**
 * Where a member keeps what it knows of the others. It may be filled from the beginning, ourselves included,
 * and share what it has with other members of the process.
 */
export interface MemberStore {
  readonly records: RecordMap<MemberRecord>;
  /** The same members in the order in which they are probed. */
  readonly ring: Ring;
  readonly codec: PushPullCodec;
}

/** Members at places from 0 on, which can be changed in pairs. */
export interface Ring {
  readonly length: number;
  at(place: number): MemberRecord;
  swap(one: number, other: number): void;
  /** Puts a member at the end. */
  push(record: MemberRecord): void;
  /** Drops those that `keep` does not want; the order of the others may change. */
  retain(keep: (record: MemberRecord) => boolean): void;
}

/** All members in an array. */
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

/** A store of our own that is empty. */
export function emptyStore(): MemberStore {
  return { records: new OwnedRecordMap(), ring: new ArrayRing(), codec: defaultPushPullCodec };
}
