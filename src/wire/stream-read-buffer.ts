import type { Bytes } from "../base/units.ts";
import { toUint8Array } from "./bytes.ts";
import { DecodeError } from "./errors.ts";
import { maxStreamBytes, maxStreamValueBytes } from "./limits.ts";
import { MsgpackReader } from "./msgpack-reader.ts";
import { MsgpackScanner } from "./msgpack-scanner.ts";

/**
 * A resumable stream parser. It yields when it needs more bytes and is resumed with the next chunk.
 */
export type StreamParser<Value> = Generator<undefined, Value, Bytes>;

/**
 * Buffers the bytes received on a stream. Total work is linear in the number of bytes, regardless
 * of chunk size.
 */
export class StreamReadBuffer {
  /**
   * The bytes received so far, at most `maxStreamBytes`. This is a view of {@link #buffer}, which
   * is at most twice as large.
   */
  bytes: Bytes;
  /** Offset of the next value. */
  position = 0;
  #buffer: Bytes;
  /** Finds the end of the value at {@link position}. */
  #scanner = new MsgpackScanner(0);

  constructor(bytes: Bytes) {
    this.bytes = bytes;
    this.#buffer = bytes;
  }

  /** Waits for the next chunk. */
  *readChunk(): StreamParser<void> {
    const chunk = yield;
    const { length } = this.bytes;
    const needed = length + chunk.length;
    if (needed > maxStreamBytes) throw createDecodeLimitError("bytes on a stream");
    if (length === 0) this.#buffer = toUint8Array(chunk);
    else {
      if (needed > this.#buffer.length) {
        this.#buffer = new Uint8Array(Math.max(needed, 2 * this.#buffer.length));
        this.#buffer.set(this.bytes);
      }
      this.#buffer.set(chunk, length);
    }
    this.bytes = this.#buffer.subarray(0, needed);
  }

  /** Waits for the next `size` bytes and returns a view of them. */
  *readBytes(size: number): StreamParser<Bytes> {
    const start = this.position;
    while (this.bytes.length < start + size) yield* this.readChunk();
    this.skip(size);
    return this.bytes.subarray(start, start + size);
  }

  /** Waits for the next complete MessagePack value and returns a reader positioned at it. */
  *readValue(): StreamParser<MsgpackReader> {
    while (!this.hasValue()) yield* this.readChunk();
    return this.takeValue();
  }

  /** Returns true if the next value has arrived in full. */
  hasValue(): boolean {
    const complete = this.#scanner.scan(this.bytes);
    const minBytes = this.#scanner.position + this.#scanner.pending - this.position;
    if (minBytes > maxStreamValueBytes) throw createDecodeLimitError("bytes in a value");
    return complete;
  }

  /**
   * Synchronous version of {@link readValue}. Call it only after {@link hasValue} has returned
   * true.
   */
  takeValue(): MsgpackReader {
    const reader = new MsgpackReader(this.bytes, this.position);
    this.skip(this.#scanner.position - this.position);
    return reader;
  }

  skip(size: number): void {
    this.position += size;
    this.#scanner = new MsgpackScanner(this.position);
  }
}

export function createDecodeLimitError(description: string): DecodeError {
  return new DecodeError("limit", `too many ${description}`);
}
