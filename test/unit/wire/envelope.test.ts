import { describe, expect, test } from "vitest";
import {
  getEnvelopeOverheadBytes,
  openPacket,
  type PacketSealOptions,
  sealPacket,
} from "../../../src/wire/envelope.ts";
import { AuthenticationError, DecodeError } from "../../../src/wire/errors.ts";
import { Keyring } from "../../../src/wire/keyring.ts";
import { compressFrame } from "../../../src/wire/lzw.ts";
import { capturedKey, hex, unhex } from "./vectors.ts";

const keyring = new Keyring([capturedKey]);
const nonce = (): Uint8Array => unhex("000102030405060708090a0b");
const frame = Uint8Array.from(Buffer.from(`\x08${"the same words again and ".repeat(8)}`));
const plain: PacketSealOptions = {
  compression: false,
  checksum: false,
  keyring: undefined,
  nonce,
};

const optionSets = [false, true].flatMap((checksum) =>
  [false, true].flatMap((compression) =>
    [undefined, keyring].map((ring) => ({
      ...plain,
      checksum,
      compression,
      keyring: ring,
      encrypted: ring !== undefined,
    })),
  ),
);

describe("packet envelope", () => {
  test.for(optionSets)(
    "round-trips a packet (checksum $checksum, compression $compression, encrypted $encrypted)",
    (options) => {
      const datagram = sealPacket(frame, options);
      const expected = options.compression ? compressFrame(frame) : frame;
      expect(hex(openPacket(datagram, options))).toBe(hex(expected));
      const overhead = getEnvelopeOverheadBytes(options) + (options.checksum ? 5 : 0);
      expect(datagram.length).toBe(expected.length + overhead);
    },
  );

  test("compresses a packet only if that makes it smaller", () => {
    const short = unhex("0b81a55365714e6f01");
    expect(sealPacket(short, { ...plain, compression: true })).toEqual(short);
    expect(sealPacket(frame, { ...plain, compression: true })).toEqual(compressFrame(frame));
  });

  test("does not request a nonce for an unencrypted packet", () => {
    const never = (): never => {
      throw new Error("unexpected request for a nonce");
    };
    expect(sealPacket(frame, { ...plain, nonce: never })).toEqual(frame);
  });

  test("rejects a checksummed packet with any flipped bit", () => {
    const datagram = sealPacket(frame, { ...plain, checksum: true });
    for (let bit = 8; bit < 8 * datagram.length; bit += 1) {
      const changed = Uint8Array.from(datagram);
      changed[bit >> 3] = (changed[bit >> 3] as number) ^ (1 << (bit & 7));
      expect(() => openPacket(changed, plain)).toThrow(
        expect.objectContaining({ reason: "checksum" }),
      );
    }
  });

  test("passes through a packet that is too short to hold a checksum", () => {
    expect(hex(openPacket(unhex("0c010203"), plain))).toBe("0c010203");
    expect(hex(openPacket(unhex("0c00000000"), plain))).toBe("");
  });

  test.for([
    { datagram: "", reason: "truncated" },
    { datagram: "f4", reason: "truncated" },
    { datagram: "f404626c75", reason: "truncated" },
    { datagram: "f400", reason: "label" },
    { datagram: "f404626c7565", reason: "label" },
    { datagram: "f404626c75650b81a55365714e6f01", reason: "label" },
  ])('rejects datagram "$datagram" with reason $reason', ({ datagram, reason }) => {
    expect(() => openPacket(unhex(datagram), plain)).toThrow(expect.objectContaining({ reason }));
  });

  test("rejects plaintext of any message type when encryption is enabled", () => {
    for (let type = 0; type <= 0xff; type += 1) {
      const datagram = Uint8Array.from(frame);
      datagram[0] = type;
      expect(() => openPacket(datagram, { keyring })).toThrow(DecodeError);
    }
    expect(() => openPacket(frame, { keyring })).toThrow(AuthenticationError);
  });

  test("rejects a packet larger than the maximum datagram size", () => {
    expect(() => openPacket(new Uint8Array(65_537), plain)).toThrow(
      expect.objectContaining({ reason: "limit" }),
    );
  });
});
