import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { packCompound } from "../../../src/wire/compound.ts";
import { openPacket, sealPacket } from "../../../src/wire/envelope.ts";
import { Keyring } from "../../../src/wire/keyring.ts";
import { compressFrame } from "../../../src/wire/lzw.ts";
import { decodePacket, encodePacketMessage } from "../../../src/wire/packet.ts";
import {
  decodeAckPayload,
  decodeQueryFilter,
  decodeSerfMessage,
  decodeTags,
  encodeAckPayload,
  encodeQueryFilter,
  encodeSerfMessage,
  encodeTags,
} from "../../../src/wire/serf-codec.ts";
import { encodeStreamMessage, StreamReader } from "../../../src/wire/stream.ts";
import {
  coordinate,
  filter,
  packetMessage,
  serfMessage,
  streamMessage,
  tagMap,
} from "./arbitraries.ts";
import { capturedKey, unhex } from "./vectors.ts";

const keyring = fc.constantFrom(undefined, new Keyring([capturedKey]));
const nonce = (): Uint8Array => unhex("000102030405060708090a0b");

describe("codec round trips", () => {
  test("round-trips packets with any messages and envelope options", async () => {
    const messages = fc.array(packetMessage, { minLength: 1, maxLength: 10 });
    const sealing = fc.record({
      compression: fc.boolean(),
      checksum: fc.boolean(),
      keyring,
      nonce: fc.constant(nonce),
    });
    await fc.assert(
      fc.property(messages, sealing, (input, options) => {
        const frame = packCompound(input.map(encodePacketMessage));
        const result = decodePacket(openPacket(sealPacket(frame, options), options));
        expect(result.errors).toEqual([]);
        expect(result.messages).toStrictEqual(input);
      }),
      { numRuns: 300 },
    );
  });

  test("round-trips compound messages nested inside compressed frames and other compound messages", async () => {
    const messages = fc.array(packetMessage, { minLength: 1, maxLength: 3 });
    await fc.assert(
      fc.property(fc.array(messages, { minLength: 1, maxLength: 4 }), (groups) => {
        const compounds = groups.map((group) => packCompound(group.map(encodePacketMessage)));
        const frame = compressFrame(packCompound(compounds.map(compressFrame)));
        expect(decodePacket(frame)).toEqual({ messages: groups.flat(), errors: [] });
      }),
    );
  });

  test("round-trips any stream message with any envelope options", async () => {
    const sealing = fc.record({
      compression: fc.boolean(),
      keyring,
      nonce: fc.constant(nonce),
    });
    await fc.assert(
      fc.property(streamMessage, sealing, (input, options) => {
        const reader = new StreamReader(options);
        expect(reader.feed(encodeStreamMessage(input, options))).toStrictEqual(input);
      }),
      { numRuns: 300 },
    );
  });

  test("round-trips every kind of Serf message", async () => {
    await fc.assert(
      fc.property(serfMessage, (input) => {
        expect(decodeSerfMessage(encodeSerfMessage(input))).toStrictEqual(input);
      }),
      { numRuns: 500 },
    );
  });

  test("round-trips query filters", async () => {
    await fc.assert(
      fc.property(filter, (input) => {
        expect(decodeQueryFilter(encodeQueryFilter(input))).toStrictEqual(input);
      }),
    );
  });

  test("round-trips tags", async () => {
    await fc.assert(
      fc.property(tagMap, (input) => {
        expect(decodeTags(encodeTags(input, 5))).toEqual(input);
      }),
    );
  });

  test("round-trips coordinates without loss of precision", async () => {
    await fc.assert(
      fc.property(coordinate, (input) => {
        expect(decodeAckPayload(encodeAckPayload(input))).toStrictEqual(input);
      }),
    );
  });
});
