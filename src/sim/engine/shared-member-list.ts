import type { Address } from "../../base/cluster/address.ts";
import type { Instant } from "../../base/units.ts";
import type { SerfConfig, SerfStores } from "../../serf/config.ts";
import type { EmittedMemberState } from "../../serf/events.ts";
import {
  createVersionVector,
  type MembershipRecord,
  toSerfMember,
} from "../../serf/membership-record.ts";
import { encodeLocalTags } from "../../serf/tags.ts";
import { type MemberRecord, type SwimMember, toPushNodeState } from "../../swim/members/member.ts";
import type { MemberStore, ProbeOrderList } from "../../swim/members/member-store.ts";
import { CopyOnWriteMap } from "./copy-on-write-map.ts";
import { PreEncodedList } from "./encoded-list.ts";
import {
  createMemberStateEncodingCache,
  createSharedPushPullCodec,
  createSharedSerfStateCodec,
  encodeMemberState,
  encodeStatusLtime,
} from "./shared-state-codecs.ts";

/**
 * An initial member list, all alive, shared copy-on-write by every simulated node. Each node stores
 * only the records in which its view differs. Without sharing, 10,000 nodes would need 100 million
 * records.
 */
export class SharedMemberList {
  /** The shared records. They are frozen; a node copies a record before changing it. */
  readonly records: readonly Readonly<MemberRecord>[];
  readonly #byName: ReadonlyMap<string, MemberRecord>;
  readonly #states: PreEncodedList;
  readonly #indices: ReadonlyMap<string, number>;

  constructor(members: readonly Omit<SwimMember, "state">[]) {
    this.records = members.map((member) =>
      Object.freeze({ ...member, state: "alive", suspicion: undefined } as const),
    );
    this.#byName = new Map(this.records.map((record) => [record.name, record]));
    this.#states = new PreEncodedList(
      this.records.map((record) => encodeMemberState(toPushNodeState(record))),
    );
    this.#indices = new Map(this.records.map((record, index) => [record.name, index]));
  }

  /** Returns the index of `name` in {@link records}, or undefined if it is absent. */
  readonly indexOf = (name: string): number | undefined => this.#indices.get(name);

  /** Creates one node's copy-on-write member store. */
  createStore(): MemberStore {
    const records = new CopyOnWriteMap(this.#byName);
    const states = createMemberStateEncodingCache(records, {
      list: this.#states,
      indexOf: this.indexOf,
      encode: (record) => encodeMemberState(toPushNodeState(record)),
      isShared: (record, index) => isSameState(record, this.records[index]),
    });
    const ring = new SharedRing(this, records);
    return { records, ring, codec: createSharedPushPullCodec(states, () => ring.hasAddedMembers) };
  }
}

/**
 * Returns true if `record` has the same state as `shared`. Fields are compared by identity, which
 * is valid because their values are replaced rather than mutated.
 */
function isSameState(record: MemberRecord, shared: Readonly<MemberRecord> | undefined): boolean {
  return (
    record.state === shared?.state &&
    record.incarnation === shared.incarnation &&
    record.address === shared.address &&
    record.meta === shared.meta &&
    record.versions === shared.versions
  );
}

/**
 * A {@link SharedMemberList} plus Serf's per-member state, as in a cluster that converged long ago.
 */
export class SharedSerfState {
  readonly #swim: SharedMemberList;
  readonly #membership = new Map<string, MembershipRecord>();
  /** The last event emitted for each member. */
  readonly #lastEmitted = new Map<string, EmittedMemberState>();
  /** The Lamport time of each member's last join intent, encoded as in a push/pull. */
  readonly #ltimes: PreEncodedList;

  /**
   * Creates the state of a cluster whose members all have the same configuration and have been
   * alive since `since`.
   */
  constructor(
    members: readonly { readonly name: string; readonly address: Address }[],
    config: Pick<SerfConfig, "tags" | "delegateVersion">,
    since: Instant,
  ) {
    const common = {
      meta: encodeLocalTags(config.tags, config.delegateVersion),
      versions: createVersionVector(config.delegateVersion),
      incarnation: 1,
      changedAt: since,
    };
    this.#swim = new SharedMemberList(
      members.map(({ name, address }) => ({ name, address, ...common })),
    );
    for (const [index, record] of this.#swim.records.entries()) {
      const member = toSerfMember(record, "alive");
      const defaults = { departedAt: undefined, pendingLeave: undefined, pruning: false };
      const joined = Object.freeze({ member, statusLtime: index + 1, ...defaults });
      this.#membership.set(record.name, joined);
      this.#lastEmitted.set(record.name, { presence: "here", member });
    }
    this.#ltimes = new PreEncodedList(
      Array.from(this.#membership, ([name, { statusLtime }]) =>
        encodeStatusLtime(name, statusLtime),
      ),
    );
  }

  /** Creates one node's copy-on-write Serf stores. */
  createStores(): SerfStores {
    const membership = new CopyOnWriteMap<MembershipRecord>(this.#membership);
    const ltimes = createMemberStateEncodingCache(membership, {
      list: this.#ltimes,
      indexOf: this.#swim.indexOf,
      encode: ({ statusLtime }, name) => encodeStatusLtime(name, statusLtime),
      isShared: ({ statusLtime }, index) => statusLtime === index + 1,
    });
    return {
      swim: this.#swim.createStore(),
      membership,
      codec: createSharedSerfStateCodec(ltimes, membership),
      lastEmitted: new CopyOnWriteMap(this.#lastEmitted),
      time: this.#swim.records.length + 1,
    };
  }
}

/**
 * A probe ring over the shared member list that stores only the positions that differ from the
 * shared order.
 */
class SharedRing implements ProbeOrderList {
  length: number;
  /** True once the node has learned of a member that was not in its table. */
  hasAddedMembers = false;
  readonly #sharedList: SharedMemberList;
  /** The node's own records, which override shared records of the same name. */
  readonly #records: CopyOnWriteMap<MemberRecord>;
  /** The positions that differ from the shared order. Cleared on every probe round. */
  readonly #moved = new Map<number, MemberRecord>();

  constructor(sharedList: SharedMemberList, records: CopyOnWriteMap<MemberRecord>) {
    this.#sharedList = sharedList;
    this.#records = records;
    this.length = sharedList.records.length;
  }

  at(index: number): MemberRecord {
    const record = this.#recordAt(index);
    return this.#records.getOwn(record.name) ?? record;
  }

  swap(a: number, b: number): void {
    const first = this.#recordAt(a);
    this.#moved.set(a, this.#recordAt(b));
    this.#moved.set(b, first);
  }

  push(record: MemberRecord): void {
    this.hasAddedMembers = true;
    this.#moved.set(this.length, record);
    this.length += 1;
  }

  pop(): void {
    this.#remove(this.length - 1);
  }

  /** Resets the ring to the shared order, without the members that were removed. */
  compact(): void {
    const removed: number[] = [];
    const added: MemberRecord[] = [];
    for (const [index, { name }] of this.#sharedList.records.entries()) {
      if (this.#records.get(name) === undefined) removed.push(index);
    }
    for (let index = 0; index < this.length; index += 1) {
      const record = this.at(index);
      if (this.#sharedList.indexOf(record.name) === undefined) added.push(record);
    }
    this.#moved.clear();
    this.length = this.#sharedList.records.length;
    // Remove from the end, so that the member moved into a freed position is never one that must be
    // removed too.
    for (const index of removed.reverse()) this.#remove(index);
    for (const record of added) this.push(record);
  }

  #remove(index: number): void {
    const last = this.length - 1;
    if (index !== last) this.#moved.set(index, this.#recordAt(last));
    this.#moved.delete(last);
    this.length = last;
  }

  #recordAt(index: number): MemberRecord {
    return this.#moved.get(index) ?? (this.#sharedList.records[index] as MemberRecord);
  }
}
