import type { Bytes } from "../../base/units.ts";
import {
  encodeStreamMessage,
  type MemberListReader,
  readPushNodeStates,
  type StreamSealOptions,
} from "../../wire/stream.ts";
import type { PushNodeState } from "../../wire/swim-messages.ts";
import { type ReadonlyMemberRecord, toPushNodeState } from "./member.ts";

/** A push/pull that has not been encoded yet. It is valid only until the member table changes. */
export interface OutgoingPushPull {
  readonly kind: "push-pull";
  readonly join: boolean;
  /** The whole member table. It can be iterated once. */
  readonly members: Iterable<ReadonlyMemberRecord>;
  /** Selects the members to send. Undefined sends all of them. */
  readonly include: ((member: ReadonlyMemberRecord) => boolean) | undefined;
  readonly userState: Bytes;
}

/** Converts between the member table and the bytes of a push/pull. */
export interface PushPullCodec {
  /** Returns the bytes to write to the stream. */
  seal(message: OutgoingPushPull, sealOptions: StreamSealOptions): Bytes;
  readonly readMembers: MemberListReader;
}

/** The default codec, which encodes and decodes every member. Only the simulator replaces it. */
export const defaultPushPullCodec: PushPullCodec = {
  seal({ include, join, kind, members, userState }, sealOptions) {
    const pushed: PushNodeState[] = [];
    for (const member of members) {
      if (include === undefined || include(member)) pushed.push(toPushNodeState(member));
    }
    return encodeStreamMessage({ kind, join, members: pushed, userState }, sealOptions);
  },
  readMembers: readPushNodeStates,
};
