import { sortEntriesByKey } from "../base/text/compare-strings.ts";
import type { Bytes } from "../base/units.ts";
import { FramingError } from "./framing.ts";

/** Converts a value to and from its representation in Serf's RPC protocol. */
export interface RpcCodec<T> {
  /** Returns the value to pass to msgpackr. */
  encode(value: T): unknown;
  /**
   * Decodes as Serf does: nil or a missing value yields the zero value. Throws a `FramingError`
   * that names `field`.
   */
  decode(value: unknown, field?: string): T;
  /**
   * Wire name when used as a {@link structCodec} field. Defaults to the capitalised property name.
   */
  readonly wireName?: string;
}

export function throwTypeMismatch(type: string, field?: string): never {
  throw new FramingError(field === undefined ? `expected ${type}` : `${field}: expected ${type}`);
}

/**
 * Creates a codec for a map with fixed keys. The fields must be listed in wire order, which is
 * Serf's field names sorted bytewise. Unknown keys are ignored when decoding.
 */
export function structCodec<T>(
  codecs: { readonly [Key in keyof T]: RpcCodec<T[Key]> },
): RpcCodec<T> {
  const fields = (Object.keys(codecs) as (keyof T & string)[]).map((key) => {
    const codec = codecs[key];
    return { key, codec, name: codec.wireName ?? key.charAt(0).toUpperCase() + key.slice(1) };
  });
  return {
    encode(value) {
      const map: Record<string, unknown> = {};
      for (const { codec, key, name } of fields) {
        const encoded = codec.encode(value[key]);
        if (encoded !== undefined) map[name] = encoded;
      }
      return map;
    },
    decode(value) {
      const map = decodeMsgpackMap(value);
      const decoded = {} as T;
      for (const { codec, key, name } of fields) decoded[key] = codec.decode(map.get(name), name);
      return decoded;
    },
  };
}

export function withWireName<T>(wireName: string, codec: RpcCodec<T>): RpcCodec<T> {
  return { ...codec, wireName };
}

/** Creates a codec that wraps its value in a map with a single key. */
export function singleFieldCodec<T>(name: string, codec: RpcCodec<T>): RpcCodec<T> {
  return {
    encode: (value) => ({ [name]: codec.encode(value) }),
    decode: (value) => codec.decode(decodeMsgpackMap(value).get(name), name),
  };
}

export function mapCodec<T>(item: RpcCodec<T>): RpcCodec<ReadonlyMap<string, T>> {
  return {
    encode: (map) =>
      new Map(
        sortEntriesByKey(map).map(([key, value]) => [stringCodec.encode(key), item.encode(value)]),
      ),
    decode(value, field) {
      const map = new Map<string, T>();
      for (const [key, element] of decodeMsgpackMap(value, field))
        map.set(asString(key, field), item.decode(element, field));
      return map;
    },
  };
}

export function listCodec<T>(item: RpcCodec<T>): RpcCodec<readonly T[]> {
  return {
    encode: (list) => list.map(item.encode),
    decode(value, field) {
      const list = value ?? [];
      if (!Array.isArray(list)) throwTypeMismatch("a list", field);
      return list.map((element) => item.decode(element, field));
    },
  };
}

/**
 * Codec for strings. Invalid UTF-8 in a name is encoded as U+FFFD, because other clients could not
 * decode it.
 */
export const stringCodec: RpcCodec<string> = {
  encode: (value) => (/[\ud800-\udfff]/.test(value) ? Buffer.from(value).toString() : value),
  decode: (value, field) => asString(value ?? "", field),
};

export const stringListCodec: RpcCodec<readonly string[]> = {
  ...listCodec(stringCodec),
  encode: (list) => (list.length === 0 ? null : list.map(stringCodec.encode)),
};

export const stringMapCodec = mapCodec(stringCodec);

/**
 * Codec for binary data. It also decodes a string or an array of byte values, which some peers send
 * instead.
 */
export const bytesCodec: RpcCodec<Bytes> = {
  encode: (value) => (value.length === 0 ? null : value),
  decode(value, field) {
    if (value instanceof Uint8Array) return value;
    if (typeof value === "string") return Buffer.from(value);
    const list = value ?? [];
    const isByte = (item: number): boolean => Number.isInteger(item) && item >= 0 && item <= 255;
    if (!Array.isArray(list) || !list.every(isByte)) throwTypeMismatch("bytes", field);
    return Uint8Array.from(list);
  },
};

export const booleanCodec: RpcCodec<boolean> = {
  encode: (value) => value,
  decode(value, field) {
    const raw = value ?? false;
    if (typeof raw !== "boolean" && raw !== 0 && raw !== 1) throwTypeMismatch("a boolean", field);
    return Boolean(raw);
  },
};

/** Codec for a flag that Serf does not have, and that is therefore sent only if it is set. */
export const extensionFlagCodec: RpcCodec<true | undefined> = {
  encode: (value) => value,
  decode: (value) => value === true || undefined,
};

/**
 * The sequence number that a client assigns to a request. The response and any stream records echo
 * it.
 */
export type RpcSequenceNumber = number | bigint;

/** An integer codec that round-trips values of any size exactly. */
export const sequenceNumberCodec: RpcCodec<RpcSequenceNumber> = {
  // msgpackr encodes a number that needs 8 bytes as a float, which Serf rejects for an integer
  // field.
  encode: (value) => (value < 2 ** 32 && value >= -(2 ** 31) ? value : BigInt(value)),
  decode: (value, field) => asInteger(value ?? 0, field),
};

/** An integer codec that decodes to `number`, so values above 2^53 lose precision. */
export const integerCodec: RpcCodec<number> = {
  encode: sequenceNumberCodec.encode,
  decode: (value, field) => Number(asInteger(value ?? 0, field)),
};

/** A map from strings to integers. Nil values are rejected. */
export const countMapCodec = mapCodec({
  ...integerCodec,
  decode: (value, field) => Number(asInteger(value, field)),
});

function asInteger(value: unknown, field?: string): RpcSequenceNumber {
  if (typeof value === "number" && Number.isInteger(value)) return value;
  if (typeof value !== "bigint") throwTypeMismatch("an integer", field);
  return Number.isSafeInteger(Number(value)) ? Number(value) : value;
}

/** Accepts a string or raw bytes, because old msgpack clients do not distinguish them. */
function asString(value: unknown, field?: string): string {
  if (typeof value === "string") return value;
  return value instanceof Uint8Array
    ? Buffer.from(value).toString()
    : throwTypeMismatch("a string", field);
}

export function decodeMsgpackMap(value: unknown, field?: string): ReadonlyMap<unknown, unknown> {
  const map = value ?? new Map();
  return map instanceof Map ? map : throwTypeMismatch("a map", field);
}
