import { createCipheriv } from "node:crypto";
import { describe, expect, test } from "vitest";
import { decryptPayload, encryptionOverheadBytes, encryptPayload } from "../../../src/wire/aead.ts";
import { openPacket, sealPacket } from "../../../src/wire/envelope.ts";
import { AuthenticationError, DecodeError } from "../../../src/wire/errors.ts";
import { Keyring } from "../../../src/wire/keyring.ts";
import { StreamReader } from "../../../src/wire/stream.ts";
import { hex, loadVectors, unhex } from "./vectors.ts";

interface Vector {
  readonly name: string;
  readonly version: 0 | 1;
  readonly key: string;
  readonly nonce: string;
  readonly aad: string;
  readonly plain: string;
  readonly out: string;
}

const { vectors } = loadVectors<{ vectors: Vector[] }>("crypto.json");
const isLabelled = ({ name }: Vector): boolean => name.includes("label_blue");
const unlabelled = vectors.filter((vector) => !isLabelled(vector));
const packets = unlabelled.filter(({ name }) => name.startsWith("packet"));
const streams = unlabelled.filter(({ name }) => name.startsWith("stream"));

const vectorKeyring = (vector: Vector): Keyring => new Keyring([unhex(vector.key)]);

/** Returns the encrypted payload of a vector, without the stream and label headers. */
function extractPayload(vector: Vector): Uint8Array {
  const out = unhex(vector.out);
  if (vector.name.startsWith("packet")) return out;
  return out.subarray(isLabelled(vector) ? 11 : 5);
}

/** Encrypts with version 0, which only protocol 1 nodes send. */
function encryptVersion0(key: Uint8Array, nonce: Uint8Array, padded: Uint8Array): Uint8Array {
  const cipher = createCipheriv("aes-128-gcm", key, nonce);
  const body = Buffer.concat([cipher.update(padded), cipher.final()]);
  return Buffer.concat([Uint8Array.of(0), nonce, body, cipher.getAuthTag()]);
}

describe("payload encryption", () => {
  test.for(vectors)("decrypts vector $name", (vector) => {
    expect(
      hex(decryptPayload(vectorKeyring(vector), extractPayload(vector), unhex(vector.aad))),
    ).toBe(vector.plain);
  });

  test.for(vectors.filter(({ version }) => version === 1))(
    "encrypts to the expected ciphertext for test vector $name",
    (vector) => {
      const box = encryptPayload(
        vectorKeyring(vector),
        unhex(vector.nonce),
        unhex(vector.plain),
        unhex(vector.aad),
      );
      expect(hex(box)).toBe(hex(extractPayload(vector)));
    },
  );

  test.for(packets)("decrypts vector $name as a datagram", (vector) => {
    const datagram = unhex(vector.out);
    expect(hex(openPacket(datagram, { keyring: vectorKeyring(vector) }))).toBe(vector.plain);
  });

  test.for(packets.filter(({ version }) => version === 1))(
    "encrypts a datagram to the expected bytes for test vector $name",
    (vector) => {
      const datagram = sealPacket(unhex(vector.plain), {
        compression: false,
        checksum: false,
        keyring: vectorKeyring(vector),
        nonce: () => unhex(vector.nonce),
      });
      expect(hex(datagram)).toBe(vector.out);
    },
  );

  test.for(streams)(
    "decrypts test vector $name on a stream but rejects its suspect message as an invalid stream message",
    (vector) => {
      const reader = new StreamReader({
        keyring: vectorKeyring(vector),
      });
      expect(() => reader.feed(unhex(vector.out))).toThrow(
        expect.objectContaining({ reason: "type", message: "received invalid msgType (3)" }),
      );
    },
  );

  test.for(vectors.filter(isLabelled))("rejects labelled vector $name", (vector) => {
    const secrets = { keyring: vectorKeyring(vector) };
    const bytes = unhex(vector.out);
    if (vector.name.startsWith("packet")) {
      // Packet vectors have no label header, but the label is part of their authenticated data.
      expect(() => openPacket(bytes, secrets)).toThrow(AuthenticationError);
    } else {
      expect(() => new StreamReader(secrets).feed(bytes)).toThrow(
        expect.objectContaining({ reason: "label" }),
      );
    }
  });

  const [vector] = packets as [Vector];

  test("decrypts with any installed key and encrypts with the primary", () => {
    const otherKeys = [new Uint8Array(16).fill(1), new Uint8Array(32).fill(2)];
    const ring = new Keyring([...otherKeys, unhex(vector.key)]);
    expect(hex(decryptPayload(ring, extractPayload(vector), new Uint8Array(0)))).toBe(vector.plain);
    const box = encryptPayload(ring, unhex(vector.nonce), unhex(vector.plain), new Uint8Array(0));
    expect(() => decryptPayload(vectorKeyring(vector), box, new Uint8Array(0))).toThrow(
      AuthenticationError,
    );
    ring.use(unhex(vector.key));
    expect(
      hex(encryptPayload(ring, unhex(vector.nonce), unhex(vector.plain), new Uint8Array(0))),
    ).toBe(vector.out);
  });

  test("rejects a payload if any bit is flipped or the AAD differs", () => {
    const box = extractPayload(vector);
    for (let bit = 8; bit < 8 * box.length; bit += 1) {
      const changed = Uint8Array.from(box);
      changed[bit >> 3] = (changed[bit >> 3] as number) ^ (1 << (bit & 7));
      expect(() => decryptPayload(vectorKeyring(vector), changed, new Uint8Array(0))).toThrow(
        AuthenticationError,
      );
    }
    expect(() => decryptPayload(vectorKeyring(vector), box, Uint8Array.of(0))).toThrow(
      AuthenticationError,
    );
  });

  test.for([
    { box: "", message: "Cannot decrypt empty payload" },
    { box: "02".repeat(60), message: "Unsupported encryption version 2" },
    { box: "01".repeat(28), message: "Payload is too small to decrypt: 28" },
    { box: `00${"01".repeat(43)}`, message: "Payload is too small to decrypt: 44" },
    { box: "01".repeat(29), message: "No installed keys could decrypt the message" },
  ])(
    "rejects a ciphertext of $box.length hex digits with the error $message",
    ({ box, message }) => {
      const decrypt = (): unknown =>
        decryptPayload(vectorKeyring(vector), unhex(box), new Uint8Array(0));
      expect(decrypt).toThrow(AuthenticationError);
      expect(decrypt).toThrow(message);
    },
  );

  test("round-trips an empty plaintext with encryption version 1", () => {
    const box = encryptPayload(
      vectorKeyring(vector),
      unhex(vector.nonce),
      new Uint8Array(0),
      new Uint8Array(0),
    );
    expect(box.length).toBe(encryptionOverheadBytes);
    expect(decryptPayload(vectorKeyring(vector), box, new Uint8Array(0)).length).toBe(0);
  });

  test.for([
    { padding: 1, left: 31 },
    { padding: 16, left: 16 },
    { padding: 32, left: 0 },
    { padding: 0, left: 32 },
    { padding: 33, left: undefined },
  ])(
    "strips the padding from a 32-byte encryption version 0 plaintext (padding byte: $padding, expected length: $left)",
    ({ padding, left }) => {
      const padded = new Uint8Array(32).fill(padding);
      const box = encryptVersion0(unhex(vector.key), unhex(vector.nonce), padded);
      const decrypt = (): Uint8Array =>
        decryptPayload(vectorKeyring(vector), box, new Uint8Array(0));
      if (left === undefined) expect(decrypt).toThrow(DecodeError);
      else expect(decrypt().length).toBe(left);
    },
  );
});
