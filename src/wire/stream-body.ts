import type { Bytes } from "../base/units.js";
import type { ListFinder } from "./encoded-list.js";
import { DecodeError } from "./errors.js";
import { maxPushPullMembers, maxUserMessageBytes, maxUserStateBytes } from "./limits.js";
import { writer } from "./msgpack-writer.js";
import { concat } from "./plain-bytes.js";
import { type Reading, type StreamInput, tooMany } from "./stream-input.js";
import { encode, type FieldLayout, Struct } from "./struct.js";
import {
  ack,
  messageTypes,
  type PushedMember,
  ping,
  type RemoteState,
  type SentStreamMessage,
  type StreamMessage,
} from "./swim-messages.js";
import { bool, ip, keptBytes, text, u16, u32, versions } from "./values.js";

/*
 * How a message lies in the plaintext of a stream.
 */

/** Gives the finder of the members that need not be read in a push/pull; undefined if all are read. */
export type FindKnown = () => ListFinder | undefined;

const error = new Struct({ kind: "error", error: ["Error", text] });

/** What stands before the members in a push/pull. The reader checks the counts against its limits. */
export const pushPullHeader = new Struct({
  members: ["Nodes", u32],
  userStateBytes: ["UserStateLen", u32],
  join: ["Join", bool],
});

/** What stands before a message of the layer above on a stream. */
const userHeader = new Struct({ payloadBytes: ["UserMsgLen", u32] });

const states: readonly RemoteState[] = ["alive", "suspect", "dead", "left"];

/** Any other number is read as undefined: memberlist passes over a member in such a state. */
const state: FieldLayout<RemoteState | undefined> = {
  absent: "alive",
  write: (writer, value) => writer.int(states.indexOf(value as RemoteState)),
  read: (reader) => states[reader.int()],
};

export const memberState = new Struct({
  node: ["Name", text],
  ip: ["Addr", ip],
  port: ["Port", u16],
  meta: ["Meta", keptBytes],
  incarnation: ["Incarnation", u32],
  state: ["State", state],
  versions: ["Vsn", versions],
});

/** The frame of one message, type byte included. */
export function encodeBody(message: SentStreamMessage): Bytes {
  switch (message.kind) {
    case "push-pull": {
      const { join, members, userState } = message;
      const header = { join, members: members.length, userStateBytes: userState.length };
      pushPullHeader.write(writer.begin(messageTypes.pushPull), header);
      // The long pieces are copied once, into their place.
      if ("pieces" in members) return concat([writer.take(), ...members.pieces, userState]);
      for (const member of members) memberState.write(writer, member);
      writer.raw(userState);
      return writer.take();
    }
    case "user":
      userHeader.write(writer.begin(messageTypes.user), { payloadBytes: message.payload.length });
      writer.raw(message.payload);
      return writer.take();
    case "ping":
      return encode(ping, message, messageTypes.ping);
    case "ack":
      return encode(ack, message, messageTypes.ack);
    case "error":
      return encode(error, message, messageTypes.error);
  }
}

/** The message that follows its `type` byte; it has views into the input. */
export function* readBody(
  input: StreamInput,
  type: number,
  findKnown?: FindKnown,
): Reading<StreamMessage> {
  switch (type) {
    case messageTypes.pushPull: {
      const header = pushPullHeader.read(yield* input.value());
      if (header.members > maxPushPullMembers) throw tooMany("members in a push/pull");
      if (header.userStateBytes > maxUserStateBytes) throw tooMany("bytes of user state");
      const members = yield* readMembers(input, header.members, findKnown?.());
      const userState = yield* input.take(header.userStateBytes);
      return { kind: "push-pull", join: header.join, members, userState };
    }
    case messageTypes.user: {
      const { payloadBytes } = userHeader.read(yield* input.value());
      if (payloadBytes > maxUserMessageBytes) throw tooMany("bytes in a user message");
      return { kind: "user", payload: yield* input.take(payloadBytes) };
    }
    case messageTypes.ping:
      return ping.read(yield* input.value());
    case messageTypes.ack:
      return ack.read(yield* input.value());
    case messageTypes.error:
      return error.read(yield* input.value());
    default:
      throw new DecodeError("type", `received invalid msgType (${type})`);
  }
}

/** Reads `count` members, and leaves out those that are `known`. */
function* readMembers(
  input: StreamInput,
  count: number,
  known?: ListFinder,
): Reading<PushedMember[]> {
  const members: PushedMember[] = [];
  let left = count;
  for (;;) {
    left -= input.passKnown(known, left);
    if (left === 0) return members;
    if (!input.hasValue()) {
      yield* input.more();
      continue;
    }
    const member = memberState.read(input.takeValue());
    left -= 1;
    if (member.state === undefined) continue;
    members.push(member as PushedMember);
    known?.noteRead(member.node);
  }
}
