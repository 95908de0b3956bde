import type { Address } from "../../base/address.js";
import type { Instant } from "../../base/units.js";
import type { SerfConfig, SerfStores } from "../../serf/config.js";
import type { LastEmitted } from "../../serf/events.js";
import {
  createVersionVector,
  type MembershipRecord,
  toMember,
} from "../../serf/membership-record.js";
import { encodeLocalTags } from "../../serf/tags.js";
import { type MemberRecord, type SwimMember, toPushNodeState } from "../../swim/member.js";
import type { MemberStore, ProbeRing } from "../../swim/member-store.js";
import { EncodedList } from "./encoded-list.js";
import { Overlay } from "./overlay.js";
import {
  createRosterPushPullCodec,
  createRosterStateCodec,
  encodeMemberState,
  encodeStatusLtime,
  sharedEntries,
} from "./roster-codec.js";

/**
 * An initial member list, all alive, shared copy-on-write by every simulated node. Each node stores
 * only the records in which its view differs. Without sharing, 10,000 nodes would need 100 million
 * records.
 */
export class Roster {
  /** The shared records. They are frozen; a node copies a record before changing it. */
  readonly records: readonly Readonly<MemberRecord>[];
  readonly #byName: ReadonlyMap<string, MemberRecord>;
  readonly #states: EncodedList;
  readonly #places: ReadonlyMap<string, number>;

  constructor(members: readonly Omit<SwimMember, "state">[]) {
    this.records = members.map((member) =>
      Object.freeze({ ...member, state: "alive", suspicion: undefined } as const),
    );
    this.#byName = new Map(this.records.map((record) => [record.name, record]));
    this.#states = new EncodedList(
      this.records.map((record) => encodeMemberState(toPushNodeState(record))),
    );
    this.#places = new Map(this.records.map((record, place) => [record.name, place]));
  }

  /** Returns the index of `name` in {@link records}, or undefined if it is absent. */
  readonly placeOf = (name: string): number | undefined => this.#places.get(name);

  /** Creates one node's copy-on-write member store. */
  store(): MemberStore {
    const records = new Overlay(this.#byName);
    const states = sharedEntries(records, {
      list: this.#states,
      placeOf: this.placeOf,
      encode: (record) => encodeMemberState(toPushNodeState(record)),
      isShared: (record, place) => sameClaim(record, this.records[place]),
    });
    const ring = new RosterRing(this, records);
    return { records, ring, codec: createRosterPushPullCodec(states, () => ring.hasAddedMembers) };
  }
}

/** Compares by identity, which is valid because these values are replaced rather than mutated. */
function sameClaim(record: MemberRecord, shared: Readonly<MemberRecord> | undefined): boolean {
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
export class SerfRoster {
  readonly #swim: Roster;
  readonly #membership = new Map<string, MembershipRecord>();
  /** The last event emitted for each member. */
  readonly #told = new Map<string, LastEmitted>();
  /** The Lamport time of each member's last join intent, encoded as in a push/pull. */
  readonly #ltimes: EncodedList;

  /** All members have the same configuration and have been alive since `since`. */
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
    this.#swim = new Roster(members.map(({ name, address }) => ({ name, address, ...common })));
    for (const [place, record] of this.#swim.records.entries()) {
      const member = toMember(record, "alive");
      const left = { departedAt: undefined, pendingLeave: undefined, pruning: false };
      const joined = Object.freeze({ member, statusLtime: place + 1, ...left });
      this.#membership.set(record.name, joined);
      this.#told.set(record.name, { presence: "here", member });
    }
    this.#ltimes = new EncodedList(
      Array.from(this.#membership, ([name, { statusLtime }]) =>
        encodeStatusLtime(name, statusLtime),
      ),
    );
  }

  /** Creates one node's copy-on-write Serf stores. */
  stores(): SerfStores {
    const membership = new Overlay<MembershipRecord>(this.#membership);
    const ltimes = sharedEntries(membership, {
      list: this.#ltimes,
      placeOf: this.#swim.placeOf,
      encode: ({ statusLtime }, name) => encodeStatusLtime(name, statusLtime),
      isShared: ({ statusLtime }, place) => statusLtime === place + 1,
    });
    return {
      swim: this.#swim.store(),
      membership,
      codec: createRosterStateCodec(ltimes, membership),
      lastEmitted: new Overlay(this.#told),
      time: this.#swim.records.length + 1,
    };
  }
}

/**
 * A probe ring over the shared member list that stores only the positions that differ from the
 * shared order.
 */
class RosterRing implements ProbeRing {
  length: number;
  /** True once the node has learned of a member that was not in its table. */
  hasAddedMembers = false;
  readonly #roster: Roster;
  /** The node's own records, which override shared records of the same name. */
  readonly #records: Overlay<MemberRecord>;
  /** The positions that differ from the shared order. Cleared on every probe round. */
  readonly #moved = new Map<number, MemberRecord>();

  constructor(roster: Roster, records: Overlay<MemberRecord>) {
    this.#roster = roster;
    this.#records = records;
    this.length = roster.records.length;
  }

  at(place: number): MemberRecord {
    const record = this.#seated(place);
    return this.#records.own(record.name) ?? record;
  }

  swap(one: number, other: number): void {
    const held = this.#seated(one);
    this.#moved.set(one, this.#seated(other));
    this.#moved.set(other, held);
  }

  push(record: MemberRecord): void {
    this.hasAddedMembers = true;
    this.#moved.set(this.length, record);
    this.length += 1;
  }

  /** Resets the ring to the shared order, without the members that were removed or fail `keep`. */
  retain(keep: (record: MemberRecord) => boolean): void {
    const gone: number[] = [];
    const added: MemberRecord[] = [];
    for (const { name } of this.#roster.records) {
      const record = this.#records.get(name);
      if (record === undefined || !keep(record)) gone.push(this.#roster.placeOf(name) ?? 0);
    }
    for (let place = 0; place < this.length; place += 1) {
      const record = this.at(place);
      if (this.#roster.placeOf(record.name) === undefined && keep(record)) added.push(record);
    }
    this.#moved.clear();
    this.length = this.#roster.records.length;
    // Remove from the end, so that the member moved into a freed position is never one that must be
    // removed too.
    for (const place of gone.reverse()) this.#remove(place);
    for (const record of added) this.push(record);
  }

  #remove(place: number): void {
    const last = this.length - 1;
    if (place !== last) this.#moved.set(place, this.#seated(last));
    this.#moved.delete(last);
    this.length = last;
  }

  #seated(place: number): MemberRecord {
    return this.#moved.get(place) ?? (this.#roster.records[place] as MemberRecord);
  }
}
