import { describe, expect, test } from "vitest";
import { OperatorError } from "../../../src/base/errors.ts";
import { Keyring } from "../../../src/wire/keyring.ts";

const key = (byte: number, length = 16): Uint8Array => new Uint8Array(length).fill(byte);

describe("Keyring", () => {
  test("keeps keys in order and drops duplicates", () => {
    const ring = new Keyring([key(1), key(2, 24), key(1), key(3, 32)]);
    expect(ring.keys()).toEqual([key(1), key(2, 24), key(3, 32)]);
    expect(ring.primary).toEqual(key(1));
  });

  test("does not add a duplicate when the same key is installed twice", () => {
    const ring = new Keyring([key(1)]);
    ring.install(key(2));
    ring.install(key(2));
    expect(ring.keys()).toEqual([key(1), key(2)]);
  });

  test("moves the new primary to the front and keeps the order of the rest", () => {
    const ring = new Keyring([key(1), key(2), key(3)]);
    ring.use(key(3));
    expect(ring.keys()).toEqual([key(3), key(1), key(2)]);
    expect(() => ring.use(key(4))).toThrow("Requested key is not in the keyring");
  });

  test("removes a key but rejects removing the primary", () => {
    const ring = new Keyring([key(1), key(2)]);
    ring.remove(key(9));
    ring.remove(key(2));
    expect(ring.keys()).toEqual([key(1)]);
    expect(() => ring.remove(key(1))).toThrow("Removing the primary key is not allowed");
  });

  test.for([0, 1, 15, 17, 31, 33])("rejects a key of %i bytes", (length) => {
    expect(() => new Keyring([key(1, length)])).toThrow("key size must be 16, 24 or 32 bytes");
    expect(() => new Keyring([key(1)]).install(key(1, length))).toThrow(OperatorError);
  });

  test("rejects an empty key list", () => {
    expect(() => new Keyring([])).toThrow(OperatorError);
  });

  test("copies its input and never mutates a returned key list", () => {
    const input = key(1);
    const ring = new Keyring([input]);
    const before = ring.keys();
    input.fill(9);
    ring.install(key(2));
    expect(before).toEqual([key(1)]);
  });
});
