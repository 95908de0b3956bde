import type { Bytes } from "../base/units.js";
import { fieldCount, fieldsOf, maxU16, maxU32, type Reader } from "./msgpack-reader.js";
import { noBytes } from "./plain-bytes.js";
import { type FieldLayout, type Layout, MessageTable, Struct } from "./struct.js";
import {
  type Ack,
  type Alive,
  type ErrorMessage,
  messageTypes,
  type Nack,
  type PacketMessage,
  type Ping,
  type PushedMember,
  type RemoteState,
  type Suspect,
} from "./swim-messages.js";
import { bool, ip, keptBytes, text, u16, u32, unlessEmpty, versions } from "./values.js";

/*
 * How memberlist's messages lie in MessagePack: the rows are the Go structs of its net.go.
 *
 * The messages that a group sends all day are written and read by hand: a {@link Struct} does the same, and
 * costs a simulation a twentieth more. Keys are written in byte order and listed as in the Go structs.
 */

const pingFields = fieldsOf("SeqNo", "Node", "SourceAddr", "SourcePort", "SourceNode");

const ping: Layout<Ping> = {
  /** The source is left out where it is empty. */
  write(writer, { node, seq, sourceIp, sourceNode, sourcePort }) {
    const sources =
      Number(sourceIp.length > 0) + Number(sourceNode !== "") + Number(sourcePort > 0);
    writer.map(2 + sources);
    writer.key("Node").text(node);
    writer.key("SeqNo").int(seq);
    if (sourceIp.length > 0) writer.key("SourceAddr").bytes(sourceIp);
    if (sourceNode !== "") writer.key("SourceNode").text(sourceNode);
    if (sourcePort > 0) writer.key("SourcePort").int(sourcePort);
  },
  read(reader) {
    let seq = 0;
    let node = "";
    let sourceIp = noBytes;
    let sourcePort = 0;
    let sourceNode = "";
    const struct = reader.struct();
    for (let index = 0; index < fieldCount(struct); index += 1) {
      const name = reader.field(pingFields, struct, index)?.name;
      if (name === "SeqNo") seq = reader.uint(maxU32);
      else if (name === "Node") node = reader.text();
      else if (name === "SourceAddr") sourceIp = reader.ownBytes() ?? noBytes;
      else if (name === "SourcePort") sourcePort = reader.uint(maxU16);
      else if (name === "SourceNode") sourceNode = reader.text();
      else reader.skip();
    }
    return { kind: "ping", seq, node, sourceIp, sourcePort, sourceNode };
  },
};

const ackFields = fieldsOf("SeqNo", "Payload");

const ack: Layout<Ack> = {
  write(writer, { payload, seq }) {
    writer.map(2);
    writer.key("Payload").bytes(payload);
    writer.key("SeqNo").int(seq);
  },
  read(reader) {
    let seq = 0;
    let payload: Bytes | undefined;
    const struct = reader.struct();
    for (let index = 0; index < fieldCount(struct); index += 1) {
      const name = reader.field(ackFields, struct, index)?.name;
      if (name === "SeqNo") seq = reader.uint(maxU32);
      else if (name === "Payload") payload = reader.bytes();
      else reader.skip();
    }
    return { kind: "ack", seq, payload };
  },
};

const accusationFields = fieldsOf("Incarnation", "Node", "From");

/** Suspect and dead have one layout. */
function accusation<Kind extends "suspect" | "dead">(
  kind: Kind,
): Layout<Omit<Suspect, "kind"> & { readonly kind: Kind }> {
  return {
    write(writer, { from, incarnation, node }) {
      writer.map(3);
      writer.key("From").text(from);
      writer.key("Incarnation").int(incarnation);
      writer.key("Node").text(node);
    },
    read(reader) {
      let node = "";
      let incarnation = 0;
      let from = "";
      const struct = reader.struct();
      for (let index = 0; index < fieldCount(struct); index += 1) {
        const name = reader.field(accusationFields, struct, index)?.name;
        if (name === "Incarnation") incarnation = reader.uint(maxU32);
        else if (name === "Node") node = reader.text();
        else if (name === "From") from = reader.text();
        else reader.skip();
      }
      return { kind, node, incarnation, from };
    },
  };
}

const aliveFields = fieldsOf("Incarnation", "Node", "Addr", "Port", "Meta", "Vsn");

const alive: Layout<Alive> = {
  write(writer, claim) {
    writer.map(6);
    writer.key("Addr").bytes(claim.ip);
    writer.key("Incarnation").int(claim.incarnation);
    writer.key("Meta").bytes(claim.meta);
    writer.key("Node").text(claim.node);
    writer.key("Port").int(claim.port);
    writer.text("Vsn");
    versions.write(writer, claim.versions);
  },
  read(reader) {
    let node = "";
    let incarnation = 0;
    let ip = noBytes;
    let port = 0;
    let meta: Bytes | undefined;
    let vsn = noBytes;
    const struct = reader.struct();
    for (let index = 0; index < fieldCount(struct); index += 1) {
      const name = reader.field(aliveFields, struct, index)?.name;
      if (name === "Incarnation") incarnation = reader.uint(maxU32);
      else if (name === "Node") node = reader.text();
      else if (name === "Addr") ip = reader.ownBytes() ?? noBytes;
      else if (name === "Port") port = reader.uint(maxU16);
      else if (name === "Meta") meta = reader.ownBytes();
      else if (name === "Vsn") vsn = versions.read(reader);
      else reader.skip();
    }
    return { kind: "alive", node, incarnation, ip, port, meta, versions: vsn };
  },
};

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

const nack: Layout<Nack> = new Struct({ kind: "nack", seq: ["SeqNo", u32] });

/** What a packet carries, the messages of the layer above aside: those have no layout. */
export const packetMessages = new MessageTable<Exclude<PacketMessage, { kind: "user" }>>({
  ping: [messageTypes.ping, ping],
  "indirect-ping": [messageTypes.indirectPing, indirectPing],
  ack: [messageTypes.ack, ack],
  nack: [messageTypes.nack, nack],
  alive: [messageTypes.alive, alive],
  suspect: [messageTypes.suspect, accusation("suspect")],
  dead: [messageTypes.dead, accusation("dead")],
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
