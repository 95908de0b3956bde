import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { openPacket } from "../../../src/wire/envelope.ts";
import { DecodeError } from "../../../src/wire/errors.ts";
import { Keyring } from "../../../src/wire/keyring.ts";
import {
  maxPacketDecompressedBytes,
  maxPacketErrors,
  maxPacketMessages,
} from "../../../src/wire/limits.ts";
import { compressFrame, lzwCompress, lzwDecompress } from "../../../src/wire/lzw.ts";
import { decodePacket, encodePacketMessage } from "../../../src/wire/packet.ts";
import {
  decodeAckPayload,
  decodeQueryFilter,
  decodeSerfMessage,
  decodeTags,
  encodeSerfMessage,
} from "../../../src/wire/serf-codec.ts";
import { encodeStreamMessage, StreamReader } from "../../../src/wire/stream.ts";
import { packetMessage, serfMessage, streamMessage } from "./arbitraries.ts";
import { capturedKey, concat, loadCaptures, unhex } from "./vectors.ts";

/* Fuzz tests: for any input, a decoder must either return or throw DecodeError. */

const keyrings = [undefined, new Keyring([capturedKey])];
const captures = loadCaptures();
const captured = fc.constantFrom(
  ...captures.flatMap((capture) => [unhex(capture.hex), unhex(capture.inner)]),
);
const random = fc
  .uint8Array({ maxLength: 600, size: "max" })
  .map((bytes) => Uint8Array.from(bytes));
/** Random bytes with a valid type byte and struct header, so that decoding gets further. */
const typed = fc
  .tuple(fc.nat(13), fc.constantFrom("", "80", "81", "83", "86", "8b", "93", "96", "c0"), random)
  .map(([type, struct, rest]) => concat(Uint8Array.of(type), unhex(struct), rest));
const valid = fc.oneof(
  packetMessage.map(encodePacketMessage),
  packetMessage.map((message) => compressFrame(encodePacketMessage(message))),
  serfMessage.map(encodeSerfMessage),
  streamMessage.map((message) =>
    encodeStreamMessage(message, {
      compression: false,
      keyring: undefined,
      nonce: () => new Uint8Array(12),
    }),
  ),
);

/**
 * A mutation of valid bytes: its kind, its position as a fraction of the length, and a byte value.
 */
const mutation = fc.record({
  kind: fc.constantFrom("flip", "cut", "replace", "insert", "repeat"),
  at: fc.double({ min: 0, max: 1, noNaN: true }),
  value: fc.oneof(
    fc.nat(0xff),
    // Tags that declare large lengths, and other boundary values.
    fc.constantFrom(0xc1, 0xc6, 0xc9, 0xdb, 0xdd, 0xdf, 0xff, 0x7f, 0x80, 0x8f, 0x9f),
  ),
});

type Mutation = typeof mutation extends fc.Arbitrary<infer T> ? T : never;

function mutate(bytes: Uint8Array, { kind, at, value }: Mutation): Uint8Array {
  const index = Math.floor(at * bytes.length);
  const before = bytes.subarray(0, index);
  const after = bytes.subarray(index + 1);
  switch (kind) {
    case "flip":
      return concat(before, Uint8Array.of((bytes[index] ?? 0) ^ (1 << (value & 7))), after);
    case "cut":
      return before.slice();
    case "replace":
      return concat(before, Uint8Array.of(value), after);
    case "insert":
      return concat(before, Uint8Array.of(value, 0xff, 0xff, 0xff, 0xff), after);
    default:
      return concat(before, bytes.subarray(Math.max(0, index - value), index), after);
  }
}

const mutated = fc
  .tuple(fc.oneof(captured, valid), fc.array(mutation, { minLength: 1, maxLength: 4 }))
  .map(([bytes, mutations]) => mutations.reduce(mutate, bytes));

const fuzzInput = fc.oneof(random, typed, mutated);

/** Returns the decoder's result, or undefined if it threw DecodeError. */
function tryDecodeOrIgnore<T>(decode: () => T): T | undefined {
  try {
    return decode();
  } catch (error) {
    if (error instanceof DecodeError) return undefined;
    throw error;
  }
}

/** A cheap alternative to `expect` for assertions that run hundreds of thousands of times. */
function check(condition: boolean, description: string): void {
  if (!condition) expect.fail(description);
}

function checkPacket(frame: Uint8Array): void {
  const { messages, errors } = decodePacket(frame);
  let payloadBytes = 0;
  for (const message of messages)
    if (message.kind === "user") payloadBytes += message.payload.length;
  check(messages.length <= maxPacketMessages, "not too many messages");
  check(errors.length <= maxPacketErrors, "not too many faults");
  check(
    errors.every((error) => error instanceof DecodeError),
    "faults of the peer alone",
  );
  check(
    payloadBytes <= frame.length + maxPacketDecompressedBytes,
    "no more held than a packet expands to",
  );
}

describe("decoder fuzzing", () => {
  test("decodes arbitrary packets within the limits or throws DecodeError", async () => {
    await fc.assert(
      fc.property(fuzzInput, (bytes) => {
        for (const keyring of keyrings) {
          const frame = tryDecodeOrIgnore(() => openPacket(bytes, { keyring }));
          if (frame !== undefined) checkPacket(frame);
        }
        checkPacket(bytes);
      }),
      { numRuns: 3_000 },
    );
  });

  test("gives the same result for an arbitrary stream whether whole or chunked", async () => {
    const size = fc.integer({ min: 1, max: 200 });
    await fc.assert(
      fc.property(fuzzInput, size, (bytes, step) => {
        for (const keyring of keyrings) {
          const secrets = { keyring };
          const whole = tryDecodeOrIgnore(() => new StreamReader(secrets).feed(bytes.slice()));
          const chunked = tryDecodeOrIgnore(() => {
            const reader = new StreamReader(secrets);
            for (let at = 0; at < bytes.length; at += step) {
              const message = reader.feed(bytes.slice(at, at + step));
              if (message !== undefined) return message;
            }
            return undefined;
          });
          expect(chunked).toEqual(whole);
        }
      }),
      { numRuns: 2_000 },
    );
  });

  test("throws only DecodeError for arbitrary Serf messages, filters, tags and ack payloads", async () => {
    await fc.assert(
      fc.property(fuzzInput, (bytes) => {
        for (const payload of [bytes, bytes.subarray(1)]) {
          tryDecodeOrIgnore(() => decodeSerfMessage(payload));
          tryDecodeOrIgnore(() => decodeQueryFilter(payload));
          tryDecodeOrIgnore(() => decodeAckPayload(payload));
          // decodeTags must never throw.
          check(decodeTags(payload) instanceof Map, "a map of tags");
          check(decodeTags(concat(Uint8Array.of(0xff), payload)) instanceof Map, "a map of tags");
        }
      }),
      { numRuns: 3_000 },
    );
  });

  test("never decompresses arbitrary LZW data beyond the limit", async () => {
    const packed = fc
      .tuple(random.map(lzwCompress), fc.array(mutation, { maxLength: 4 }))
      .map(([bytes, mutations]) => mutations.reduce(mutate, bytes));
    await fc.assert(
      fc.property(fc.oneof(random, packed), fc.nat(2_000), (bytes, limit) => {
        const plain = tryDecodeOrIgnore(() => lzwDecompress(bytes, limit));
        expect(plain?.length ?? 0).toBeLessThanOrEqual(limit);
      }),
      { numRuns: 2_000 },
    );
  });

  test("tolerates single-byte corruption at each position of captured frames", () => {
    for (const capture of captures.slice(0, 20)) {
      const inner = unhex(capture.inner).subarray(0, 200);
      for (let index = 0; index < inner.length; index += 1) {
        for (const value of [0x00, 0x81, 0xc1, 0xdd, 0xdf, 0xff]) {
          const bytes = inner.slice();
          bytes[index] = value;
          checkPacket(bytes);
          tryDecodeOrIgnore(() => new StreamReader({ keyring: undefined }).feed(bytes));
        }
      }
    }
  });

  test("reports an error for a message truncated at any length", () => {
    for (const capture of captures.filter(({ kind }) => !kind.includes("user"))) {
      const inner = unhex(capture.inner);
      const whole = decodePacket(inner).messages.length;
      for (let length = 0; length < inner.length; length += 1) {
        const { messages, errors } = decodePacket(inner.subarray(0, length));
        check(errors.length > 0, "a fault");
        check(messages.length < Math.max(1, whole), "fewer messages");
      }
    }
  });
});
