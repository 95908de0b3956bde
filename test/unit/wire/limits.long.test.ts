import { describe, expect, test } from "vitest";
import { packCompound } from "../../../src/wire/compound.ts";
import {
  maxEventSlots,
  maxPacketDecompressedBytes,
  maxPacketDepth,
  maxPacketErrors,
  maxPacketMessages,
  maxPushPullMembers,
  maxPushPullUserEvents,
  maxStreamBytes,
  maxStreamValueBytes,
} from "../../../src/wire/limits.ts";
import { compressFrame, lzwCompress } from "../../../src/wire/lzw.ts";
import { MsgpackWriter } from "../../../src/wire/msgpack-writer.ts";
import { decodePacket, encodePacketMessage } from "../../../src/wire/packet.ts";
import { decodeSerfMessage, encodeSerfMessage } from "../../../src/wire/serf-codec.ts";
import type { SerfPushPull } from "../../../src/wire/serf-messages.ts";
import { encodeStreamMessage, StreamReader } from "../../../src/wire/stream.ts";
import { concat, unhex } from "./vectors.ts";

const empty = new Uint8Array(0);
const nack = encodePacketMessage({ kind: "nack", seq: 1 });
const userFrame = (size: number): Uint8Array =>
  encodePacketMessage({ kind: "user", payload: new Uint8Array(size) });
const limitError = expect.objectContaining({ reason: "limit" });

/** Wraps a nack frame `depth` times. */
function nest(depth: number, wrap: (frame: Uint8Array) => Uint8Array): Uint8Array {
  let frame = nack;
  for (let level = 0; level < depth; level += 1) frame = wrap(frame);
  return frame;
}

/** Builds a single-part compound, which `packCompound` would not wrap. */
const compoundOfOne = (frame: Uint8Array): Uint8Array =>
  concat(Uint8Array.of(7, 1, frame.length >> 8, frame.length & 0xff), frame);

const wrappers: [string, (frame: Uint8Array) => Uint8Array][] = [
  ["compounds", compoundOfOne],
  ["compressed frames", compressFrame],
  ["both in turn", (frame) => compoundOfOne(compressFrame(frame))],
];

describe("packet limits", () => {
  test.for(wrappers)(
    "decodes up to maxPacketDepth levels of nesting (%s) and rejects deeper nesting",
    ([name, wrap]) => {
      const deepest = name === "both in turn" ? maxPacketDepth / 2 : maxPacketDepth;
      expect(decodePacket(nest(deepest, wrap))).toMatchObject({
        messages: [{ seq: 1 }],
        errors: [],
      });
      expect(decodePacket(nest(deepest + 1, wrap))).toEqual({ messages: [], errors: [limitError] });
    },
  );

  test("rejects 15,000 nested compounds without overflowing the stack", () => {
    const deep = new Uint8Array(60_000);
    for (let at = 0; at < deep.length; at += 4) {
      const inside = deep.length - at - 4;
      deep.set([7, 1, inside >> 8, inside & 0xff], at);
    }
    expect(decodePacket(deep)).toEqual({ messages: [], errors: [limitError] });
  });

  test("decompresses up to maxPacketDecompressedBytes and rejects more", () => {
    const full = compressFrame(userFrame(maxPacketDecompressedBytes - 1));
    expect(decodePacket(full).messages.length).toBe(1);
    const over = compressFrame(userFrame(maxPacketDecompressedBytes));
    expect(decodePacket(over)).toEqual({ messages: [], errors: [limitError] });
  });

  test("shares the decompression budget between sibling and nested frames", () => {
    const third = compressFrame(userFrame(maxPacketDecompressedBytes / 3));
    const { messages, errors } = decodePacket(packCompound([third, third, third, nack]));
    expect(messages.map(({ kind }) => kind)).toEqual(["user", "user", "nack"]);
    expect(errors).toEqual([limitError]);
    const nested = compressFrame(packCompound([third, third, third, third]));
    expect(decodePacket(nested).messages.length).toBe(2);
  });

  test("stops decoding a packet after maxPacketErrors decompression bombs", () => {
    const bomb = concat(unhex("0982a4416c676f00a3427566da"), bombBody(200));
    const { messages, errors } = decodePacket(packCompound(new Array(100).fill(bomb)));
    expect(messages).toEqual([]);
    expect(errors.length).toBe(maxPacketErrors);
  });

  test("decodes at most maxPacketMessages messages", () => {
    const parts = new Array<Uint8Array>(100).fill(nack);
    const frame = packCompound(new Array(11).fill(packCompound(parts)));
    const { messages, errors } = decodePacket(frame);
    expect(messages.length).toBe(maxPacketMessages);
    expect(errors).toEqual([limitError]);
    const enough = packCompound([
      ...new Array(10).fill(packCompound(parts)),
      ...parts.slice(0, 24),
    ]);
    expect(decodePacket(enough)).toMatchObject({ errors: [] });
  });

  test("decodes the valid parts of a compound and stops after maxPacketErrors errors", () => {
    const bad = Uint8Array.of(99);
    const mixed = packCompound([nack, bad, nack, bad, nack]);
    expect(decodePacket(mixed)).toMatchObject({ messages: [{}, {}, {}], errors: [{}, {}] });
    const many = decodePacket(packCompound(new Array(127).fill(bad)));
    expect(many.errors.length).toBe(maxPacketErrors);
    const nested = decodePacket(packCompound(new Array(100).fill(packCompound([bad, bad]))));
    expect(nested.errors.length).toBeLessThanOrEqual(maxPacketErrors);
  });

  test("skips an unknown field with 60,000 nested arrays", () => {
    const head = unhex("0382a158");
    const lists = new Uint8Array(60_000).fill(0x91);
    const frame = concat(head, lists, unhex("c0a44e6f6465a162"));
    expect(decodePacket(frame)).toMatchObject({ messages: [{ node: "b" }], errors: [] });
  });
});

describe("stream limits", () => {
  const secrets = { keyring: undefined };
  const sealing = { ...secrets, compression: false, nonce: () => empty };

  test("decompresses a 20 MiB message and rejects one above maxStreamBytes", () => {
    // The type byte and the header of a user message take 17 bytes.
    const userBytes = 20 * 1_048_576;
    const message = { kind: "user", payload: new Uint8Array(userBytes) } as const;
    const bytes = encodeStreamMessage(message, { ...sealing, compression: true });
    expect(bytes.length).toBeLessThan(200_000);
    const read = new StreamReader(secrets).feed(bytes);
    expect(read?.kind === "user" && read.payload.length).toBe(userBytes);
    const writer = new MsgpackWriter();
    writer.begin(9);
    writer.map(1);
    writer.text("Buf");
    writer.bytes(lzwCompress(new Uint8Array(maxStreamBytes + 1)));
    const bomb = writer.finish();
    expect(() => new StreamReader(secrets).feed(bomb)).toThrow(
      expect.objectContaining({ reason: "limit", notifyPeer: true }),
    );
  });

  test("rejects an uncompressed stream above maxStreamBytes", () => {
    const reader = new StreamReader(secrets);
    expect(reader.feed(unhex("0681a54e6f64657302"))).toBeUndefined();
    expect(() => reader.feed(new Uint8Array(maxStreamBytes))).toThrow(limitError);
  });

  test("accepts values up to maxStreamValueBytes and rejects larger ones", () => {
    const ping = (size: number): Uint8Array => {
      const writer = new MsgpackWriter();
      writer.begin(0);
      writer.map(1);
      writer.text("Node");
      writer.bytes(new Uint8Array(size).fill(0x61));
      return writer.finish();
    };
    const headers = 1 + 5 + 3;
    const largest = ping(maxStreamValueBytes - headers);
    expect(new StreamReader(secrets).feed(largest)).toMatchObject({ kind: "ping" });
    const over = ping(maxStreamValueBytes - headers + 1);
    expect(() => new StreamReader(secrets).feed(over.slice(0, 20))).toThrow(limitError);
  });

  test("decodes in linear time when fed one byte at a time", () => {
    // One member has a field of deeply nested arrays. Rescanning it for every byte would take an
    // hour.
    const head = unhex("0682a54e6f64657301ac5573657253746174654c656ece00030d40");
    const state = concat(
      unhex("82a158"),
      new Uint8Array(60_000).fill(0x91),
      unhex("c0a44e616d65a162"),
    );
    const bytes = concat(head, state, new Uint8Array(200_000));
    const reader = new StreamReader(secrets);
    let message: unknown;
    for (let index = 0; index < bytes.length; index += 1) {
      message = reader.feed(bytes.subarray(index, index + 1));
    }
    expect(message).toMatchObject({ kind: "push-pull", members: [{ node: "b" }] });
  });

  test("accepts up to maxPushPullMembers members and rejects more", () => {
    const header = (members: number): Uint8Array => {
      const writer = new MsgpackWriter();
      writer.begin(6);
      writer.map(1);
      writer.text("Nodes");
      writer.int(members);
      return writer.finish();
    };
    const reader = new StreamReader(secrets);
    expect(reader.feed(header(maxPushPullMembers))).toBeUndefined();
    const message = reader.feed(new Uint8Array(maxPushPullMembers).fill(0x80));
    expect(message?.kind === "push-pull" && message.members.length).toBe(maxPushPullMembers);
    expect(() => new StreamReader(secrets).feed(header(maxPushPullMembers + 1))).toThrow(
      limitError,
    );
  });
});

describe("Serf push/pull state limits", () => {
  const state: SerfPushPull = {
    kind: "push-pull",
    ltime: 1,
    eventLtime: 1,
    queryLtime: 1,
    statusLtimes: new Map(),
    leftMembers: [],
    events: [],
  };
  const decode = (part: Partial<SerfPushPull>): SerfPushPull =>
    decodeSerfMessage(encodeSerfMessage({ ...state, ...part })) as SerfPushPull;
  const event = { name: "", payload: undefined };

  test("rejects push/pull state that exceeds the limits on event buffer entries, events or member names", () => {
    const slots = new Array<undefined>(maxEventSlots).fill(undefined);
    expect(decode({ events: slots }).events.length).toBe(maxEventSlots);
    expect(() => decode({ events: [...slots, undefined] })).toThrow(limitError);

    const half = { ltime: 1, events: new Array(maxPushPullUserEvents / 2).fill(event) };
    expect(decode({ events: [half, half] }).events.length).toBe(2);
    expect(() => decode({ events: [half, half, { ltime: 2, events: [event] }] })).toThrow(
      limitError,
    );

    const names = new Array<string>(maxPushPullMembers + 1).fill("");
    expect(() => decode({ leftMembers: names })).toThrow(limitError);
    expect(decode({ leftMembers: names.slice(1) }).leftMembers.length).toBe(maxPushPullMembers);
    const ltimes = new Map(names.map((_, index) => [String(index), 1]));
    expect(() => decode({ statusLtimes: ltimes })).toThrow(limitError);
  });
});

/** Returns the length prefix and LZW data of a frame that expands to `kibibytes` KiB. */
function bombBody(kibibytes: number): Uint8Array {
  const lzw = lzwCompress(new Uint8Array(1_024 * kibibytes));
  return concat(Uint8Array.of(lzw.length >> 8, lzw.length & 0xff), lzw);
}
