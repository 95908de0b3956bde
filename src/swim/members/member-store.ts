import { type MemberRecordTable, UnsharedMemberRecordTable } from "../../base/record-map.ts";
import type { MemberRecord } from "./member.ts";
import { defaultPushPullCodec, type PushPullCodec } from "./push-pull-codec.ts";

/**
 * Backing storage for the member table. It may be prepopulated, including the local node, and may
 * share records with other nodes in the same process.
 */
export interface MemberStore {
  readonly records: MemberRecordTable<MemberRecord>;
  /** The same members as in `records`, in probe order. */
  readonly ring: ProbeOrderList;
  readonly codec: PushPullCodec;
}

/** An indexable list of members that can be shuffled in place to produce the probe order. */
export interface ProbeOrderList {
  readonly length: number;
  at(index: number): MemberRecord;
  swap(a: number, b: number): void;
  /** Appends a member. */
  push(record: MemberRecord): void;
  /** Removes the last member. */
  pop(): void;
  /** Releases the memory used to track the current order. The members may be reordered. */
  compact(): void;
}

/** A {@link ProbeOrderList} backed by a plain array. */
class ArrayRing implements ProbeOrderList {
  readonly #records: MemberRecord[] = [];

  get length(): number {
    return this.#records.length;
  }

  at(index: number): MemberRecord {
    return this.#records[index] as MemberRecord;
  }

  swap(a: number, b: number): void {
    const swapped = this.at(a);
    this.#records[a] = this.at(b);
    this.#records[b] = swapped;
  }

  push(record: MemberRecord): void {
    this.#records.push(record);
  }

  pop(): void {
    this.#records.pop();
  }

  compact(): void {}
}

/** Creates an empty, unshared store. */
export function createMemberStore(): MemberStore {
  return {
    records: new UnsharedMemberRecordTable(),
    ring: new ArrayRing(),
    codec: defaultPushPullCodec,
  };
}
