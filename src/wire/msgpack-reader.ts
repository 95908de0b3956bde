import { getMsgpackLengthFieldBytes, isMsgpackStringTag } from "../base/msgpack-tags.ts";
import { compareByName } from "../base/text/compare-strings.ts";
import type { Bytes } from "../base/units.ts";
import { readUintBE } from "./bytes.ts";
import { DecodeError } from "./errors.ts";
import { bytesEqualAt, internBytes, internString } from "./intern.ts";
import { MsgpackScanner } from "./msgpack-scanner.ts";
import { decodeText } from "./text.ts";

export const maxU8 = 0xff;
export const maxU16 = 0xffff;
export const maxU32 = 0xffff_ffff;
export const maxLamportTime = Number.MAX_SAFE_INTEGER;

const two32 = 2 ** 32;
const maxInternedStringBytes = 32;

/** A struct field, identified by its name on the wire. */
export interface NamedStructField {
  /** ASCII, at most 31 characters. */
  readonly name: string;
}

/**
 * The fields of a Go struct in declaration order, which determines their positions when a peer
 * encodes the struct as an array.
 */
export class StructFields<Field extends NamedStructField> {
  readonly declared: readonly Field[];
  /**
   * The fields in encoding order (sorted bytewise by name). `encodedKey` is `name` prefixed with
   * its MessagePack header.
   */
  readonly sorted: readonly {
    readonly field: Field;
    readonly encodedKey: Bytes;
    readonly name: Bytes;
  }[];

  constructor(declared: readonly Field[]) {
    this.declared = declared;
    this.sorted = declared.toSorted(compareByName).map((field) => {
      const name = Uint8Array.from(Buffer.from(field.name));
      return { field, encodedKey: Uint8Array.of(0xa0 | name.length, ...name), name };
    });
  }

  /**
   * Finds the field whose name is the `length` bytes at `start`. The search begins at index `hint`,
   * the expected position of the field, so it usually takes one comparison.
   */
  find(bytes: Bytes, start: number, length: number, hint: number): Field | undefined {
    const { sorted } = this;
    let index = hint < sorted.length ? hint : 0;
    for (let tried = 0; tried < sorted.length; tried += 1) {
      const { field, name } = sorted[index] as (typeof sorted)[number];
      if (bytesEqualAt(name, bytes, start, start + length)) return field;
      index = index + 1 === sorted.length ? 0 : index + 1;
    }
    return undefined;
  }
}

/**
 * Returns the number of fields in a struct, given the header returned by {@link
 * MsgpackReader.struct}.
 */
export function getStructFieldCount(struct: number): number {
  return struct < 0 ? ~struct : struct;
}

/**
 * A MessagePack decoder that accepts everything either generation of go-msgpack does: integers of
 * any width; raw, str8 and bin for both strings and bytes; nil for any zero value; and structs
 * encoded as maps or arrays.
 *
 * Throws only {@link DecodeError}. Every length and count is checked against the remaining bytes
 * before it is used.
 */
export class MsgpackReader {
  /** Offset of the next value. */
  position: number;
  readonly #bytes: Bytes;
  /** A view of `#bytes`, created lazily when the first float is read. */
  #view: DataView | undefined;

  constructor(bytes: Bytes, position = 0) {
    this.#bytes = bytes;
    this.position = position;
  }

  /** Returns a view of the unread bytes. */
  rest(): Bytes {
    return this.#bytes.subarray(this.position);
  }

  /**
   * Reads a struct header, to be passed to {@link getStructFieldCount} and {@link field}. The
   * result is negative for a struct that is encoded as an array.
   */
  struct(): number {
    const tag = this.#byte();
    if (tag === 0xc0) return 0;
    const items = this.#arrayLength(tag);
    if (items >= 0) return ~items;
    return this.#mapLength(tag);
  }

  /**
   * Identifies the `index`-th encoded field of a struct, leaving the reader at its value. Returns
   * undefined for an unknown field, whose value the caller must {@link skip}.
   */
  field<Field extends NamedStructField>(
    fields: StructFields<Field>,
    struct: number,
    index: number,
  ): Field | undefined {
    if (struct < 0) return fields.declared[index];
    const length = this.#textLength(this.#byte());
    const start = this.#advance(length);
    return fields.find(this.#bytes, start, length, index);
  }

  /** Reads a map header and returns the number of entries. nil counts as an empty map. */
  map(): number {
    const tag = this.#byte();
    return tag === 0xc0 ? 0 : this.#mapLength(tag);
  }

  /** Reads an array header and returns the number of items, or undefined for nil. */
  array(): number | undefined {
    const tag = this.#byte();
    if (tag === 0xc0) return undefined;
    const items = this.#arrayLength(tag);
    if (items < 0) throw unexpected("an array", tag);
    return items;
  }

  /** Consumes the next value and returns true if it is nil. Otherwise consumes nothing. */
  nil(): boolean {
    if (this.#bytes[this.position] !== 0xc0) return false;
    this.position += 1;
    return true;
  }

  bool(): boolean {
    const tag = this.#byte();
    if (tag === 0xc3) return true;
    if (tag === 0xc2) return false;
    const value = this.#integer(tag);
    if (value !== 0 && value !== 1) throw new DecodeError("malformed", "expected a bool");
    return value === 1;
  }

  /** Reads an unsigned integer no greater than `max`. */
  uint(max: number): number {
    const value = this.#integer(this.#byte());
    if (value < 0) throw new DecodeError("malformed", "unsigned field contains a negative number");
    if (value > max) throw new DecodeError("limit", "number is out of range for its field");
    return value;
  }

  /** Reads a signed 64-bit integer. Values beyond the safe integer range are rounded. */
  int(): number {
    const tag = this.#byte();
    // Check the raw bytes, because the largest int64 rounds up to an out-of-range double.
    if (tag === 0xcf && (this.#bytes[this.position] ?? 0) > 0x7f) {
      throw new DecodeError("limit", "number is out of range for its field");
    }
    return this.#integer(tag);
  }

  float(): number {
    const tag = this.#byte();
    if (tag !== 0xca && tag !== 0xcb) return this.#integer(tag);
    const size = tag === 0xca ? 4 : 8;
    const start = this.#advance(size);
    const { buffer, byteOffset, length } = this.#bytes;
    this.#view ??= new DataView(buffer, byteOffset, length);
    return tag === 0xca ? this.#view.getFloat32(start) : this.#view.getFloat64(start);
  }

  text(): string {
    const length = this.#textLength(this.#byte());
    const start = this.#advance(length);
    const end = start + length;
    const bytes = this.#bytes;
    const canIntern = length <= maxInternedStringBytes && isAscii(bytes, start, end);
    return canIntern ? internString(bytes, start, end) : decodeText(bytes.subarray(start, end));
  }

  /** Reads a byte string as a view into the input, or undefined for nil. */
  bytes(): Bytes | undefined {
    const tag = this.#byte();
    if (tag === 0xc0) return undefined;
    const items = this.#arrayLength(tag);
    if (items >= 0) return this.#bytesFromArray(items);
    const length = this.#textLength(tag);
    const start = this.#advance(length);
    return this.#bytes.subarray(start, start + length);
  }

  /**
   * Like {@link bytes}, but the result is safe to retain after the packet is gone. It may be shared
   * ({@link internBytes}) and must not be mutated.
   */
  internedBytes(): Bytes | undefined {
    const tag = this.#byte();
    if (tag === 0xc0) return undefined;
    const items = this.#arrayLength(tag);
    if (items >= 0) return this.#bytesFromArray(items);
    const length = this.#textLength(tag);
    const start = this.#advance(length);
    return internBytes(this.#bytes, start, length);
  }

  /** Skips one value of any type. */
  skip(): void {
    const scanner = new MsgpackScanner(this.position);
    if (!scanner.scan(this.#bytes)) throw truncated();
    this.position = scanner.position;
  }

  /** Reads a byte string that is encoded as an array of small integers, which Go also accepts. */
  #bytesFromArray(items: number): Bytes {
    const bytes = new Uint8Array(items);
    for (let index = 0; index < items; index += 1) bytes[index] = this.uint(maxU8);
    return bytes;
  }

  /** Reads the integer that starts with `tag`; nil yields 0. Floats are rejected, as in Go. */
  #integer(tag: number): number {
    if (tag <= 0x7f) return tag;
    if (tag >= 0xe0) return tag - 0x100;
    switch (tag) {
      case 0xc0:
        return 0;
      case 0xcc:
        return this.#byte();
      case 0xcd:
        return this.#unsigned(2);
      case 0xce:
        return this.#unsigned(4);
      case 0xcf:
        return this.#unsigned(4) * two32 + this.#unsigned(4);
      case 0xd0:
        return (this.#byte() << 24) >> 24;
      case 0xd1:
        return (this.#unsigned(2) << 16) >> 16;
      case 0xd2:
        return this.#unsigned(4) | 0;
      case 0xd3:
        return (this.#unsigned(4) | 0) * two32 + this.#unsigned(4);
      default:
        throw unexpected("an integer", tag);
    }
  }

  /** Reads the length of a raw, str or bin value; nil yields 0. */
  #textLength(tag: number): number {
    if ((tag & 0xe0) === 0xa0) return tag & 0x1f;
    if (tag === 0xc0) return 0;
    const isBin = tag >= 0xc4 && tag <= 0xc6;
    if (!isBin && !isMsgpackStringTag(tag)) throw unexpected("a string", tag);
    return this.#unsigned(getMsgpackLengthFieldBytes(tag));
  }

  /** Reads the length of an array, or returns -1 if `tag` is not an array header. */
  #arrayLength(tag: number): number {
    let items = -1;
    if ((tag & 0xf0) === 0x90) items = tag & 0x0f;
    else if (tag === 0xdc || tag === 0xdd) items = this.#unsigned(getMsgpackLengthFieldBytes(tag));
    if (items > this.#bytes.length - this.position) throw truncated();
    return items;
  }

  #mapLength(tag: number): number {
    let pairs: number;
    if ((tag & 0xf0) === 0x80) pairs = tag & 0x0f;
    else if (tag === 0xde || tag === 0xdf) pairs = this.#unsigned(getMsgpackLengthFieldBytes(tag));
    else throw unexpected("a map", tag);
    if (2 * pairs > this.#bytes.length - this.position) throw truncated();
    return pairs;
  }

  #unsigned(size: number): number {
    return readUintBE(this.#bytes, this.#advance(size), size);
  }

  #byte(): number {
    const byte = this.#bytes[this.position];
    if (byte === undefined) throw truncated();
    this.position += 1;
    return byte;
  }

  /** Consumes `size` bytes and returns their start offset. Throws if the input is too short. */
  #advance(size: number): number {
    const start = this.position;
    if (size > this.#bytes.length - start) throw truncated();
    this.position = start + size;
    return start;
  }
}

/**
 * Returns true if the range holds only ASCII. A JavaScript loop is faster than a native call for
 * short strings.
 */
function isAscii(bytes: Bytes, start: number, end: number): boolean {
  let seen = 0;
  for (let index = start; index < end; index += 1) seen |= bytes[index] as number;
  return seen <= 0x7f;
}

function truncated(): DecodeError {
  return new DecodeError("truncated", "unexpected end of msgpack data");
}

function unexpected(expected: string, tag: number): DecodeError {
  return new DecodeError("malformed", `expected ${expected}, found type byte ${tag.toString(16)}`);
}
