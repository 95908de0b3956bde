import { ack, alive, dead, ping, suspect } from "./hot-layouts.js";
import type { Reader } from "./msgpack-reader.js";
import { type FieldLayout, MessageTable, Struct } from "./struct.js";
import {
  type Ack,
  type ErrorMessage,
  messageTypes,
  type PacketMessage,
  type Ping,
  type PushedMember,
  type RemoteState,
} from "./swim-messages.js";
import { bool, ip, keptBytes, text, u16, u32, unlessEmpty, versions } from "./values.js";

/*
 * How memberlist's messages lie in MessagePack: the rows are the Go structs of its net.go.
 */

const indirectPing = new Struct({
  kind: "indirect-ping",
  seq: ["SeqNo", u32],
  targetIp: ["Target", ip],
  targetPort: ["Port", u16],
  node: ["Node", text],
  nack: ["Nack", bool],
  sourceIp: ["SourceAddr", unlessEmpty(ip)],
  sourcePort: ["SourcePort", unlessEmpty(u16)],
  sourceNode: ["SourceNode", unlessEmpty(text)],
});

const nack = new Struct({ kind: "nack", seq: ["SeqNo", u32] });

/** What a packet carries, the messages of the layer above aside: those have no layout. */
export const packetMessages = new MessageTable<Exclude<PacketMessage, { kind: "user" }>>({
  ping: [messageTypes.ping, ping],
  "indirect-ping": [messageTypes.indirectPing, indirectPing],
  ack: [messageTypes.ack, ack],
  nack: [messageTypes.nack, nack],
  alive: [messageTypes.alive, alive],
  suspect: [messageTypes.suspect, suspect],
  dead: [messageTypes.dead, dead],
});

/** What a stream carries in one value. */
export const streamMessages = new MessageTable<Ping | Ack | ErrorMessage>({
  ping: [messageTypes.ping, ping],
  ack: [messageTypes.ack, ack],
  error: [messageTypes.error, new Struct({ kind: "error", error: ["Error", text] })],
});

/** What stands before the members in a push/pull. The reader checks the counts against its limits. */
export const pushPullHeader = new Struct({
  members: ["Nodes", u32],
  userStateBytes: ["UserStateLen", u32],
  join: ["Join", bool],
});

/** What stands before a message of the layer above on a stream. */
export const userHeader = new Struct({
  payloadBytes: ["UserMsgLen", u32],
});

const states: readonly RemoteState[] = ["alive", "suspect", "dead", "left"];

/** Undefined is any number that is none of the four. */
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

/** Undefined for a member in no state that memberlist knows: it passes over those. */
export function readMemberState(reader: Reader): PushedMember | undefined {
  const member = memberState.read(reader);
  return member.state === undefined ? undefined : (member as PushedMember);
}
