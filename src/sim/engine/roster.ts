import type { Address } from "../../base/address.js";
import type { Instant } from "../../base/units.js";
import type { SerfConfig, SerfStores } from "../../serf/config.js";
import type { LastTold } from "../../serf/events.js";
import { type MembershipRecord, memberOf, versionsOf } from "../../serf/membership-record.js";
import { encodeOwnTags } from "../../serf/tags.js";
import { asPushed, type MemberRecord, type SwimMember } from "../../swim/member.js";
import type { MemberStore, Ring } from "../../swim/member-store.js";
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
 * Members that know each other from the beginning, all of them alive: one list for the tables of all of
 * them, which hold only what they believe differently. Without it, the views of 10,000 members would be
 * 100 million records.
 */
export class Roster {
  /** They cannot be written to: a member that would gets a copy. */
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
      this.records.map((record) => encodeMemberState(asPushed(record))),
    );
    this.#places = new Map(this.records.map((record, place) => [record.name, place]));
  }

  /** Where `name` is in {@link records}; undefined if it is not. */
  readonly placeOf = (name: string): number | undefined => this.#places.get(name);

  /** For one member of the roster. */
  store(): MemberStore {
    const records = new Overlay(this.#byName);
    const states = sharedEntries(records, {
      list: this.#states,
      placeOf: this.placeOf,
      encode: (record) => encodeMemberState(asPushed(record)),
      isShared: (record, place) => sameClaim(record, this.records[place]),
    });
    const ring = new RosterRing(this, records);
    return { records, ring, codec: createRosterPushPullCodec(states, () => ring.hasAddedMembers) };
  }
}

/** Data are replaced and never written into. */
function sameClaim(record: MemberRecord, shared: Readonly<MemberRecord> | undefined): boolean {
  return (
    record.state === shared?.state &&
    record.incarnation === shared.incarnation &&
    record.address === shared.address &&
    record.meta === shared.meta &&
    record.versions === shared.versions
  );
}

/** A {@link Roster} with what Serf holds of its members, as after joins of long ago. */
export class SerfRoster {
  readonly #swim: Roster;
  readonly #membership = new Map<string, MembershipRecord>();
  /** What users were told of each member. */
  readonly #told = new Map<string, LastTold>();
  /** When each member said last that it joins, as a push/pull has it. */
  readonly #ltimes: EncodedList;

  /** All are configured alike, and have been there since `since`. */
  constructor(
    members: readonly { readonly name: string; readonly address: Address }[],
    config: Pick<SerfConfig, "tags" | "delegateVersion">,
    since: Instant,
  ) {
    const common = {
      meta: encodeOwnTags(config.tags, config.delegateVersion),
      versions: versionsOf(config.delegateVersion),
      incarnation: 1,
      changedAt: since,
    };
    this.#swim = new Roster(members.map(({ name, address }) => ({ name, address, ...common })));
    for (const [place, record] of this.#swim.records.entries()) {
      const member = memberOf(record, "alive");
      const left = { goneAt: undefined, rumour: undefined, pruning: false };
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

  /** For one member of the roster. */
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
      told: new Overlay(this.#told),
      time: this.#swim.records.length + 1,
    };
  }
}

/** A roster in its order, as far as nothing was moved: memory goes by what was. */
class RosterRing implements Ring {
  length: number;
  /** True once the node has learned of a member that was not in its table. */
  hasAddedMembers = false;
  readonly #roster: Roster;
  /** The member's own records stand for those of the same name in the roster. */
  readonly #records: Overlay<MemberRecord>;
  /** Which member is at which place, where that is not as in the roster; emptied with every round. */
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

  /** Begins anew with the roster's order, less those that were ever dropped. */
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
    // From the end on, so that the member that takes a free place is not gone as well.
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
