import { assert } from "../base/errors.ts";
import type { Bytes } from "../base/units.ts";
import { writeUint32BE } from "./bytes.ts";
import { encodeText } from "./text.ts";

/**
 * Size of the shared slab that small messages are sliced from. Slicing avoids the cost of
 * allocating a buffer for each message.
 */
const slabBytes = 8_192;

const maxLoopCopyBytes = 32;
const fixRawMax = 31;
const two32 = 2 ** 32;

/**
 * A MessagePack encoder that matches the gossip output of go-msgpack 0.5.5: raw for both strings
 * and bytes, the smallest possible headers, unsigned formats for positive integers, and always
 * float64.
 */
export class MsgpackWriter {
  #slab = new Uint8Array(slabBytes);
  /** A view of the slab, used to write floats. */
  #view = new DataView(this.#slab.buffer);
  /** Start and end offsets of the current message within the slab. */
  #start = 0;
  #end = 0;

  /** Starts a new message, with an optional type byte. Any unfinished message is discarded. */
  begin(type?: number): this {
    this.#end = this.#start;
    if (type !== undefined) this.byte(type);
    return this;
  }

  /** Returns the bytes written since {@link begin}. The caller owns them. */
  finish(): Bytes {
    const { buffer } = this.#slab;
    const written = new Uint8Array(buffer, this.#start, this.#end - this.#start);
    this.#start = this.#end;
    // Do not let later messages share, and so retain, an oversized slab.
    if (this.#slab.length > slabBytes) this.#allocateSlab(0);
    return written;
  }

  nil(): void {
    this.byte(0xc0);
  }

  bool(value: boolean): void {
    this.byte(value ? 0xc3 : 0xc2);
  }

  /** Writes an integer in [-2^63, 2^64). Values beyond the safe integer range are rounded. */
  int(value: number): void {
    assert(Number.isInteger(value), "cannot encode a non-integer value in an integer field");
    if (value < 0) this.#writeNegative(value);
    else if (value <= 0x7f) this.byte(value);
    else if (value <= 0xff) this.#writeSized(0xcc, value, 1);
    else if (value <= 0xffff) this.#writeSized(0xcd, value, 2);
    else if (value < two32) this.#writeSized(0xce, value, 4);
    else this.#writeInt64(0xcf, value);
  }

  float(value: number): void {
    const offset = this.#reserve(9);
    this.#slab[offset] = 0xcb;
    this.#view.setFloat64(offset + 1, value);
  }

  text(value: string): void {
    if (value.length > fixRawMax || !this.#tryWriteAscii(value)) {
      const bytes = encodeText(value);
      this.#writeRawHeader(bytes.length);
      this.raw(bytes);
    }
  }

  /** Writes the key of a map entry. The caller writes the value next. */
  key(name: string): this {
    this.text(name);
    return this;
  }

  /**
   * Writes a byte string. undefined is written as nil, which peers distinguish from an empty
   * string.
   */
  bytes(value: Bytes | undefined): void {
    if (value === undefined) this.nil();
    else {
      this.#writeRawHeader(value.length);
      this.raw(value);
    }
  }

  map(entries: number): void {
    if (entries <= 15) this.byte(0x80 | entries);
    else if (entries <= 0xffff) this.#writeSized(0xde, entries, 2);
    else this.#writeSized(0xdf, entries, 4);
  }

  array(items: number): void {
    if (items <= 15) this.byte(0x90 | items);
    else if (items <= 0xffff) this.#writeSized(0xdc, items, 2);
    else this.#writeSized(0xdd, items, 4);
  }

  byte(value: number): void {
    const offset = this.#reserve(1);
    this.#slab[offset] = value;
  }

  /** Writes bytes verbatim, without a header. */
  raw(bytes: Bytes): void {
    const { length } = bytes;
    const offset = this.#reserve(length);
    const slab = this.#slab;
    // A loop is faster than set() for short inputs.
    if (length > maxLoopCopyBytes) slab.set(bytes, offset);
    else
      for (let index = 0; index < length; index += 1) slab[offset + index] = bytes[index] as number;
  }

  /**
   * Writes a string of at most 31 characters. Returns false and writes nothing if the string is not
   * ASCII.
   */
  #tryWriteAscii(value: string): boolean {
    const length = value.length;
    const offset = this.#reserve(length + 1);
    const slab = this.#slab;
    for (let index = 0; index < length; index += 1) {
      const code = value.charCodeAt(index);
      if (code > 0x7f) {
        this.#end = offset;
        return false;
      }
      slab[offset + 1 + index] = code;
    }
    slab[offset] = 0xa0 | length;
    return true;
  }

  #writeRawHeader(length: number): void {
    if (length <= fixRawMax) this.byte(0xa0 | length);
    else if (length <= 0xffff) this.#writeSized(0xda, length, 2);
    else this.#writeSized(0xdb, length, 4);
  }

  #writeNegative(value: number): void {
    if (value >= -0x20) this.byte(value & 0xff);
    else if (value >= -0x80) this.#writeSized(0xd0, value, 1);
    else if (value >= -0x8000) this.#writeSized(0xd1, value, 2);
    else if (value >= -0x8000_0000) this.#writeSized(0xd2, value, 4);
    else this.#writeInt64(0xd3, value);
  }

  /** Writes a header byte followed by the low `size` (1, 2 or 4) bytes of `value`. */
  #writeSized(header: number, value: number, size: number): void {
    let offset = this.#reserve(size + 1);
    this.#slab[offset] = header;
    for (let shift = (size - 1) * 8; shift >= 0; shift -= 8) {
      offset += 1;
      this.#slab[offset] = value >>> shift;
    }
  }

  #writeInt64(header: number, value: number): void {
    assert(
      value < two32 * two32 && value >= -two32 * 0x8000_0000,
      "integer does not fit in 64 bits",
    );
    const high = Math.floor(value / two32);
    this.#writeSized(header, high, 4);
    const offset = this.#reserve(4);
    writeUint32BE(this.#slab, offset, value - high * two32);
  }

  /** Reserves `size` bytes and returns their start offset. */
  #reserve(size: number): number {
    if (this.#end + size > this.#slab.length) this.#allocateSlab(size);
    const offset = this.#end;
    this.#end = offset + size;
    return offset;
  }

  /** Moves the current message to a new slab with room for `size` more bytes. */
  #allocateSlab(size: number): void {
    const message = this.#slab.subarray(this.#start, this.#end);
    const needed = message.length + size;
    this.#slab = new Uint8Array(needed <= slabBytes / 2 ? slabBytes : 2 * needed);
    this.#view = new DataView(this.#slab.buffer);
    this.#slab.set(message);
    this.#start = 0;
    this.#end = message.length;
  }
}

/** The shared encoder. Each message must be finished before the next one begins. */
export const sharedMsgpackWriter = new MsgpackWriter();
