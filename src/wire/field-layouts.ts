import { type Bytes, type Millis, nanosPerMilli } from "../base/units.ts";
import { emptyBytes } from "./bytes.ts";
import { DecodeError } from "./errors.ts";
import { maxLamportTime, maxU8, maxU16, maxU32 } from "./msgpack-reader.ts";
import type { FieldLayout, MsgpackLayout } from "./struct.ts";

/* Field layouts for {@link StructLayout} definitions. nil decodes to the zero value. */

export const uint8Layout = unsigned(maxU8);
export const uint16Layout = unsigned(maxU16);
export const uint32Layout = unsigned(maxU32);
export const lamportTimeLayout = unsigned(maxLamportTime);

function unsigned(max: number): FieldLayout<number> {
  return {
    zeroValue: 0,
    write: (writer, value) => writer.int(value),
    read: (reader) => reader.uint(max),
  };
}

export const floatLayout: FieldLayout<number> = {
  zeroValue: 0,
  write: (writer, value) => writer.float(value),
  read: (reader) => reader.float(),
};

export const boolLayout: FieldLayout<boolean> = {
  zeroValue: false,
  write: (writer, value) => writer.bool(value),
  read: (reader) => reader.bool(),
};

export const stringLayout: FieldLayout<string> = {
  zeroValue: "",
  write: (writer, value) => writer.text(value),
  read: (reader) => reader.text(),
};

/** A byte string that decodes to a view into the receive buffer. Copy it to retain it. */
export const zeroCopyBytesLayout: FieldLayout<Bytes | undefined> = {
  zeroValue: undefined,
  write: (writer, value) => writer.bytes(value),
  read: (reader) => reader.bytes(),
};

/**
 * A short byte string that outlives its packet. The decoded value may be shared and must not be
 * mutated.
 */
export const internedBytesLayout: FieldLayout<Bytes | undefined> = {
  ...zeroCopyBytesLayout,
  read: (reader) => reader.internedBytes(),
};

/**
 * An IP address. As with {@link internedBytesLayout}, the decoded value may be shared and must not
 * be mutated.
 */
export const ipLayout: FieldLayout<Bytes> = {
  zeroValue: emptyBytes,
  write: (writer, value) => writer.bytes(value),
  read: (reader) => reader.internedBytes() ?? emptyBytes,
};

export const durationLayout: FieldLayout<Millis> = {
  zeroValue: 0,
  write: (writer, time) => writer.int(Math.round(time * nanosPerMilli)),
  read: (reader) => reader.int() / nanosPerMilli,
};

/** Tags are written sorted by key so that the encoding is deterministic. Go's order is random. */
export const tagMapLayout = {
  zeroValue: new Map<string, string>(),
  write(writer, tags) {
    writer.map(tags.size);
    for (const key of [...tags.keys()].sort()) writer.key(key).text(tags.get(key) as string);
  },
  /** Adds entries to `tags` as they are decoded, so those before an error are kept. */
  read(reader, tags: Map<string, string> = new Map()): ReadonlyMap<string, string> {
    const count = reader.map();
    for (let index = 0; index < count; index += 1) {
      const key = reader.text();
      tags.set(key, reader.text());
    }
    return tags;
  },
} satisfies FieldLayout<ReadonlyMap<string, string>>;

const versionsBytes = 6;

/** A member's protocol versions: PMin, PMax, PCur, DMin, DMax, DCur. */
export const versionVectorLayout: FieldLayout<Bytes> = {
  zeroValue: emptyBytes,
  /** Always writes six bytes, padding with zeros, because memberlist 0.2.2 panics on fewer. */
  write(writer, value) {
    let padded = value;
    if (value.length !== versionsBytes) {
      padded = new Uint8Array(versionsBytes);
      padded.set(value.subarray(0, versionsBytes));
    }
    writer.bytes(padded);
  },
  /** Returns six bytes, or none if the peer sent no versions. */
  read(reader) {
    const value = ipLayout.read(reader);
    if (value.length === versionsBytes || value.length === 0) return value;
    if (value.length > versionsBytes) return value.slice(0, versionsBytes);
    throw new DecodeError("malformed", "member version field must be 6 bytes long");
  },
};

/** Omits the field when it is empty or zero, like Go's omitempty. */
export function omitEmpty<Value extends Bytes | string | number>(
  layout: FieldLayout<Value>,
): FieldLayout<Value> {
  return {
    ...layout,
    shouldOmit: (value) => (typeof value === "number" ? value === 0 : value.length === 0),
  };
}

/** Makes a value optional. undefined is encoded as nil. */
export function createNullableLayout<Value>(
  layout: MsgpackLayout<Value>,
): FieldLayout<Value | undefined> {
  return {
    zeroValue: undefined,
    write: (writer, value) => (value === undefined ? writer.nil() : layout.write(writer, value)),
    read: (reader) => (reader.nil() ? undefined : layout.read(reader)),
  };
}

/** An array of at most `maxCount` items. By default only the input size limits the count. */
export function createArrayLayout<Item>(
  item: MsgpackLayout<Item>,
  maxCount = Number.POSITIVE_INFINITY,
): FieldLayout<readonly Item[]> {
  return {
    zeroValue: [],
    write(writer, items) {
      writer.array(items.length);
      for (const element of items) item.write(writer, element);
    },
    read(reader) {
      const count = enforceCountLimit(reader.array() ?? 0, maxCount);
      const items: Item[] = [];
      for (let index = 0; index < count; index += 1) items.push(item.read(reader));
      return items;
    },
  };
}

export function enforceCountLimit(count: number, maxCount: number): number {
  if (count > maxCount)
    throw new DecodeError("limit", `message contains more than ${maxCount} items`);
  return count;
}
