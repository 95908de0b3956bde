import type { Bytes } from "../base/units.js";
import { decodeSerfMessage, encodeSerfMessage } from "../wire/serf-codec.js";
import type { LamportTime, SerfMessage, SerfPushPull } from "../wire/serf-messages.js";
import type { MembershipRecord } from "./membership-record.js";

/** Converts between Serf's state and the user state of a push/pull. */
export interface SerfStateCodec {
  /** `records` is the whole membership table, which supplies the status times. */
  encode(
    state: Omit<SerfPushPull, "statusLtimes">,
    records: Iterable<Readonly<MembershipRecord>>,
  ): Bytes;
  /** Returns whichever message the peer sent. Throws {@link DecodeError}. */
  readonly decode: (bytes: Bytes) => SerfMessage;
}

/** The codec that agents use. */
export const defaultStateCodec: SerfStateCodec = {
  encode(state, records) {
    const statusLtimes = new Map<string, LamportTime>();
    for (const { member, statusLtime } of records) statusLtimes.set(member.name, statusLtime);
    return encodeSerfMessage({ ...state, statusLtimes });
  },
  decode: decodeSerfMessage,
};
