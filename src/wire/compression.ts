import { assert } from "../base/errors.js";
import type { Bytes } from "../base/units.js";
import { DecodeError } from "./errors.js";
import { compress, decompress } from "./lzw.js";
import { Reader } from "./msgpack-reader.js";
import { Writer } from "./msgpack-writer.js";
import { noBytes } from "./plain-bytes.js";
import { Struct } from "./struct.js";
import { messageTypes } from "./swim-messages.js";
import { payload, u8 } from "./values.js";

const compressed = new Struct({ algorithm: ["Algo", u8], lzw: ["Buf", payload] });
const writer = new Writer();

/** `frame` (not empty: memberlist 0.2.2 dies of that) in a compressed frame, be it shorter or not. */
export function deflateFrame(frame: Bytes): Bytes {
  assert(frame.length > 0, "a compressed frame holds something");
  writer.begin(messageTypes.compressed);
  compressed.write(writer, { algorithm: 0, lzw: compress(frame) });
  return writer.take();
}

/** What a compressed frame (type byte included) holds: 1 to `limit` bytes. */
export function inflateFrame(frame: Bytes, limit: number): Bytes {
  const { algorithm, lzw } = compressed.read(new Reader(frame, 1));
  if (algorithm !== 0) {
    throw new DecodeError("compression", `Cannot decompress unknown algorithm ${algorithm}`);
  }
  const inflated = decompress(lzw ?? noBytes, limit);
  if (inflated.length === 0) throw new DecodeError("compression", "Compressed frame is empty");
  return inflated;
}
