import type { Bytes } from "../base/units.js";
import { DecodeError } from "./errors.js";
import { maxStreamBytes, maxStreamValueBytes } from "./limits.js";
import { Reader } from "./msgpack-reader.js";
import { Scanner } from "./msgpack-scanner.js";
import { plainBytes } from "./plain-bytes.js";

/**
 * A resumable stream parser. It yields when it needs more bytes and is resumed with the next chunk.
 */
export type Reading<Value> = Generator<undefined, Value, Bytes>;

/**
 * Buffers the bytes received on a stream. Total work is linear in the number of bytes, regardless
 * of chunk size.
 */
export class StreamInput {
  /**
   * The bytes received so far, at most `maxStreamBytes`. This is a view of {@link #buffer}, which
   * is at most twice as large.
   */
  bytes: Bytes;
  /** Offset of the next value. */
  position = 0;
  #room: Bytes;
  /** Finds the end of the value at {@link position}. */
  #scanner = new Scanner(0);

  constructor(bytes: Bytes) {
    this.bytes = bytes;
    this.#room = bytes;
  }

  /** Waits for the next chunk. */
  *more(): Reading<void> {
    const chunk = yield;
    const { length } = this.bytes;
    const needed = length + chunk.length;
    if (needed > maxStreamBytes) throw tooMany("bytes on a stream");
    if (length === 0) this.#room = plainBytes(chunk);
    else {
      if (needed > this.#room.length) {
        this.#room = new Uint8Array(Math.max(needed, 2 * this.#room.length));
        this.#room.set(this.bytes);
      }
      this.#room.set(chunk, length);
    }
    this.bytes = this.#room.subarray(0, needed);
  }

  /** Waits for the next `size` bytes and returns a view of them. */
  *take(size: number): Reading<Bytes> {
    const start = this.position;
    while (this.bytes.length < start + size) yield* this.more();
    this.skip(size);
    return this.bytes.subarray(start, start + size);
  }

  /** Waits for the next complete MessagePack value and returns a reader positioned at it. */
  *value(): Reading<Reader> {
    while (!this.hasValue()) yield* this.more();
    return this.takeValue();
  }

  /** Returns true if the next value has arrived in full. */
  hasValue(): boolean {
    const complete = this.#scanner.scan(this.bytes);
    const least = this.#scanner.position + this.#scanner.pending - this.position;
    if (least > maxStreamValueBytes) throw tooMany("bytes in a value");
    return complete;
  }

  /**
   * Synchronous version of {@link readValue}. Call it only after {@link hasValue} has returned
   * true.
   */
  takeValue(): Reader {
    const reader = new Reader(this.bytes, this.position);
    this.skip(this.#scanner.position - this.position);
    return reader;
  }

  skip(size: number): void {
    this.position += size;
    this.#scanner = new Scanner(this.position);
  }
}

export function tooMany(what: string): DecodeError {
  return new DecodeError("limit", `too many ${what}`);
}
