import { describe, expect, test } from "vitest";
import { InvariantError } from "../../../src/base/errors.ts";
import {
  compoundOverheadBytes,
  compoundPartOverheadBytes,
  packCompound,
  unpackCompound,
} from "../../../src/wire/compound.ts";
import { decodePacket } from "../../../src/wire/packet.ts";
import { hex, unhex } from "./vectors.ts";

const frame = (byte: number, length = 1): Uint8Array => new Uint8Array(length).fill(byte);

describe("compound messages", () => {
  test("returns a single frame unwrapped", () => {
    const only = frame(8, 5);
    expect(packCompound([only])).toBe(only);
  });

  test("encodes the count, then all lengths, then all parts", () => {
    const packed = packCompound([frame(1, 2), frame(2, 300)]);
    expect(hex(packed.subarray(0, 8))).toBe("07020002012c0101");
    expect(packed.length).toBe(compoundOverheadBytes + 2 * compoundPartOverheadBytes + 302);
    expect(splitParts(packed)).toEqual([frame(1, 2), frame(2, 300)]);
    expect(unpackCompound(packed).truncated).toBe(false);
  });

  test("splits more than 127 frames into nested compound messages and preserves their order", () => {
    for (const count of [127, 128, 255, 256, 1_000]) {
      const frames = Array.from({ length: count }, (_, index) => Uint8Array.of(8, index % 256));
      const packed = packCompound(frames);
      expect(Math.max(...collectPartCounts(packed))).toBeLessThanOrEqual(127);
      const payloads = decodePacket(packed).messages.map(
        (item) => item.kind === "user" && item.payload[0],
      );
      expect(payloads).toEqual(frames.map((item) => item[1]));
    }
  });

  test("throws when given no parts, an empty part or an oversized part", () => {
    expect(() => packCompound([])).toThrow(InvariantError);
    expect(() => packCompound([frame(1), frame(1, 0)])).toThrow(InvariantError);
    expect(() => packCompound([frame(1), frame(1, 65_536)])).toThrow(InvariantError);
    expect(packCompound([frame(1), frame(1, 65_535)]).length).toBe(65_542);
  });

  test.for(["07", "0701", "070100", "07020001"])(
    "rejects compound %s, whose header is truncated",
    (bytes) => {
      expect(() => unpackCompound(unhex(bytes))).toThrow(
        expect.objectContaining({ reason: "truncated" }),
      );
    },
  );

  test("returns the complete parts of a truncated compound", () => {
    const packed = packCompound([frame(1, 3), frame(2, 3), frame(3, 3)]);
    const shortened = packed.subarray(0, -1);
    expect(splitParts(shortened)).toEqual([frame(1, 3), frame(2, 3)]);
    expect(unpackCompound(shortened).truncated).toBe(true);
  });

  test("reports an error for an empty part and decodes the others", () => {
    const { messages, errors } = decodePacket(unhex("0703000200000002" + "08aa" + "08bb"));
    expect(messages).toEqual([
      { kind: "user", payload: unhex("aa") },
      { kind: "user", payload: unhex("bb") },
    ]);
    expect(errors).toEqual([expect.objectContaining({ reason: "truncated" })]);
  });

  test("accepts a compound with no parts and ignores trailing bytes", () => {
    expect(decodePacket(unhex("0700"))).toEqual({ messages: [], errors: [] });
    expect(decodePacket(unhex("0701000208aaffff")).messages.length).toBe(1);
  });
});

function splitParts(compound: Uint8Array): Uint8Array[] {
  return unpackCompound(compound).parts.map(({ end, start }) => compound.subarray(start, end));
}

/** Returns the part counts of a compound and of all compounds nested in it. */
function collectPartCounts(compound: Uint8Array): number[] {
  const nested = splitParts(compound).filter((part) => part[0] === 7);
  return [compound[1] as number, ...nested.flatMap(collectPartCounts)];
}
