import { describe, expect, test } from "vitest";
import { packCompound } from "../../../src/wire/compound.ts";
import { openPacket, sealPacket } from "../../../src/wire/envelope.ts";
import { DecodeError } from "../../../src/wire/errors.ts";
import { compressFrame, decompressFrame } from "../../../src/wire/lzw.ts";
import { MsgpackReader } from "../../../src/wire/msgpack-reader.ts";
import { MsgpackWriter } from "../../../src/wire/msgpack-writer.ts";
import { decodePacket, encodePacketMessage } from "../../../src/wire/packet.ts";
import {
  encodeStreamMessage,
  pushPullHeaderLayout,
  StreamReader,
} from "../../../src/wire/stream.ts";
import type { PacketMessage, StreamMessage } from "../../../src/wire/swim-messages.ts";
import { hex, loadVectors, unhex } from "./vectors.ts";

interface Vector {
  readonly name: string;
  readonly hex: string;
  readonly hex_head?: string;
}

const vectors = loadVectors<{ memberlist: Vector[] }>("messages.json").memberlist;

function findVector(name: string): Vector {
  const vector = vectors.find((candidate) => candidate.name === name);
  if (vector === undefined) throw new Error(`no vector named ${name}`);
  return vector;
}

const emptyBytes = new Uint8Array(0);
const noSource = { sourceIp: emptyBytes, sourcePort: 0, sourceNode: "" };
const alpha = { sourceIp: unhex("7f000001"), sourcePort: 7_946, sourceNode: "alpha" };
const stockVersions = unhex("010502020504");
const roleWeb = unhex("ff81a4726f6c65a3776562");

/** The decoded message for each packet vector. */
const packets: Record<string, PacketMessage> = {
  ping: { kind: "ping", node: "beta", seq: 42, ...alpha },
  ping_minimal: { kind: "ping", node: "beta", seq: 1, ...noSource },
  ping_bigseq: { kind: "ping", node: "b", seq: 4_294_967_295, ...noSource },
  indirect_ping: {
    kind: "indirect-ping",
    node: "gamma",
    seq: 300,
    targetIp: unhex("c0a800c8"),
    targetPort: 7_946,
    nack: true,
    ...alpha,
  },
  ack_nil_payload: { kind: "ack", seq: 42, payload: undefined },
  nack: { kind: "nack", seq: 300 },
  suspect: { kind: "suspect", node: "beta", incarnation: 7, from: "alpha" },
  alive: {
    kind: "alive",
    node: "beta",
    incarnation: 3,
    ip: unhex("c0a800c8"),
    port: 7_946,
    meta: roleWeb,
    versions: stockVersions,
  },
  alive_nil_meta: {
    kind: "alive",
    node: "beta",
    incarnation: 1,
    ip: unhex("7f000001"),
    port: 7_946,
    meta: undefined,
    versions: unhex("010502000000"),
  },
  alive_ipv6_longname: {
    kind: "alive",
    node: "node-with-a-long-name-of-exactly-40-bytes",
    incarnation: 200,
    ip: unhex("fd000000000000000000000000000009"),
    port: 65_535,
    meta: unhex("ff80"),
    versions: stockVersions,
  },
  dead: { kind: "dead", node: "beta", incarnation: 3, from: "alpha" },
  dead_left: { kind: "dead", node: "beta", incarnation: 3, from: "beta" },
  user_msg_packet: { kind: "user", payload: unhex("0102030405") },
};

const streams: Record<string, StreamMessage> = {
  err: { kind: "error", error: "remote state is encrypted and encryption is not configured" },
  push_pull_stream: {
    kind: "push-pull",
    join: true,
    members: [
      {
        node: "alpha",
        incarnation: 1,
        ip: unhex("7f000001"),
        port: 7_946,
        meta: roleWeb,
        state: "alive",
        versions: stockVersions,
      },
      {
        node: "beta",
        incarnation: 900,
        ip: unhex("c0a800c8"),
        port: 7_946,
        meta: undefined,
        state: "left",
        versions: stockVersions,
      },
    ],
    userState: unhex("027573657273746174652d6279746573"),
  },
  user_msg_stream: { kind: "user", payload: unhex("0102030405") },
};

const plainStream = {
  compression: false,
  keyring: undefined,
  nonce: () => emptyBytes,
};

describe("memberlist messages", () => {
  test.for(Object.entries(packets))(
    "encodes and decodes packet message %s like Serf",
    ([name, message]) => {
      const frame = unhex(findVector(name).hex);
      expect(hex(encodePacketMessage(message))).toBe(hex(frame));
      expect(decodePacket(frame)).toEqual({ messages: [message], errors: [] });
    },
  );

  test.for(Object.entries(streams))(
    "encodes and decodes stream message %s like Serf",
    ([name, message]) => {
      const frame = unhex(findVector(name).hex);
      expect(hex(encodeStreamMessage(message, plainStream))).toBe(hex(frame));
      expect(new StreamReader(plainStream).feed(frame)).toEqual(message);
    },
  );

  test("encodes a large push/pull header like Serf 0.9.4 and decodes it from both old and new go-msgpack versions", () => {
    const vector = findVector("push_pull_header_large");
    const header = { join: false, members: 200, userStateBytes: 70_000 };
    const writer = new MsgpackWriter();
    pushPullHeaderLayout.write(writer, header);
    expect(hex(writer.finish())).toBe(vector.hex);
    expect(pushPullHeaderLayout.read(new MsgpackReader(unhex(vector.hex)))).toEqual(header);
    expect(pushPullHeaderLayout.read(new MsgpackReader(unhex(vector.hex_head as string)))).toEqual(
      header,
    );
  });

  test("encodes and decodes a compound of a ping and a suspect message", () => {
    const frame = unhex(findVector("compound_ping_suspect").hex);
    const parts = [packets.ping, packets.suspect] as PacketMessage[];
    expect(hex(packCompound(parts.map(encodePacketMessage)))).toBe(hex(frame));
    expect(decodePacket(frame)).toEqual({ messages: parts, errors: [] });
  });

  test.for([
    ["compress_compound", "compound_ping_suspect"],
    ["compress_push_pull", "push_pull_stream"],
  ] as const)("compresses and decompresses %s like Serf", ([name, plain]) => {
    const frame = unhex(findVector(plain).hex);
    expect(hex(compressFrame(frame))).toBe(findVector(name).hex);
    expect(hex(decompressFrame(unhex(findVector(name).hex), frame.length))).toBe(hex(frame));
  });

  test("adds and verifies the CRC of a suspect message", () => {
    const packet = unhex(findVector("crc_suspect").hex);
    const frame = encodePacketMessage(packets.suspect as PacketMessage);
    expect(hex(sealPacket(frame, { ...plainStream, checksum: true }))).toBe(hex(packet));
    expect(hex(openPacket(packet, plainStream))).toBe(hex(frame));
  });

  test("has a test case for every message fixture captured from memberlist", () => {
    const otherVectors = [
      "push_pull_header_large",
      "compound_ping_suspect",
      "compress_compound",
      "compress_push_pull",
      "crc_suspect",
    ];
    const tested = [...Object.keys(packets), ...Object.keys(streams), ...otherVectors];
    expect(vectors.map(({ name }) => name).sort()).toEqual(tested.sort());
  });
});

describe("packet frame decoding", () => {
  const alive = packets.alive as Extract<PacketMessage, { kind: "alive" }>;

  test("decodes missing and nil fields as zero values", () => {
    const empty = { kind: "suspect", node: "", incarnation: 0, from: "" };
    expect(decodePacket(unhex("0380")).messages).toEqual([empty]);
    expect(decodePacket(unhex("03c0")).messages).toEqual([empty]);
    expect(
      decodePacket(unhex("0383a446726f6dc0ab496e6361726e6174696f6ec0a44e6f6465c0")).messages,
    ).toEqual([empty]);
  });

  test.for([
    { name: "ping", frame: "00952aa462657461a47f000001cd1f0aa5616c706861" },
    {
      name: "indirect_ping",
      frame: "0198cd012ca4c0a800c8cd1f0aa567616d6d61c3a47f000001cd1f0aa5616c706861",
    },
    { name: "suspect", frame: "039307a462657461a5616c706861" },
    {
      name: "alive",
      frame: "049603a462657461a4c0a800c8cd1f0aabff81a4726f6c65a3776562a6010502020504",
    },
    { name: "dead", frame: "059303a462657461a5616c706861" },
    { name: "ack_nil_payload", frame: "02912a" },
    { name: "nack", frame: "0b91cd012c" },
  ])("decodes $name from an array in Go struct order", ({ name, frame }) => {
    expect(decodePacket(unhex(frame))).toEqual({ messages: [packets[name]], errors: [] });
  });

  test("does not keep a reference to the frame in a decoded alive message", () => {
    const frame = Buffer.from(encodePacketMessage(alive));
    const { messages } = decodePacket(frame);
    frame.fill(0);
    expect(messages).toEqual([alive]);
  });

  test.for([6, 9, 10, 12, 13, 14, 0x7f, 0xf4, 0xff])(
    "reports an error for a frame that is only the type byte %i",
    (type) => {
      const { messages, errors } = decodePacket(Uint8Array.of(type));
      expect(messages).toEqual([]);
      expect(errors).toEqual([expect.any(DecodeError)]);
    },
  );

  test("rejects an alive message with 1 to 5 version bytes, which would crash Serf", () => {
    for (let length = 0; length <= 8; length += 1) {
      const frame = encodeWithVersions(new Uint8Array(length).fill(2));
      const { messages, errors } = decodePacket(frame);
      if (length >= 1 && length <= 5) {
        expect(errors).toEqual([expect.objectContaining({ reason: "malformed" })]);
      } else {
        const versions = new Uint8Array(Math.min(length, 6)).fill(2);
        expect(messages).toEqual([{ ...alive, versions }]);
      }
    }
  });

  /**
   * Encodes an alive message with a version field of any length, which our own encoder never does.
   */
  function encodeWithVersions(versions: Uint8Array): Uint8Array {
    const frame = encodePacketMessage(alive);
    const writer = new MsgpackWriter();
    writer.raw(frame.subarray(0, frame.length - 7));
    writer.bytes(versions);
    return writer.finish();
  }
});
