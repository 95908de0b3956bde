import { sortedByKey } from "../base/compare-texts.js";
import type { Bytes } from "../base/units.js";
import { FramingError } from "./framing.js";

/** Turns one of our values into what Serf would send for it, and back. */
export interface Codec<T> {
  /** Gives what msgpackr packs. */
  encode(value: T): unknown;
  /** Reads as Serf does: nil and a missing value give zero. Throws FramingError, which names `field`. */
  decode(value: unknown, field?: string): T;
  /** Its name as a field of a {@link struct}, where that is not ours with a capital letter. */
  readonly wireName?: string;
}

export function expected(what: string, field?: string): never {
  throw new FramingError(field === undefined ? `expected ${what}` : `${field}: expected ${what}`);
}

/** A map with fixed keys, given in wire order: the byte order of Serf's names. Unknown keys are skipped. */
export function struct<T>(codecs: { readonly [Key in keyof T]: Codec<T[Key]> }): Codec<T> {
  const fields = (Object.keys(codecs) as (keyof T & string)[]).map((key) => {
    const codec = codecs[key];
    return { key, codec, name: codec.wireName ?? key.charAt(0).toUpperCase() + key.slice(1) };
  });
  return {
    encode(value) {
      const map: Record<string, unknown> = {};
      for (const { codec, key, name } of fields) map[name] = codec.encode(value[key]);
      return map;
    },
    decode(value) {
      const map = asMap(value);
      const decoded = {} as T;
      for (const { codec, key, name } of fields) decoded[key] = codec.decode(map.get(name), name);
      return decoded;
    },
  };
}

export function named<T>(wireName: string, codec: Codec<T>): Codec<T> {
  return { ...codec, wireName };
}

/** A map with one key, which stands for its value. */
export function only<T>(name: string, codec: Codec<T>): Codec<T> {
  return {
    encode: (value) => ({ [name]: codec.encode(value) }),
    decode: (value) => codec.decode(asMap(value).get(name), name),
  };
}

export function mapOf<T>(item: Codec<T>): Codec<ReadonlyMap<string, T>> {
  return {
    encode: (map) =>
      new Map(sortedByKey(map).map(([key, value]) => [text.encode(key), item.encode(value)])),
    decode(value, field) {
      const map = new Map<string, T>();
      for (const [key, one] of asMap(value, field))
        map.set(asText(key, field), item.decode(one, field));
      return map;
    },
  };
}

export function listOf<T>(item: Codec<T>): Codec<readonly T[]> {
  return {
    encode: (list) => list.map(item.encode),
    decode(value, field) {
      const list = value ?? [];
      if (!Array.isArray(list)) expected("a list", field);
      return list.map((one) => item.decode(one, field));
    },
  };
}

/** Bytes of a name that were not UTF-8 become U+FFFD; other clients could not read them. */
export const text: Codec<string> = {
  encode: (value) => (/[\ud800-\udfff]/.test(value) ? Buffer.from(value).toString() : value),
  decode: (value, field) => asText(value ?? "", field),
};

export const texts: Codec<readonly string[]> = {
  ...listOf(text),
  encode: (list) => (list.length === 0 ? null : list.map(text.encode)),
};

export const pairs = mapOf(text);

/** A peer may send a string or an array of small integers instead. */
export const bytes: Codec<Bytes> = {
  encode: (value) => (value.length === 0 ? null : value),
  decode(value, field) {
    if (value instanceof Uint8Array) return value;
    if (typeof value === "string") return Buffer.from(value);
    const list = value ?? [];
    const isByte = (item: number): boolean => Number.isInteger(item) && item >= 0 && item <= 255;
    if (!Array.isArray(list) || !list.every(isByte)) expected("bytes", field);
    return Uint8Array.from(list);
  },
};

export const flag: Codec<boolean> = {
  encode: (value) => value,
  decode(value, field) {
    const given = value ?? false;
    if (typeof given !== "boolean" && given !== 0 && given !== 1) expected("a boolean", field);
    return Boolean(given);
  },
};

/** The number that a client gives a request; the answer and its records carry it. */
export type Sequence = number | bigint;

/** A whole number that is echoed exactly, whatever its size. */
export const sequence: Codec<Sequence> = {
  // msgpackr writes a number that needs 8 bytes as a float, which Serf refuses for an integer.
  encode: (value) => (value < 2 ** 32 && value >= -(2 ** 31) ? value : BigInt(value)),
  decode: (value, field) => asInteger(value ?? 0, field),
};

/** A whole number; beyond 2^53 it is rounded. */
export const integer: Codec<number> = {
  encode: sequence.encode,
  decode: (value, field) => Number(asInteger(value ?? 0, field)),
};

/** Whole numbers by name; none of them may be nil. */
export const counts = mapOf({
  ...integer,
  decode: (value, field) => Number(asInteger(value, field)),
});

function asInteger(value: unknown, field?: string): Sequence {
  if (typeof value === "number" && Number.isInteger(value)) return value;
  if (typeof value !== "bigint") expected("an integer", field);
  return Number.isSafeInteger(Number(value)) ? Number(value) : value;
}

/** A string, or bytes that spell one: old clients know no difference. */
function asText(value: unknown, field?: string): string {
  if (typeof value === "string") return value;
  return value instanceof Uint8Array ? Buffer.from(value).toString() : expected("a string", field);
}

export function asMap(value: unknown, field?: string): ReadonlyMap<unknown, unknown> {
  const map = value ?? new Map();
  return map instanceof Map ? map : expected("a map", field);
}
