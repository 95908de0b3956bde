import { describe, expect, test } from "vitest";
import { decryptPayload } from "../../../src/wire/aead.ts";
import { packCompound } from "../../../src/wire/compound.ts";
import { openPacket, sealPacket } from "../../../src/wire/envelope.ts";
import { compressFrame, decompressFrame } from "../../../src/wire/lzw.ts";
import { decodePacket, encodePacketMessage } from "../../../src/wire/packet.ts";
import {
  decodeAckPayload,
  decodeSerfMessage,
  decodeTags,
  encodeAckPayload,
  encodeSerfMessage,
  encodeTags,
} from "../../../src/wire/serf-codec.ts";
import { encodeStreamMessage, StreamReader } from "../../../src/wire/stream.ts";
import type { PacketMessage, StreamMessage } from "../../../src/wire/swim-messages.ts";
import { type Capture, captureKeyring, hex, loadCaptures, unhex } from "./vectors.ts";

const captures = loadCaptures().map((capture, index) => ({
  ...capture,
  name: `${index} (${capture.version}${capture.encrypted ? ", encrypted" : ""}): ${capture.kind}`,
}));
const packets = captures.filter(({ transport }) => transport === "udp");
const streams = captures.filter(({ transport }) => transport === "tcp");

/**
 * Returns a capture's nonce, which follows the version byte and, on a stream, the encryption
 * header.
 */
function extractNonce(capture: Capture): Uint8Array {
  const start = capture.transport === "tcp" ? 6 : 1;
  return unhex(capture.hex).subarray(start, start + 12);
}

function sealOptions(capture: Capture) {
  return {
    compression: true,
    checksum: capture.layers.includes("crc"),
    keyring: captureKeyring(capture),
    nonce: () => extractNonce(capture),
  };
}

function readStream(capture: Capture): StreamMessage {
  const reader = new StreamReader({
    keyring: captureKeyring(capture),
  });
  const message = reader.feed(unhex(capture.hex));
  if (message === undefined) throw new Error("the stream has no complete message");
  return message;
}

describe("packets captured from Serf", () => {
  test.for(packets)("unwraps and rewraps packet $name to the same bytes", (capture) => {
    const inner = unhex(capture.inner);
    const frame = openPacket(unhex(capture.hex), sealOptions(capture));
    if (capture.layers.includes("compress")) {
      expect(hex(decompressFrame(frame, inner.length))).toBe(capture.inner);
      expect(hex(compressFrame(inner))).toBe(hex(frame));
    } else expect(hex(frame)).toBe(capture.inner);
    expect(hex(sealPacket(inner, sealOptions(capture)))).toBe(capture.hex);
  });

  test.for(packets)(
    "decodes packet $name to the same messages with and without its envelope",
    (capture) => {
      const { messages, errors } = decodePacket(
        openPacket(unhex(capture.hex), sealOptions(capture)),
      );
      expect(errors).toEqual([]);
      expect(decodePacket(unhex(capture.inner)).messages).toEqual(messages);
      expect(describeKinds(messages)).toBe(capture.kind);
    },
  );

  test.for(packets)("re-encodes packet $name to the same bytes", (capture) => {
    const { messages } = decodePacket(unhex(capture.inner));
    expect(hex(packCompound(messages.map(encodePacketMessage)))).toBe(capture.inner);
  });

  const contents = packets.flatMap((capture) =>
    decodePacket(unhex(capture.inner)).messages.map((message) => ({ ...capture, message })),
  );
  const fromSerf = contents.flatMap(({ message, ...capture }) =>
    message.kind === "user" ? { ...capture, payload: message.payload } : [],
  );

  test.for(fromSerf)(
    "re-encodes the Serf message in packet $name as Serf 0.9.4 does",
    (capture) => {
      const message = decodeSerfMessage(capture.payload);
      const encoded = encodeSerfMessage(message);
      expect(decodeSerfMessage(encoded)).toEqual(message);
      // Later Serf versions use wider encodings for some positive integers.
      const signed = message.kind === "query" || message.kind === "relay";
      if (capture.version === "0.9.4" || !signed) expect(hex(encoded)).toBe(hex(capture.payload));
    },
  );

  test("round-trips the tags of every alive message and the coordinate of every ack", () => {
    const seen = { tags: 0, coordinates: 0 };
    for (const { message } of contents) {
      if (message.kind === "alive") {
        const meta = message.meta as Uint8Array;
        const tags = decodeTags(meta);
        expect(encodeTags(tags, 5).length).toBe(meta.length);
        expect(decodeTags(encodeTags(tags, 5))).toEqual(tags);
        seen.tags += 1;
      }
      if (message.kind === "ack") {
        const payload = message.payload as Uint8Array;
        const coordinate = decodeAckPayload(payload);
        expect(coordinate?.vec.length).toBe(8);
        expect(hex(encodeAckPayload(coordinate as NonNullable<typeof coordinate>))).toBe(
          hex(payload),
        );
        seen.coordinates += 1;
      }
    }
    expect(seen.tags).toBeGreaterThan(10);
    expect(seen.coordinates).toBeGreaterThan(5);
  });
});

describe("streams captured from Serf", () => {
  test.for(streams)("decompresses and recompresses stream $name to the same bytes", (capture) => {
    const bytes = unhex(capture.hex);
    const keyring = captureKeyring(capture);
    const frame =
      keyring === undefined
        ? bytes
        : decryptPayload(keyring, bytes.subarray(5), bytes.subarray(0, 5));
    const inner = unhex(capture.inner);
    expect(hex(decompressFrame(frame, inner.length))).toBe(capture.inner);
    expect(hex(compressFrame(inner))).toBe(hex(frame));
  });

  test.for(streams)("decodes stream $name to a complete message", (capture) => {
    const message = readStream(capture);
    expect(message.kind).toBe(capture.kind === "pushPull" ? "push-pull" : capture.kind);
    const plain = new StreamReader({ keyring: undefined });
    expect(plain.feed(unhex(capture.inner))).toEqual(message);
  });

  test.for(streams.filter(({ version, kind }) => version === "0.9.4" || kind !== "pushPull"))(
    "re-encodes and seals stream $name to the same bytes",
    (capture) => {
      expect(hex(encodeStreamMessage(readStream(capture), sealOptions(capture)))).toBe(capture.hex);
    },
  );

  test.for(streams.filter(({ version, kind }) => version === "HEAD" && kind === "pushPull"))(
    "re-encodes stream $name identically except for integer widths in the header",
    (capture) => {
      const message = readStream(capture);
      const plain = { ...sealOptions(capture), compression: false, keyring: undefined };
      const encoded = hex(encodeStreamMessage(message, plain));
      expect(encoded).toBe(capture.inner.replace("d1024a", "cd024a"));
      expect(encoded).not.toBe(capture.inner);
    },
  );

  test.for(streams.filter(({ kind }) => kind === "pushPull"))(
    "re-encodes the Serf state in stream $name to the same bytes",
    (capture) => {
      const message = readStream(capture);
      if (message.kind !== "push-pull") throw new Error("not a push/pull");
      const state = decodeSerfMessage(message.userState);
      expect(state.kind === "push-pull" && state.events.length).toBe(512);
      expect(hex(encodeSerfMessage(state))).toBe(hex(message.userState));
    },
  );
});

const serfNames: Record<string, string> = {
  "user-event": "userEvent",
  "query-response": "queryResponse",
};

/** Describes the message kinds in the notation used by the captures. */
function describeKinds(messages: readonly PacketMessage[]): string {
  const kinds = messages.map((message) => {
    if (message.kind === "indirect-ping") return "indirectPing";
    if (message.kind !== "user") return message.kind;
    const { kind } = decodeSerfMessage(message.payload);
    return `user.${serfNames[kind] ?? kind}`;
  });
  return kinds.length === 1 ? (kinds[0] as string) : `compound(${kinds.join("+")})`;
}
