import { assert } from "../base/errors.ts";
import type { Bytes } from "../base/units.ts";
import { emptyBytes } from "./bytes.ts";
import { DecodeError } from "./errors.ts";
import { uint8Layout, zeroCopyBytesLayout } from "./field-layouts.ts";
import { MsgpackReader } from "./msgpack-reader.ts";
import { encodeWithLayout, StructLayout } from "./struct.ts";
import { messageTypes } from "./swim-messages.ts";

/*
 * memberlist's compressed frames.
 *
 * The format is LZW as implemented by Go's compress/lzw, with LSB-first bit order and 8-bit
 * literals. Codes are 9 to 12 bits wide, and the width grows when the next code reaches a power of
 * two.
 */

const clearCode = 256;
const endCode = 257;
const minWidth = 9;
const maxWidth = 12;
const maxCode = 4_095;

/** Size of the hash table. Four slots per possible code keep the probe sequences short. */
const hashSlots = 16_384;
const hashMask = hashSlots - 1;

/**
 * Open-addressed hash table from (code, next byte) to code. An entry holds the key in its upper 20
 * bits and the code in its lower 12; 0 marks a free slot.
 */
const dictionary = new Uint32Array(hashSlots);

/** For each code, the offset and length of the first occurrence of its expansion in the output. */
const starts = new Uint32Array(maxCode + 1);
const sizes = new Uint16Array(maxCode + 1);

const compressed = new StructLayout({
  algorithm: ["Algo", uint8Layout],
  lzw: ["Buf", zeroCopyBytesLayout],
});

/**
 * Wraps `frame` in a compressed frame, even if the result is larger. `frame` must not be empty,
 * because memberlist 0.2.2 panics on that.
 */
export function compressFrame(frame: Bytes): Bytes {
  assert(frame.length > 0, "cannot compress an empty frame");
  return encodeWithLayout(
    compressed,
    { algorithm: 0, lzw: lzwCompress(frame) },
    messageTypes.compressed,
  );
}

/**
 * Decompresses a compressed frame, which starts with its type byte. The result is never empty and
 * at most `limit` bytes long.
 */
export function decompressFrame(frame: Bytes, limit: number): Bytes {
  const { algorithm, lzw } = compressed.read(new MsgpackReader(frame, 1));
  if (algorithm !== 0) {
    throw new DecodeError("compression", `Cannot decompress unknown algorithm ${algorithm}`);
  }
  const decompressed = lzwDecompress(lzw ?? emptyBytes, limit);
  if (decompressed.length === 0) throw new DecodeError("compression", "Compressed frame is empty");
  return decompressed;
}

/** Compresses `input` to the same bytes as Go would. Empty input yields `00 03 02`. */
export function lzwCompress(input: Bytes): Bytes {
  const output = new CodeWriter(input.length);
  if (input.length === 0) return output.finish();
  let code = input[0] as number;
  for (let index = 1; index < input.length; index += 1) {
    const byte = input[index] as number;
    const key = (code << 8) | byte;
    let slot = (Math.imul(key, 0x9e3779b1) >>> 18) & hashMask;
    let entry = dictionary[slot] as number;
    while (entry !== 0 && entry >>> 12 !== key) {
      slot = (slot + 1) & hashMask;
      entry = dictionary[slot] as number;
    }
    if (entry !== 0) {
      code = entry & 0xfff;
      continue;
    }
    const newCode = output.write(code);
    if (newCode !== endCode) dictionary[slot] = ((key << 12) | newCode) >>> 0;
    code = byte;
  }
  // The last code also grows the table, so the end code is written at the resulting width.
  output.write(code);
  return output.finish();
}

/** Packs codes LSB first, using the code width that the current table size requires. */
class CodeWriter {
  readonly #bytes: Bytes;
  #length = 0;
  #bitBuffer = 0;
  #bitCount = 0;
  #width = minWidth;
  /** The most recently assigned code. */
  #highestCode = endCode;

  /** Sizes the buffer for the worst case, in which every input byte becomes a 12-bit code. */
  constructor(inputBytes: number) {
    this.#bytes = new Uint8Array(Math.ceil(inputBytes * 1.5) + 16);
    this.#clear();
  }

  /**
   * Writes a code and returns the newly assigned table code, or `endCode` if the table was full and
   * has been reset.
   */
  write(code: number): number {
    this.#pack(code);
    this.#highestCode += 1;
    if (this.#highestCode === 1 << this.#width) this.#width += 1;
    if (this.#highestCode === maxCode) this.#clear();
    return this.#highestCode;
  }

  finish(): Bytes {
    this.#pack(endCode);
    if (this.#bitCount > 0) {
      this.#bytes[this.#length] = this.#bitBuffer;
      this.#length += 1;
    }
    return this.#bytes.slice(0, this.#length);
  }

  #clear(): void {
    this.#pack(clearCode);
    this.#width = minWidth;
    this.#highestCode = endCode;
    dictionary.fill(0);
  }

  #pack(code: number): void {
    this.#bitBuffer |= code << this.#bitCount;
    this.#bitCount += this.#width;
    while (this.#bitCount >= 8) {
      this.#bytes[this.#length] = this.#bitBuffer;
      this.#length += 1;
      this.#bitBuffer >>>= 8;
      this.#bitCount -= 8;
    }
  }
}

/**
 * Decompresses LZW data. Throws {@link DecodeError} as soon as the output would exceed `limit`
 * bytes. Time and memory are proportional to the input and output sizes.
 *
 * A new code always expands to the previous code's expansion plus the following byte. These are
 * adjacent in the output, so each code is stored as an output range. The range is copied byte by
 * byte, so that a code used in its own definition reads the bytes it has just written.
 */
export function lzwDecompress(lzw: Bytes, limit: number): Bytes {
  let output: Bytes = new Uint8Array(Math.min(limit, 4 * lzw.length + 16));
  let length = 0;
  let width = minWidth;
  let highestCode = endCode;
  let lastStart = -1;
  let bitBuffer = 0;
  let bitCount = 0;
  let position = 0;
  for (;;) {
    while (bitCount < width) {
      if (position === lzw.length)
        throw new DecodeError("compression", "LZW data is missing its end code");
      bitBuffer |= (lzw[position] as number) << bitCount;
      position += 1;
      bitCount += 8;
    }
    const code = bitBuffer & ((1 << width) - 1);
    bitBuffer >>>= width;
    bitCount -= width;
    if (code === endCode) return output.slice(0, length);
    if (code === clearCode) {
      width = minWidth;
      highestCode = endCode;
      lastStart = -1;
      continue;
    }
    if (code > highestCode)
      throw new DecodeError("compression", "LZW data contains an undefined code");
    if (lastStart >= 0) {
      starts[highestCode] = lastStart;
      sizes[highestCode] = length - lastStart + 1;
    }
    const size = code < clearCode ? 1 : (sizes[code] as number);
    if (length + size > output.length) output = grow(output, length + size, limit);
    if (code < clearCode) output[length] = code;
    else copyWithin(output, starts[code] as number, length, size);
    lastStart = length;
    length += size;
    highestCode += 1;
    if (highestCode < 1 << width) continue;
    if (width < maxWidth) width += 1;
    else {
      highestCode -= 1;
      lastStart = -1;
    }
  }
}

function copyWithin(bytes: Bytes, from: number, to: number, size: number): void {
  for (let index = 0; index < size; index += 1) bytes[to + index] = bytes[from + index] as number;
}

function grow(output: Bytes, needed: number, limit: number): Bytes {
  if (needed > limit) {
    throw new DecodeError("limit", `Decompressed frame is larger than limit (${limit})`);
  }
  const grown = new Uint8Array(Math.min(limit, Math.max(needed, 2 * output.length)));
  grown.set(output);
  return grown;
}
