import { isUtf8 } from "node:buffer";
import { Packr } from "msgpackr/pack";
import {
  bodyBytes,
  isExtension,
  isString,
  lengthWidth,
  unusedTag,
  valuesIn,
} from "../base/msgpack-tags.js";

/** The peer's fault: its bytes are not what the protocol allows. The connection ends. */
export class FramingError extends Error {
  override readonly name = "FramingError";
}

/** Deepest nesting of maps and arrays in one value; the protocol itself needs four levels. */
const maxDepth = 16;

/** What the buffer of a {@link ValueReader} shrinks to when nothing is left in it. */
const restingBytes = 16 * 1024;

/**
 * msgpackr as Serf's decoder needs it: no records, the smallest map
 * headers, nil for undefined. Maps decode to Map, so that no key of a peer names a property, and
 * byte fields are copies, so that the reader's buffer can be used again.
 */
const codec = new Packr({
  useRecords: false,
  variableMapSize: true,
  encodeUndefinedAsNil: true,
  mapsAsObjects: false,
  copyBuffers: true,
});

/** A value whose bytes are at hand already. */
export class Packed {
  readonly bytes: Buffer;

  constructor(bytes: Buffer) {
    this.bytes = bytes;
  }

  /** `values`, one after the other. */
  static of(values: readonly unknown[]): Packed {
    const parts = values.map((one) => (one instanceof Packed ? one.bytes : codec.pack(one)));
    return new Packed(Buffer.concat(parts));
  }
}

export function packValues(...values: readonly unknown[]): Buffer {
  return Packed.of(values).bytes;
}

/** What precedes so many values of an array. */
export function arrayHead(values: number): Packed {
  if (values < 0x10) return new Packed(Buffer.of(0x90 + values));
  const head = values < 0x1_0000 ? Buffer.alloc(3, 0xdc) : Buffer.alloc(5, 0xdd);
  head.writeUIntBE(values, 1, head.length - 1);
  return new Packed(head);
}

/** For at most 15 entries. */
export function mapHead(entries: number): Packed {
  return new Packed(Buffer.of(0x80 + entries));
}

export function float64(value: number): Packed {
  const bytes = Buffer.alloc(9, 0xcb);
  bytes.writeDoubleBE(value, 1);
  return new Packed(bytes);
}

/**
 * Cuts a stream of bytes into msgpack values.
 *
 * The values carry no length, so each is walked, once, as its bytes arrive; msgpackr sees only a
 * value that is complete and within the bounds. That way neither a length that the bytes do not
 * bear out nor a value that arrives in crumbs costs memory or time.
 *
 * A string that is not UTF-8 is read as bytes: clients that know no other type send payloads in it.
 */
export class ValueReader {
  readonly #maxValueBytes: number;
  /** Holds at most one unfinished value and one chunk. */
  #buffer = Buffer.alloc(0);
  /** Where the value in progress starts, up to where it was walked, and where the bytes end. */
  #start = 0;
  #walked = 0;
  #end = 0;
  /** The value in progress ends at `#walked`, which may be beyond the bytes at hand. */
  #delimited = false;
  /** For each open map or array, outermost first, how many values it still lacks. */
  readonly #open: number[] = [];
  /** The strings that are not UTF-8, counted from `#start`: their types, their bytes and their ends. */
  #foreign: { readonly type: number; readonly body: number; readonly end: number }[] = [];

  /**
   * A value longer than `maxValueBytes` is a {@link FramingError} as soon as that is certain. After
   * an error the reader is of no use.
   */
  constructor(maxValueBytes: number) {
    this.#maxValueBytes = maxValueBytes;
  }

  /** True if a value has begun and is not complete. */
  get partial(): boolean {
    return this.#end > this.#start;
  }

  /** Copies `chunk`. */
  feed(chunk: Uint8Array): void {
    this.#makeRoom(chunk.length);
    this.#buffer.set(chunk, this.#end);
    this.#end += chunk.length;
  }

  /** The next complete value, or undefined if more bytes are needed. */
  next(): { readonly value: unknown } | undefined {
    while (!this.#delimited && this.#walked < this.#end) {
      if (!this.#walkToken()) return undefined;
    }
    if (!this.#delimited || this.#walked > this.#end) return undefined;
    const value: unknown = codec.unpack(this.#complete());
    this.#start = this.#walked;
    this.#delimited = false;
    if (!this.partial) this.#rest();
    return { value };
  }

  /** The value in progress as msgpackr is to see it. */
  #complete(): Buffer {
    const value = this.#buffer.subarray(this.#start, this.#walked);
    if (this.#foreign.length === 0) return value;
    const parts: Buffer[] = [];
    let taken = 0;
    for (const { type, body, end } of this.#foreign) {
      const head = Buffer.alloc(5, 0xc6);
      head.writeUInt32BE(end - body, 1);
      parts.push(value.subarray(taken, type), head, value.subarray(body, end));
      taken = end;
    }
    this.#foreign = [];
    return Buffer.concat([...parts, value.subarray(taken)]);
  }

  #rest(): void {
    this.#start = 0;
    this.#walked = 0;
    this.#end = 0;
    if (this.#buffer.length > restingBytes) this.#buffer = Buffer.alloc(0);
  }

  #makeRoom(more: number): void {
    if (this.#end + more <= this.#buffer.length) return;
    const kept = this.#end - this.#start;
    const fits = kept + more <= this.#buffer.length;
    const target = fits
      ? this.#buffer
      : Buffer.allocUnsafeSlow(Math.max(kept + more, restingBytes, 2 * kept));
    this.#buffer.copy(target, 0, this.#start, this.#end);
    this.#buffer = target;
    this.#walked -= this.#start;
    this.#start = 0;
    this.#end = kept;
  }

  /** False if more bytes are needed to tell its length, or whether a string is UTF-8. */
  #walkToken(): boolean {
    const type = this.#buffer[this.#walked] as number;
    // The protocol never has extensions.
    if (type === unusedTag || isExtension(type)) {
      throw new FramingError(`a value of type 0x${type.toString(16)} is not allowed`);
    }
    const width = lengthWidth(type);
    const body = this.#walked + 1 + width;
    if (body > this.#end) return false;
    const length = width === 0 ? 0 : this.#buffer.readUIntBE(this.#walked + 1, width);
    const values = valuesIn(type, length);
    const end = body + bodyBytes(type, length);
    if (end + values - this.#start > this.#maxValueBytes) {
      throw new FramingError(`a value is longer than ${this.#maxValueBytes} bytes`);
    }
    if (isString(type)) {
      if (end > this.#end) return false;
      if (!isUtf8(this.#buffer.subarray(body, end))) this.#noteForeign(body, end);
    }
    this.#walked = end;
    this.#count(values);
    return true;
  }

  #noteForeign(body: number, end: number): void {
    const start = this.#start;
    this.#foreign.push({ type: this.#walked - start, body: body - start, end: end - start });
  }

  /** Notes that a value was walked, or the head of one that has `values` in it. */
  #count(values: number): void {
    const open = this.#open;
    if (open.length > 0) open[open.length - 1] = (open.at(-1) as number) - 1;
    if (values > 0) open.push(values);
    if (open.length > maxDepth) throw new FramingError("a value is nested too deeply");
    while (open.at(-1) === 0) open.pop();
    this.#delimited = open.length === 0;
  }
}
