import type { Bytes } from "../base/units.ts";
import { decodeSerfMessage, encodeSerfMessage } from "../wire/serf-codec.ts";
import type { LamportTime, SerfMessage, SerfPushPull } from "../wire/serf-messages.ts";
import type { MembershipRecord } from "./membership-record.ts";

/** Converts between Serf's state and the user state of a push/pull. */
export interface SerfStateCodec {
  /**
   * Encodes the local state. `records` is the whole membership table, which supplies each member's
   * status Lamport time.
   */
  encode(
    state: Omit<SerfPushPull, "statusLtimes">,
    records: Iterable<Readonly<MembershipRecord>>,
  ): Bytes;
  /**
   * Decodes a peer's user state, which the caller must check is a push/pull message. Throws {@link
   * DecodeError}.
   */
  readonly decode: (bytes: Bytes) => SerfMessage;
}

/**
 * The default codec, which encodes and decodes every member's status. Only the simulator replaces
 * it.
 */
export const defaultStateCodec: SerfStateCodec = {
  encode(state, records) {
    const statusLtimes = new Map<string, LamportTime>();
    for (const { member, statusLtime } of records) statusLtimes.set(member.name, statusLtime);
    return encodeSerfMessage({ ...state, statusLtimes });
  },
  decode: decodeSerfMessage,
};
