import * as fc from "fast-check";
import { expect, test } from "vitest";
import { FramingError, MsgpackStreamReader, packMsgpackValues } from "../../../src/rpc/framing.ts";

function readAll(reader: MsgpackStreamReader): unknown[] {
  const values: unknown[] = [];
  for (let item = reader.next(); item !== undefined; item = reader.next()) values.push(item.value);
  return values;
}

/** Generates any value that the protocol can carry. Maps decode to `Map`. */
const value: fc.Arbitrary<unknown> = fc.letrec((tie) => ({
  value: fc.oneof(
    { maxDepth: 5 },
    fc.constant(null),
    fc.boolean(),
    fc.integer(),
    fc.double({ noNaN: true }).filter((number) => !Number.isInteger(number)),
    fc.string({ unit: "grapheme", maxLength: 300 }),
    fc.uint8Array({ maxLength: 300 }).map((bytes) => Buffer.from(bytes)),
    fc.array(tie("value"), { maxLength: 20 }),
    fc
      .uniqueArray(fc.tuple(fc.string({ unit: "grapheme" }), tie("value")), {
        selector: ([key]) => key,
        maxLength: 20,
      })
      .map((pairs) => new Map(pairs)),
  ),
})).value;

test("round-trips values regardless of chunk boundaries", async () => {
  await fc.assert(
    fc.property(
      fc.array(value, { minLength: 1, maxLength: 5 }),
      fc.array(fc.integer({ min: 1, max: 700 }), { minLength: 1 }),
      (values, sizes) => {
        const bytes = packMsgpackValues(...values);
        const reader = new MsgpackStreamReader(1_000_000);
        const decoded: unknown[] = [];
        for (let offset = 0, chunkIndex = 0; offset < bytes.length; chunkIndex += 1) {
          const size = sizes[chunkIndex % sizes.length] as number;
          reader.feed(bytes.subarray(offset, offset + size));
          decoded.push(...readAll(reader));
          offset += size;
        }
        expect(decoded).toEqual(values);
        expect(reader.hasPartialValue).toBe(false);
      },
    ),
  );
});

test("yields a value only when its last byte arrives", () => {
  const bytes = packMsgpackValues({ Command: "members", Seq: 300, Blob: Buffer.alloc(70) });
  const reader = new MsgpackStreamReader(1_000);
  for (const [index, byte] of bytes.entries()) {
    reader.feed(Uint8Array.of(byte));
    expect(readAll(reader)).toHaveLength(index === bytes.length - 1 ? 1 : 0);
  }
});

test("throws nothing but FramingError on arbitrary bytes", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 400 }), (bytes) => {
      const reader = new MsgpackStreamReader(200);
      reader.feed(bytes);
      try {
        readAll(reader);
      } catch (error) {
        expect(error).toBeInstanceOf(FramingError);
      }
    }),
    { numRuns: 2_000 },
  );
});

test.for([
  ["a string of 4 GiB", "dbffffffff", "exceeds the limit of 1000 bytes"],
  ["a 64 KiB binary value", "c5ffff", "exceeds the limit of 1000 bytes"],
  ["a list of 2^32 values", "ddffffffff", "exceeds the limit of 1000 bytes"],
  ["a map of 600 pairs in 3 bytes", "de0258", "exceeds the limit of 1000 bytes"],
  ["a long list inside a list", "91dd00ffffff", "exceeds the limit of 1000 bytes"],
  ["17 levels of nesting", "91".repeat(17), "nested too deeply"],
  ["an extension", "d40000", "unsupported MessagePack type 0xd4"],
  ["a msgpackr record", "d47240", "unsupported MessagePack type 0xd4"],
  ["a timestamp", "d6ff00000000", "unsupported MessagePack type 0xd6"],
  ["the reserved type", "c1", "unsupported MessagePack type 0xc1"],
] as const)("rejects %s from its header alone", ([_label, hex, reason]) => {
  const reader = new MsgpackStreamReader(1_000);
  reader.feed(Buffer.from(hex, "hex"));
  expect(() => reader.next()).toThrow(reason);
});

test("decodes a __proto__ key without prototype pollution", () => {
  const reader = new MsgpackStreamReader(1_000);
  reader.feed(packMsgpackValues(new Map([["__proto__", new Map([["polluted", 1]])]])));
  expect(reader.next()?.value).toEqual(new Map([["__proto__", new Map([["polluted", 1]])]]));
  expect(({} as Record<string, unknown>).polluted).toBeUndefined();
});

test("decodes non-UTF-8 strings as bytes without affecting other strings", () => {
  const reader = new MsgpackStreamReader(1_000);
  reader.feed(Buffer.from("93a2c3f0a161d9020aff", "hex"));
  expect(reader.next()?.value).toEqual([Buffer.of(0xc3, 0xf0), "a", Buffer.of(0x0a, 0xff)]);
});
