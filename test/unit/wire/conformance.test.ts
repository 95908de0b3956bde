import { describe, expect, test } from "vitest";
import { InvariantError } from "../../../src/base/errors.ts";
import { packCompound } from "../../../src/wire/compound.ts";
import { openPacket, type PacketSealOptions, sealPacket } from "../../../src/wire/envelope.ts";
import { AuthenticationError, DecodeError } from "../../../src/wire/errors.ts";
import { Keyring } from "../../../src/wire/keyring.ts";
import { lzwCompress, lzwDecompress } from "../../../src/wire/lzw.ts";
import { MsgpackReader } from "../../../src/wire/msgpack-reader.ts";
import { MsgpackWriter } from "../../../src/wire/msgpack-writer.ts";
import { decodePacket, encodePacketMessage } from "../../../src/wire/packet.ts";
import {
  decodeSerfMessage,
  encodeAckPayload,
  encodeSerfMessage,
  encodeTags,
} from "../../../src/wire/serf-codec.ts";
import type { QueryMessage, SerfPushPull } from "../../../src/wire/serf-messages.ts";
import { encodeStreamMessage, StreamReader } from "../../../src/wire/stream.ts";
import type {
  AliveMessage,
  PacketMessage,
  PingMessage,
  PushPullMessage,
} from "../../../src/wire/swim-messages.ts";
import { capturedKey, concat, hex, loadCaptures, loadVectors, unhex } from "./vectors.ts";

/*
 * Byte-level compatibility with Serf and memberlist. Protocol behaviour is tested alongside each
 * component.
 */

const empty = new Uint8Array(0);
const stockVersions = unhex("010502020505");
const loopback = unhex("7f000001");
const nonce = (): Uint8Array => unhex("000102030405060708090a0b");
const ascii = (text: string): string => Buffer.from(text).toString("hex");
const keyring = new Keyring([capturedKey]);

const alive = (fields: Partial<AliveMessage> = {}): AliveMessage => ({
  kind: "alive",
  node: "beta",
  incarnation: 1,
  ip: loopback,
  port: 7_946,
  meta: undefined,
  versions: stockVersions,
  ...fields,
});
const ping: PingMessage = {
  kind: "ping",
  seq: 1,
  node: "beta",
  sourceIp: empty,
  sourcePort: 0,
  sourceNode: "",
};
const fromAlpha: PingMessage = {
  ...ping,
  sourceIp: loopback,
  sourcePort: 7_946,
  sourceNode: "alpha",
};
const query: QueryMessage = {
  kind: "query",
  ltime: 1,
  id: 7,
  ip: loopback,
  port: 7_946,
  sourceNode: "alpha",
  filters: undefined,
  flags: 0,
  relayFactor: 0,
  timeout: 15_000,
  name: "uptime",
  payload: undefined,
};
const state: SerfPushPull = {
  kind: "push-pull",
  ltime: 1,
  eventLtime: 1,
  queryLtime: 1,
  statusLtimes: new Map([["alpha", 1]]),
  leftMembers: [],
  events: new Array<undefined>(512).fill(undefined),
};
const plain: PacketSealOptions = {
  compression: false,
  checksum: false,
  keyring: undefined,
  nonce,
};

const encodeHex = (message: PacketMessage): string => hex(encodePacketMessage(message));

/** Returns those of `keys` that occur in `bytes`, in order of appearance. */
function findKeysInOrder(bytes: Uint8Array, keys: readonly string[]): string[] {
  const text = hex(bytes);
  const found = keys.map((key) => {
    const header = (0xa0 | key.length).toString(16);
    return { key, at: text.indexOf(header + ascii(key)) };
  });
  return found
    .filter(({ at }) => at >= 0)
    .sort((a, b) => a.at - b.at)
    .map(({ key }) => key);
}

describe("wire conformance", () => {
  test.for([32, 100, 255, 256])(
    "encodes a string of %i bytes as raw16 (0xda), never str8 (0xd9)",
    (length) => {
      const name = "n".repeat(length);
      const header = `da${length.toString(16).padStart(4, "0")}${ascii("nn")}`;
      for (const message of [
        encodePacketMessage(alive({ node: name })),
        encodePacketMessage({ kind: "suspect", node: name, from: name, incarnation: 1 }),
        encodeSerfMessage({ kind: "join", ltime: 1, node: name }),
        encodeSerfMessage({ ...query, name }),
        encodeTags(new Map([["role", name]]), 5),
      ]) {
        expect(hex(message)).toContain(header);
        expect(hex(message)).not.toContain(`d9${length.toString(16).padStart(2, "0")}6e6e`);
      }
    },
  );

  test("writes byte fields as raw and reads them in any string or bin format", () => {
    const writer = new MsgpackWriter();
    writer.bytes(loopback);
    expect(hex(writer.finish())).toBe("a47f000001");
    for (const form of ["a4", "d904", "da0004", "db00000004", "c404", "c50004", "c600000004"]) {
      const frame = encodeHex(alive()).replace("a47f000001", `${form}7f000001`);
      expect(decodePacket(unhex(frame)).messages).toEqual([alive()]);
      const name = encodeHex(alive()).replace(`a4${ascii("beta")}`, `${form}${ascii("beta")}`);
      expect(decodePacket(unhex(name)).messages).toEqual([alive()]);
      const key = encodeHex(alive()).replace(`a4${ascii("Meta")}`, `${form}${ascii("Meta")}`);
      expect(decodePacket(unhex(key)).messages).toEqual([alive()]);
    }
  });

  test("writes struct keys in bytewise order", () => {
    const keys = ["Node", "SeqNo", "SourceAddr", "SourceNode", "SourcePort"];
    expect(findKeysInOrder(encodePacketMessage(fromAlpha), keys.toReversed())).toEqual(keys);
    const aliveKeys = ["Addr", "Incarnation", "Meta", "Node", "Port", "Vsn"];
    expect(findKeysInOrder(encodePacketMessage(alive()), aliveKeys.toReversed())).toEqual(
      aliveKeys,
    );
  });

  test("omits a ping's source fields when they are empty, and no other fields", () => {
    expect(encodeHex(ping)).toBe(`0082a4${ascii("Node")}a4${ascii("beta")}a5${ascii("SeqNo")}01`);
    expect(encodeHex(fromAlpha).slice(0, 4)).toBe("0085");
    const zeroFields = { node: "", from: "", incarnation: 0, seq: 0 };
    expect(encodeHex(alive({ node: "", incarnation: 0, ip: empty, port: 0 })).slice(0, 4)).toBe(
      "0486",
    );
    expect(encodeHex({ kind: "dead", ...zeroFields }).slice(0, 4)).toBe("0583");
    expect(encodeHex({ kind: "ack", ...zeroFields, payload: undefined }).slice(0, 4)).toBe("0282");
    expect(hex(encodeSerfMessage({ kind: "leave", ltime: 0, node: "", prune: false }))).toMatch(
      /^0083/,
    );
    expect(
      hex(encodeSerfMessage({ ...query, ip: empty, port: 0, sourceNode: "", name: "" })),
    ).toMatch(/^048b/);
  });

  test("encodes nil, empty bytes, empty lists and empty tags distinctly", () => {
    const payload = `a7${ascii("Payload")}`;
    expect(encodeHex({ kind: "ack", seq: 1, payload: undefined })).toContain(`${payload}c0`);
    expect(encodeHex({ kind: "ack", seq: 1, payload: empty })).toContain(`${payload}a0`);
    expect(hex(encodeSerfMessage(state))).toContain(`ab${ascii("LeftMembers")}90`);
    expect(hex(encodeTags(new Map(), 5))).toBe("ff80");
  });

  test("encodes whole-number floats as float64", () => {
    const vec = [0, 1, -1, 0, 0, 0, 0, 0];
    const payload = hex(encodeAckPayload({ vec, error: 2, adjustment: 0, height: 0 }));
    expect(payload.match(/cb/g)?.length).toBe(11);
    expect(payload).toContain(`a5${ascii("Error")}cb4000000000000000`);
    expect(payload).toContain("98cb0000000000000000cb3ff0000000000000cbbff0000000000000");
  });

  test("reads positive integers as written by both go-msgpack generations", () => {
    for (const form of ["ccc8", "d100c8", "cd00c8", "d2000000c8"]) {
      expect(new MsgpackReader(unhex(form)).int()).toBe(200);
      expect(new MsgpackReader(unhex(form)).uint(0xff)).toBe(200);
    }
    const encoded = hex(encodeSerfMessage(query));
    expect(encoded).toContain("cf000000037e11d600");
    const signed = encoded.replace("cf000000037e11d600", "d3000000037e11d600");
    expect(decodeSerfMessage(unhex(signed))).toEqual(query);
  });

  test("never encodes an integer as a float", () => {
    const sizes = [0, 127, 128, 2 ** 16, 2 ** 31, 2 ** 32, 2 ** 40, Number.MAX_SAFE_INTEGER];
    for (const ltime of sizes) {
      const encoded = encodeSerfMessage({ kind: "join", ltime, node: "" });
      expect(hex(encoded)).not.toMatch(/c[ab]/);
      expect(decodeSerfMessage(encoded)).toMatchObject({ ltime });
    }
    expect(() => encodeSerfMessage({ kind: "join", ltime: 1.5, node: "" })).toThrow(InvariantError);
  });

  test("decodes structs with unknown or missing keys", () => {
    const nested = "82a15894c0d40501c702010203810192c2c3a159cb3ff0000000000000";
    const suspect = { kind: "suspect", node: "beta", from: "", incarnation: 0 };
    const withUnknown = unhex(`0382a3${ascii("New")}${nested}a4${ascii("Node")}a4${ascii("beta")}`);
    expect(decodePacket(withUnknown)).toEqual({ messages: [suspect], errors: [] });
    const wrongCase = unhex(
      `0382a4${ascii("node")}a1${ascii("x")}a4${ascii("Node")}a4${ascii("beta")}`,
    );
    expect(decodePacket(wrongCase)).toEqual({ messages: [suspect], errors: [] });
  });

  test("compresses a packet only if that makes it smaller, but always compresses a stream", () => {
    const short = encodePacketMessage(ping);
    expect(sealPacket(short, { ...plain, compression: true })).toEqual(short);
    const captured = loadCaptures().find(
      ({ transport, kind }) => transport === "tcp" && kind === "ping",
    );
    const message = new StreamReader(plain).feed(unhex(captured?.hex ?? ""));
    expect(message?.kind).toBe("ping");
    if (message === undefined) return;
    expect(encodeStreamMessage(message, plain).length).toBe(61);
    expect(encodeStreamMessage(message, { ...plain, compression: true }).length).toBe(74);
  });

  test("compresses empty input to 00 03 02 and requires the LZW end code", () => {
    expect(hex(lzwCompress(empty))).toBe("000302");
    expect(() => lzwDecompress(unhex("0003"), 10)).toThrow(DecodeError);
  });

  test("applies the checksum after compression and before encryption", () => {
    const frame = encodePacketMessage({ kind: "user", payload: new Uint8Array(300).fill(1) });
    const compressed = sealPacket(frame, { ...plain, compression: true });
    expect(compressed[0]).toBe(9);
    const checksummed = sealPacket(frame, { ...plain, compression: true, checksum: true });
    expect(hex(checksummed.subarray(5))).toBe(hex(compressed));
    expect(hex(sealPacket(unhex(ascii("123456789")), { ...plain, checksum: true }))).toMatch(
      /^0ccbf43926/,
    );
    const sealed = sealPacket(frame, { ...plain, compression: true, checksum: true, keyring });
    expect(sealed.length).toBe(checksummed.length + 29);
    expect(hex(openPacket(sealed, { keyring }))).toBe(hex(compressed));
  });

  test("adds a checksum only when requested", () => {
    const frame = encodePacketMessage({ kind: "nack", seq: 1 });
    expect(sealPacket(frame, plain)).toEqual(frame);
    expect(sealPacket(frame, { ...plain, checksum: true })[0]).toBe(12);
  });

  test("prefixes an encrypted packet with the encryption version, and an encrypted stream with type 0x0a and its length", () => {
    const packet = hex(sealPacket(encodePacketMessage(ping), { ...plain, keyring }));
    expect(packet.startsWith(`01${hex(nonce())}`)).toBe(true);
    const bytes = encodeStreamMessage(ping, { ...plain, keyring });
    const header = concat(Uint8Array.of(0x0a, 0, 0, 0), Uint8Array.of(bytes.length - 5));
    expect(hex(bytes).startsWith(`${hex(header)}01${hex(nonce())}`)).toBe(true);
    // The stream header is authenticated data, so decryption fails without it.
    expect(() => openPacket(bytes.subarray(5), { keyring })).toThrow(AuthenticationError);
  });

  interface CryptoVector {
    readonly name: string;
    readonly key: string;
    readonly plain: string;
    readonly out: string;
  }

  const { vectors } = loadVectors<{ vectors: CryptoVector[] }>("crypto.json");

  test.for(["packet_v0_aes128", "packet_v0_aes128_block_multiple"])(
    "decrypts the version 0 payload %s",
    (name) => {
      const vector = vectors.find((candidate) => candidate.name === name) as CryptoVector;
      const ring = new Keyring([unhex(vector.key)]);
      expect(hex(openPacket(unhex(vector.out), { keyring: ring }))).toBe(vector.plain);
    },
  );

  test("decrypts with any installed key and encrypts only with the primary", () => {
    const old = new Uint8Array(32).fill(1);
    const ring = new Keyring([capturedKey, old]);
    const frame = encodePacketMessage(ping);
    const encryptedWithOldKey = sealPacket(frame, { ...plain, keyring: new Keyring([old]) });
    expect(openPacket(encryptedWithOldKey, { keyring: ring })).toEqual(frame);
    expect(sealPacket(frame, { ...plain, keyring: ring })).toEqual(
      sealPacket(frame, { ...plain, keyring }),
    );
  });

  test("responds to an unencrypted push/pull with an encrypted error frame", () => {
    const pushPull: PushPullMessage = {
      kind: "push-pull",
      join: true,
      members: [],
      userState: empty,
    };
    const reader = new StreamReader({ keyring });
    let response: Uint8Array | undefined;
    try {
      reader.feed(encodeStreamMessage(pushPull, plain));
    } catch (error) {
      if (!(error instanceof DecodeError) || !error.notifyPeer) throw error;
      response = encodeStreamMessage(
        { kind: "error", error: error.message },
        { ...plain, compression: true, keyring },
      );
    }
    expect(response?.[0]).toBe(0x0a);
    const initiator = new StreamReader({ keyring });
    expect(initiator.feed(response as Uint8Array)).toEqual({
      kind: "error",
      error: "Encryption is configured but remote state is not encrypted",
    });
  });

  test("accepts a stream ping with an empty node name", () => {
    const unnamedPing = encodeStreamMessage({ ...ping, node: "" }, plain);
    expect(new StreamReader(plain).feed(unnamedPing)).toEqual({ ...ping, node: "" });
    expect(new StreamReader(plain).feed(unhex("0080"))).toMatchObject({ kind: "ping", node: "" });
  });

  test("writes exactly six version bytes for each member in a push/pull", () => {
    const members = [empty, unhex("0105"), stockVersions, unhex("01050202050599")].map(
      (versions, index) => ({
        node: `n${index}`,
        incarnation: 1,
        ip: loopback,
        port: 1,
        meta: empty,
        state: "dead" as const,
        versions,
      }),
    );
    const bytes = encodeStreamMessage(
      { kind: "push-pull", join: false, members, userState: empty },
      plain,
    );
    const vsn = hex(bytes)
      .split(`a3${ascii("Vsn")}`)
      .slice(1)
      .map((after) => after.slice(0, 14));
    expect(vsn).toEqual(["a6000000000000", "a6010500000000", "a6010502020505", "a6010502020505"]);
  });

  test("round-trips Serf push/pull state with an event buffer of any length", () => {
    const encoded = encodeSerfMessage(state);
    expect(hex(encoded)).toContain(`a6${ascii("Events")}dc0200${"c0".repeat(512)}`);
    expect(decodeSerfMessage(encoded)).toEqual(state);
    const slots = (count: number): number => {
      const events = new Array<undefined>(count).fill(undefined);
      return (decodeSerfMessage(encodeSerfMessage({ ...state, events })) as SerfPushPull).events
        .length;
    };
    expect([0, 3, 2_000].map(slots)).toEqual([0, 3, 2_000]);
  });

  test("never writes a message that would crash Serf", () => {
    const frame = encodePacketMessage(ping);
    expect(() => packCompound([frame, empty])).toThrow(InvariantError);
    expect(() => sealPacket(empty, { ...plain, compression: true })).toThrow(InvariantError);
    expect(encodeHex(alive({ versions: empty }))).toContain(`a3${ascii("Vsn")}a6000000000000`);
    expect(() => encodeSerfMessage({ ...query, filters: [empty] })).toThrow(InvariantError);
  });

  test("writes the encryption version in a packet and the protocol version vector in an alive message", () => {
    expect(sealPacket(encodePacketMessage(ping), { ...plain, keyring })[0]).toBe(1);
    expect(encodeHex(alive())).toContain(`a3${ascii("Vsn")}a6010502020505`);
  });
});
