import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { encryptPayload } from "../../../src/wire/aead.ts";
import type { PacketSecurityConfig } from "../../../src/wire/envelope.ts";
import { AuthenticationError, DecodeError } from "../../../src/wire/errors.ts";
import { Keyring } from "../../../src/wire/keyring.ts";
import { compressFrame } from "../../../src/wire/lzw.ts";
import { encodeStreamMessage, StreamReader } from "../../../src/wire/stream.ts";
import type { PushPullMessage, StreamMessage } from "../../../src/wire/swim-messages.ts";
import { capturedKey, concat, hex, unhex } from "./vectors.ts";

const keyring = new Keyring([capturedKey]);
const nonce = (): Uint8Array => unhex("000102030405060708090a0b");
const empty = new Uint8Array(0);

const member = (node: string, meta: Uint8Array | undefined) => ({
  node,
  incarnation: 7,
  ip: unhex("7f000001"),
  port: 7_946,
  meta,
  state: "alive" as const,
  versions: unhex("010502020505"),
});

const pushPull: PushPullMessage = {
  kind: "push-pull",
  join: true,
  members: Array.from({ length: 20 }, (_, index) =>
    member(`node-${index}`, index % 3 === 0 ? undefined : new Uint8Array(index).fill(index)),
  ),
  userState: new Uint8Array(3_000).fill(0xc0),
};

const messages: StreamMessage[] = [
  pushPull,
  { ...pushPull, members: [], userState: empty },
  { kind: "ping", seq: 9, node: "", sourceIp: empty, sourcePort: 0, sourceNode: "" },
  { kind: "ack", seq: 9, payload: undefined },
  { kind: "user", payload: new Uint8Array(5_000).fill(3) },
  { kind: "user", payload: empty },
  { kind: "error", error: "Encryption is configured but remote state is not encrypted" },
];

const options = [false, true].flatMap((compression) =>
  [undefined, keyring].map((ring) => ({ compression, keyring: ring, nonce })),
);
const cases = options.flatMap((sealing) =>
  messages.map((message) => ({
    sealing,
    message,
    name: [
      message.kind,
      sealing.compression ? "compressed" : "as it is",
      sealing.keyring ? "encrypted" : "in clear",
    ].join(", "),
  })),
);

const plaintextSecrets: PacketSecurityConfig = {
  keyring: undefined,
};

/** Feeds one byte at a time. Returns the decoded message and the number of bytes consumed. */
function feedBytes(reader: StreamReader, bytes: Uint8Array): [StreamMessage | undefined, number] {
  for (let index = 0; index < bytes.length; index += 1) {
    const message = reader.feed(bytes.slice(index, index + 1));
    if (message !== undefined) return [message, index + 1];
  }
  return [undefined, bytes.length];
}

describe("StreamReader", () => {
  test.for(cases)("decodes a message fed in one chunk: $name", ({ sealing, message }) => {
    const bytes = encodeStreamMessage(message, sealing);
    expect(new StreamReader(sealing).feed(bytes.slice())).toEqual(message);
  });

  test.for(cases)(
    "returns a message that is fed byte by byte only when its last byte arrives: $name",
    ({ sealing, message }) => {
      const bytes = encodeStreamMessage(message, sealing);
      expect(feedBytes(new StreamReader(sealing), bytes)).toEqual([message, bytes.length]);
    },
  );

  test("decodes a message regardless of chunk boundaries and ignores trailing bytes", async () => {
    const chunkSizes = fc.array(fc.nat(400), { minLength: 1, maxLength: 30 });
    await fc.assert(
      fc.property(fc.constantFrom(...cases), chunkSizes, ({ sealing, message }, sizes) => {
        const bytes = concat(encodeStreamMessage(message, sealing), unhex("ffff00ff"));
        const reader = new StreamReader(sealing);
        let found: StreamMessage | undefined;
        for (let at = 0, step = 0; at < bytes.length; step += 1) {
          const size = 1 + (sizes[step % sizes.length] as number);
          const result = reader.feed(bytes.slice(at, at + size));
          if (found === undefined) found = result;
          else expect(result).toBeUndefined();
          at += size;
        }
        expect(found).toEqual(message);
      }),
    );
  });

  test("skips a push/pull member with an unknown state and keeps the others", () => {
    const bytes = encodeStreamMessage(
      { ...pushPull, members: [member("a", empty), member("b", empty)] },
      {
        ...plaintextSecrets,
        compression: false,
        nonce,
      },
    );
    const text = hex(bytes).replace("a5537461746500", "a5537461746504");
    const message = new StreamReader(plaintextSecrets).feed(unhex(text)) as PushPullMessage;
    expect(message.members.map(({ node }) => node)).toEqual(["b"]);
  });
});

interface RejectionCase {
  readonly what: string;
  readonly bytes: string;
  readonly secrets?: Partial<PacketSecurityConfig>;
  readonly reason: string;
  /** The error message that is sent to the peer, if any. */
  readonly peerError?: string;
}

const encryptFrame = (plain: string): string => {
  const length = (29 + plain.length / 2).toString(16).padStart(8, "0");
  return `0a${length}${hex(encryptPayload(keyring, nonce(), unhex(plain), unhex(`0a${length}`)))}`;
};

const rejections: RejectionCase[] = [
  {
    what: "encrypted while encryption is disabled",
    bytes: "0a",
    reason: "encryption",
    peerError: "Remote state is encrypted and encryption is not configured",
  },
  {
    what: "plaintext while encryption is enabled",
    bytes: "06",
    secrets: { keyring },
    reason: "encryption",
    peerError: "Encryption is configured but remote state is not encrypted",
  },
  {
    what: "encrypted with an unknown key",
    bytes: `0a0000001d${"01".repeat(29)}`,
    secrets: { keyring },
    reason: "encryption",
    peerError: "No installed keys could decrypt the message",
  },
  {
    what: "ciphertext larger than 20 MiB",
    bytes: "0a01400001",
    secrets: { keyring },
    reason: "limit",
    peerError: "Remote node state is larger than limit (20971521)",
  },
  {
    what: "empty ciphertext",
    bytes: "0a00000000",
    secrets: { keyring },
    reason: "encryption",
    peerError: "Cannot decrypt empty payload",
  },
  {
    what: "an encrypted empty frame",
    bytes: encryptFrame(""),
    secrets: { keyring },
    reason: "truncated",
  },
  {
    what: "an encrypted truncated ping",
    bytes: encryptFrame("0081a4"),
    secrets: { keyring },
    reason: "truncated",
  },
  {
    what: "encrypted twice",
    bytes: encryptFrame(encryptFrame("0080")),
    secrets: { keyring },
    reason: "type",
  },
  {
    what: "an unknown compression algorithm",
    bytes: "0982a4416c676f01a3427566a3000302",
    reason: "compression",
    peerError: "Cannot decompress unknown algorithm 1",
  },
  {
    what: "an empty compressed frame",
    bytes: "0982a4416c676f00a3427566a3000302",
    reason: "compression",
    peerError: "Compressed frame is empty",
  },
  {
    what: "compressed data without an end code",
    bytes: "0982a4416c676f00a3427566a20003",
    reason: "compression",
    peerError: "LZW data is missing its end code",
  },
  {
    what: "compressed twice",
    bytes: hex(compressFrame(compressFrame(unhex("0080")))),
    reason: "type",
  },
  {
    what: "a compressed truncated ping",
    bytes: hex(compressFrame(unhex("0081a4"))),
    reason: "truncated",
  },
  {
    what: "a compressed frame of 4 GiB",
    bytes: "0982a4416c676f00a3427566dbffffffff",
    reason: "limit",
    peerError: "stream exceeds the size limit",
  },
  {
    what: "a compressed frame with 2^32 - 1 fields",
    bytes: "09dfffffffff",
    reason: "limit",
    peerError: "stream exceeds the size limit",
  },
  ...[1, 3, 4, 5, 7, 11, 12, 14, 99, 255].map((type) => ({
    what: `message type ${type}`,
    bytes: type.toString(16).padStart(2, "0"),
    reason: "type",
  })),
  {
    what: "a suspect message in a compressed frame",
    bytes: hex(compressFrame(unhex("0380"))),
    reason: "type",
  },
  { what: "2^32 - 1 members", bytes: "0681a54e6f646573ceffffffff", reason: "limit" },
  { what: "2^40 members", bytes: "0681a54e6f646573cf0000010000000000", reason: "limit" },
  { what: "-1 members", bytes: "0681a54e6f646573ff", reason: "malformed" },
  { what: "262145 members", bytes: "0681a54e6f646573ce00040001", reason: "limit" },
  {
    what: "more than 20 MiB of user state",
    bytes: "0681ac5573657253746174654c656ece01400001",
    reason: "limit",
  },
  {
    what: "a negative user state length",
    bytes: "0681ac5573657253746174654c656ed0ff",
    reason: "malformed",
  },
  {
    what: "a user message of more than 20 MiB",
    bytes: "0881aa557365724d73674c656ece01400001",
    reason: "limit",
  },
  {
    what: "a user message of -1 bytes",
    bytes: "0881aa557365724d73674c656eff",
    reason: "malformed",
  },
  { what: "a ping of more than 64 KiB", bytes: "0081a158dbffffffff", reason: "limit" },
  { what: "a ping with 2^32 - 1 fields", bytes: "00dfffffffff", reason: "limit" },
  {
    what: "a member with only two version bytes",
    bytes: "0681a54e6f6465730181a356736ea20102",
    reason: "malformed",
  },
  { what: "a string in a numeric field", bytes: "0681a54e6f646573a131", reason: "malformed" },
  { what: "a reserved MessagePack type", bytes: "00c1", reason: "malformed" },
  { what: "an unexpected label", bytes: "f401610080", reason: "label" },
  { what: "a label without a message", bytes: "f405677265656e", reason: "label" },
  { what: "an empty label", bytes: "f400", reason: "label" },
];

describe("invalid streams", () => {
  test.for(rejections)(
    "rejects an invalid stream ($what)",
    ({ bytes, secrets, reason, peerError }) => {
      for (const feed of [
        (reader: StreamReader) => reader.feed(unhex(bytes)),
        (reader: StreamReader) => feedBytes(reader, unhex(bytes)),
      ]) {
        const reader = new StreamReader({ ...plaintextSecrets, ...secrets });
        let caught: unknown;
        try {
          feed(reader);
        } catch (error) {
          caught = error;
        }
        expect(caught).toBeInstanceOf(DecodeError);
        expect(caught).toMatchObject({ reason, notifyPeer: peerError !== undefined });
        if (peerError !== undefined) expect((caught as Error).message).toBe(peerError);
        if (reason === "encryption") expect(caught).toBeInstanceOf(AuthenticationError);
        expect(reader.feed(unhex("0080"))).toBeUndefined();
      }
    },
  );

  test("waits for the whole label header before rejecting it", () => {
    const reader = new StreamReader(plaintextSecrets);
    expect(reader.feed(unhex("f404626c75"))).toBeUndefined();
    expect(() => reader.feed(unhex("65"))).toThrow(expect.objectContaining({ reason: "label" }));
  });
});
