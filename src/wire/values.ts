import { type Bytes, type Millis, nanosPerMilli } from "../base/units.js";
import { DecodeError } from "./errors.js";
import { maxLtime, maxU8, maxU16, maxU32 } from "./msgpack-reader.js";
import { noBytes } from "./plain-bytes.js";
import type { FieldLayout, Layout } from "./struct.js";

/*
 * What the fields of messages hold, for the rows of a {@link Struct}. nil is read as the zero value.
 */

export const u8 = whole(maxU8);
export const u16 = whole(maxU16);
export const u32 = whole(maxU32);
export const ltime = whole(maxLtime);

function whole(max: number): FieldLayout<number> {
  return {
    absent: 0,
    write: (writer, value) => writer.int(value),
    read: (reader) => reader.uint(max),
  };
}

export const bool: FieldLayout<boolean> = {
  absent: false,
  write: (writer, value) => writer.bool(value),
  read: (reader) => reader.bool(),
};

export const text: FieldLayout<string> = {
  absent: "",
  write: (writer, value) => writer.text(value),
  read: (reader) => reader.text(),
};

/** A view into what was received: copy it to keep it. */
export const payload: FieldLayout<Bytes | undefined> = {
  absent: undefined,
  write: (writer, value) => writer.bytes(value),
  read: (reader) => reader.bytes(),
};

/** Short bytes that a member keeps: apart from the packet, not to be written to. */
export const keptBytes: FieldLayout<Bytes | undefined> = {
  ...payload,
  read: (reader) => reader.ownBytes(),
};

/** As {@link keptBytes}. */
export const ip: FieldLayout<Bytes> = {
  absent: noBytes,
  write: (writer, value) => writer.bytes(value),
  read: (reader) => reader.ownBytes() ?? noBytes,
};

export const nanoseconds: FieldLayout<Millis> = {
  absent: 0,
  write: (writer, time) => writer.int(Math.round(time * nanosPerMilli)),
  read: (reader) => reader.int() / nanosPerMilli,
};

/** Sorted by key, so that the same tags are always the same bytes (Go's order is random). */
export const tagMap = {
  absent: new Map<string, string>(),
  write(writer, tags) {
    writer.map(tags.size);
    for (const key of [...tags.keys()].sort()) writer.key(key).text(tags.get(key) as string);
  },
  /** Puts the tags into `tags` one by one: what came before a fault stays there. */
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

/** PMin, PMax, PCur, DMin, DMax, DCur of a member. */
export const versions: FieldLayout<Bytes> = {
  absent: noBytes,
  /** Always six bytes: memberlist 0.2.2 dies of fewer. What a peer did not say is zero. */
  write(writer, value) {
    let six = value;
    if (value.length !== versionsBytes) {
      six = new Uint8Array(versionsBytes);
      six.set(value.subarray(0, versionsBytes));
    }
    writer.bytes(six);
  },
  /** Six bytes, or none from a peer that says nothing of its versions. */
  read(reader) {
    const value = ip.read(reader);
    if (value.length === versionsBytes || value.length === 0) return value;
    if (value.length > versionsBytes) return value.slice(0, versionsBytes);
    throw new DecodeError("malformed", "a member's versions have six bytes");
  },
};

/** A field that is not sent when it holds nothing. */
export function unlessEmpty<Value extends Bytes | string | number>(
  layout: FieldLayout<Value>,
): FieldLayout<Value> {
  return {
    ...layout,
    omits: (value) => (typeof value === "number" ? value === 0 : value.length === 0),
  };
}

/** A value that may be missing: nil, which is read as undefined. */
export function orNil<Value>(layout: Layout<Value>): FieldLayout<Value | undefined> {
  return {
    absent: undefined,
    write: (writer, value) => (value === undefined ? writer.nil() : layout.write(writer, value)),
    read: (reader) => (reader.nil() ? undefined : layout.read(reader)),
  };
}

/** At most `most` values; without it, as many as the bytes hold. */
export function arrayOf<Item>(
  item: Layout<Item>,
  most = Number.POSITIVE_INFINITY,
): FieldLayout<readonly Item[]> {
  return {
    absent: [],
    write(writer, items) {
      writer.array(items.length);
      for (const one of items) item.write(writer, one);
    },
    read(reader) {
      const count = bounded(reader.array() ?? 0, most);
      const items: Item[] = [];
      for (let index = 0; index < count; index += 1) items.push(item.read(reader));
      return items;
    },
  };
}

export function bounded(count: number, most: number): number {
  if (count > most) throw new DecodeError("limit", `a message lists more than ${most}`);
  return count;
}
