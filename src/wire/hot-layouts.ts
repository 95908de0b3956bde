import type { Bytes } from "../base/units.js";
import { fieldCount, maxU16, maxU32, namesOf } from "./msgpack-reader.js";
import { noBytes } from "./plain-bytes.js";
import type { Layout } from "./struct.js";
import type { Ack, Alive, Dead, Ping, Suspect } from "./swim-messages.js";
import { versions } from "./values.js";

/*
 * The messages that a group sends all day, written and read by hand: a {@link Struct} does the same, and
 * costs a simulation a twentieth more. Keys are written in byte order and listed as in the Go structs.
 */

const pingFields = namesOf("SeqNo", "Node", "SourceAddr", "SourcePort", "SourceNode");

export const ping: Layout<Ping> = {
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

const ackFields = namesOf("SeqNo", "Payload");

export const ack: Layout<Ack> = {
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

const accusationFields = namesOf("Incarnation", "Node", "From");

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

export const suspect: Layout<Suspect> = accusation("suspect");
export const dead: Layout<Dead> = accusation("dead");

const aliveFields = namesOf("Incarnation", "Node", "Addr", "Port", "Meta", "Vsn");

export const alive: Layout<Alive> = {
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

/** The coordinate in a ping ack, in seconds. */
export interface CoordinateMessage {
  readonly vec: readonly number[];
  readonly error: number;
  readonly adjustment: number;
  readonly height: number;
}

const coordinateFields = namesOf("Vec", "Error", "Adjustment", "Height");

/** Each ack has one. Any number of dimensions and any float: whether it is sane is for the receiver to say. */
export const coordinate: Layout<CoordinateMessage> = {
  write(writer, { adjustment, error, height, vec }) {
    writer.map(4);
    writer.key("Adjustment").float(adjustment);
    writer.key("Error").float(error);
    writer.key("Height").float(height);
    writer.key("Vec").array(vec.length);
    for (const component of vec) writer.float(component);
  },
  read(reader) {
    const vec: number[] = [];
    let error = 0;
    let adjustment = 0;
    let height = 0;
    const struct = reader.struct();
    for (let index = 0; index < fieldCount(struct); index += 1) {
      const name = reader.field(coordinateFields, struct, index)?.name;
      if (name === "Vec") {
        vec.length = 0;
        for (let left = reader.array() ?? 0; left > 0; left -= 1) vec.push(reader.float());
      } else if (name === "Error") error = reader.float();
      else if (name === "Adjustment") adjustment = reader.float();
      else if (name === "Height") height = reader.float();
      else reader.skip();
    }
    return { vec, error, adjustment, height };
  },
};
