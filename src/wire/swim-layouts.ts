import { ack, alive, dead, ping, suspect } from "./hot-layouts.js";
import { MessageTable, messageTypes } from "./message-table.js";
import type { Reader } from "./msgpack-reader.js";
import { Struct } from "./struct.js";
import type {
  Ack,
  Alive,
  Dead,
  ErrorMessage,
  IndirectPing,
  Nack,
  Ping,
  PushedMember,
  RemoteState,
  Suspect,
} from "./swim-messages.js";
import { bool, ip, keptBytes, text, u16, u32, unlessEmpty, versions } from "./values.js";

/*
 * How memberlist's messages lie in MessagePack: the rows are the Go structs of its net.go.
 */

const indirectPing = new Struct<IndirectPing>({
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

const nack = new Struct<Nack>({ kind: "nack", seq: ["SeqNo", u32] });

/** What a packet carries, the messages of the layer above aside: those have no layout. */
export const packetMessages = new MessageTable<
  Ping | IndirectPing | Ack | Nack | Alive | Suspect | Dead
>({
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
  error: [messageTypes.error, new Struct<ErrorMessage>({ kind: "error", error: ["Error", text] })],
});

/** What stands before the members in a push/pull. The reader checks the counts against its limits. */
export interface PushPullHeader {
  readonly members: number;
  readonly userStateBytes: number;
  readonly join: boolean;
}

export const pushPullHeader = new Struct<PushPullHeader>({
  members: ["Nodes", u32],
  userStateBytes: ["UserStateLen", u32],
  join: ["Join", bool],
});

/** What stands before a message of the layer above on a stream. */
export const userHeader = new Struct<{ readonly payloadBytes: number }>({
  payloadBytes: ["UserMsgLen", u32],
});

const states: readonly RemoteState[] = ["alive", "suspect", "dead", "left"];

/** Undefined is any number that is none of the four. */
type AnyState = Omit<PushedMember, "state"> & { readonly state: RemoteState | undefined };

export const memberState = new Struct<AnyState>({
  node: ["Name", text],
  ip: ["Addr", ip],
  port: ["Port", u16],
  meta: ["Meta", keptBytes],
  incarnation: ["Incarnation", u32],
  state: [
    "State",
    {
      absent: "alive",
      write: (writer, state) => writer.int(states.indexOf(state as RemoteState)),
      read: (reader) => states[reader.int()],
    },
  ],
  versions: ["Vsn", versions],
});

/** Undefined for a member in no state that memberlist knows: it passes over those. */
export function readMemberState(reader: Reader): PushedMember | undefined {
  const member = memberState.read(reader);
  return member.state === undefined ? undefined : (member as PushedMember);
}
