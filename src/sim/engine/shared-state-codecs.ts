import { InvariantError } from "../../base/errors.ts";
import type { Bytes } from "../../base/units.ts";
import type { MembershipRecord } from "../../serf/membership-record.ts";
import type { SerfStateCodec } from "../../serf/state-codec.ts";
import { defaultPushPullCodec, type PushPullCodec } from "../../swim/members/push-pull-codec.ts";
import { concatBytes, emptyBytes } from "../../wire/bytes.ts";
import { enforceCountLimit } from "../../wire/field-layouts.ts";
import { maxPushPullMembers } from "../../wire/limits.ts";
import { MsgpackReader, maxLamportTime } from "../../wire/msgpack-reader.ts";
import { sharedMsgpackWriter } from "../../wire/msgpack-writer.ts";
import { decodeSerfMessage } from "../../wire/serf-codec.ts";
import {
  type LamportTime,
  serfPushPullSchema,
  serfPushPullType,
} from "../../wire/serf-messages.ts";
import {
  pushNodeStateLayout,
  pushPullHeaderLayout,
  readPushNodeStates,
  sealStreamFrame,
} from "../../wire/stream.ts";
import { encodeWithLayout, type FieldLayout, StructLayout } from "../../wire/struct.ts";
import { messageTypes, type PushNodeState } from "../../wire/swim-messages.ts";
import type { CopyOnWriteMap } from "./copy-on-write-map.ts";
import {
  type PreEncodedList,
  PreEncodedListMatcher,
  type PreEncodedListPatch,
} from "./encoded-list.ts";

/*
 * Push/pull codecs for simulated nodes that share one member list (`SharedMemberList`).
 *
 * A push/pull lists every member, so encoding, decoding and merging it entry by entry would take
 * most of the time in a simulation of thousands of nodes. These codecs encode the shared list once.
 * A sender splices its own changes into those bytes, and a receiver skips the entries that are
 * identical to its own records, because merging them has no effect.
 *
 * A node must behave exactly as it does with the default codecs, and must send the same bytes.
 * test/unit/sim/engine/push-pull-codecs.test.ts compares the two. Only `ClusterSimulator.populate` installs
 * these codecs; the seeded fault-injection tests use the default ones.
 */

/** The pre-encoded push/pull entries of all members. */
interface EncodedMemberStates {
  /** The number of entries in {@link encoded}. */
  readonly length: number;
  /** Returns the encoded entries as chunks of arbitrary length. */
  encoded(): Bytes[];
  /** Returns a matcher for incoming entries that equal ours and need not be decoded. */
  createMatcher(): PreEncodedListMatcher;
}

/** Describes how one pre-encoded list is derived from a node's records. */
interface ListEncoding<T> {
  readonly list: PreEncodedList;
  /** Returns the index of `name` in the list, or undefined if it is absent. */
  indexOf(name: string): number | undefined;
  encode(record: T, name: string): Bytes;
  /** Returns true if `record` matches the shared entry at `index`. */
  isShared(record: T, index: number): boolean;
}

/**
 * Number of leading entries that are always decoded. `handlePushPull` treats a list with a single
 * member as the sign of a restarted peer, so skipping entries must never reduce a longer list to
 * one.
 */
const minEntriesRead = 2;

/**
 * Creates the SWIM push/pull codec of one simulated node.
 *
 * After a join storm a node compares the length of each received list with its own member count
 * (join-storm-sync.ts). The codec therefore stops skipping entries once `hasAddedMembers` returns
 * true.
 */
export function createSharedPushPullCodec(
  states: EncodedMemberStates,
  hasAddedMembers: () => boolean,
): PushPullCodec {
  return {
    seal(message, sealOptions) {
      if (message.include !== undefined) return defaultPushPullCodec.seal(message, sealOptions);
      const { join, userState } = message;
      const counts = { join, members: states.length, userStateBytes: userState.length };
      const header = encodeWithLayout(pushPullHeaderLayout, counts, messageTypes.pushPull);
      return sealStreamFrame(concatBytes([header, ...states.encoded(), userState]), sealOptions);
    },
    *readMembers(input, count) {
      if (count <= minEntriesRead || hasAddedMembers())
        return yield* readPushNodeStates(input, count);
      const members = yield* readPushNodeStates(input, minEntriesRead);
      const known = states.createMatcher();
      for (const { node } of members) known.advancePast(node);
      let remaining = count - minEntriesRead;
      while (remaining > 0) {
        const skipped = known.match(input.bytes, input.position, remaining);
        input.skip(skipped.size);
        remaining -= skipped.count;
        if (remaining === 0) break;
        for (const member of yield* readPushNodeStates(input, 1)) {
          members.push(member);
          known.advancePast(member.node);
        }
        remaining -= 1;
      }
      return members;
    },
  };
}

/**
 * Creates the codec for Serf's push/pull state of one simulated node. `membership` is that node's
 * membership table.
 */
export function createSharedSerfStateCodec(
  ltimes: EncodedMemberStates,
  membership: CopyOnWriteMap<MembershipRecord>,
): SerfStateCodec {
  return {
    encode(state) {
      // Encoding an entry resets the shared writer, so the entries must be encoded before the message.
      const statusLtimes = { length: ltimes.length, pieces: ltimes.encoded() };
      return encodeWithLayout(preparedState, { ...state, statusLtimes }, serfPushPullType);
    },
    decode(bytes) {
      if (bytes[0] !== serfPushPullType) return decodeSerfMessage(bytes);
      const layout = stateLayout<Map<string, LamportTime>>({
        zeroValue: new Map(),
        write: unsupported,
        read: (reader) => readChangedLtimes(reader, bytes, ltimes.createMatcher()),
      });
      const state = layout.read(new MsgpackReader(bytes, 1));
      // Restore the skipped status times of members that have left, because the merge looks them
      // up. A time was skipped only if it equals our own.
      for (const name of state.leftMembers) {
        const record = membership.get(name);
        if (record === undefined || state.statusLtimes.has(name)) continue;
        state.statusLtimes.set(name, record.statusLtime);
      }
      return state;
    },
  };
}

/** The layout for sending Serf's state with status times that are already encoded. */
const preparedState = stateLayout<{ length: number; pieces: readonly Bytes[] }>({
  zeroValue: { length: 0, pieces: [] },
  write(output, ltimes) {
    output.map(ltimes.length);
    for (const piece of ltimes.pieces) output.raw(piece);
  },
  read: unsupported,
});

/**
 * Returns the layout of Serf's push/pull state, using `times` as the layout of the status Lamport
 * times.
 */
function stateLayout<Times>(times: FieldLayout<Times>) {
  const [name] = serfPushPullSchema.statusLtimes;
  return new StructLayout({ ...serfPushPullSchema, statusLtimes: [name, times] });
}

function unsupported(): never {
  throw new InvariantError("this codec supports only one direction");
}

/** Reads the status times that differ from the receiver's own. `reader` must be reading `bytes`. */
function readChangedLtimes(
  reader: MsgpackReader,
  bytes: Bytes,
  known: PreEncodedListMatcher,
): Map<string, LamportTime> {
  const times = new Map<string, LamportTime>();
  let remaining = enforceCountLimit(reader.map(), maxPushPullMembers);
  while (remaining > 0) {
    const skipped = known.match(bytes, reader.position, remaining);
    reader.position += skipped.size;
    remaining -= skipped.count;
    if (remaining === 0) break;
    const name = reader.text();
    times.set(name, reader.uint(maxLamportTime));
    known.advancePast(name);
    remaining -= 1;
  }
  return times;
}

/**
 * Returns an object that encodes a node's push/pull state from the shared list and identifies the
 * entries of a peer's state that need no decoding. While all nodes have the same state, encoding
 * reuses one buffer and merging takes a single byte comparison.
 */
export function createMemberStateEncodingCache<T>(
  records: CopyOnWriteMap<T>,
  encoding: ListEncoding<T>,
): EncodedMemberStates {
  const { encode, isShared, list, indexOf } = encoding;
  const ownChanges = (): PreEncodedListPatch[] => {
    const changes: PreEncodedListPatch[] = [];
    for (const [name, record] of records.ownEntries()) {
      const index = indexOf(name);
      if (index === undefined || isShared(record, index)) continue;
      changes.push({ index, bytes: encode(record, name) });
    }
    for (const name of records.deletedKeys()) {
      changes.push({ index: indexOf(name) ?? 0, bytes: emptyBytes });
    }
    return changes.sort((a, b) => a.index - b.index);
  };
  return {
    get length() {
      return records.size;
    },
    encoded: () => {
      const pieces = list.withChanges(ownChanges());
      for (const [name, record] of records.ownEntries()) {
        if (indexOf(name) === undefined) pieces.push(encode(record, name));
      }
      return pieces;
    },
    createMatcher: () => {
      const changed = ownChanges().map(({ index }) => index);
      return new PreEncodedListMatcher(list, indexOf, changed);
    },
  };
}

/** Encodes one member's entry in a push/pull. */
export function encodeMemberState(member: PushNodeState): Bytes {
  return encodeWithLayout(pushNodeStateLayout, member);
}

/** Encodes one entry of {@link SerfPushPull.statusLtimes}. */
export function encodeStatusLtime(name: string, ltime: LamportTime): Bytes {
  sharedMsgpackWriter.begin().key(name).int(ltime);
  return sharedMsgpackWriter.finish();
}
