import { bodyBytes, lengthWidth, unusedTag, valuesIn } from "../base/msgpack-tags.js";
import type { Bytes } from "../base/units.js";
import { DecodeError } from "./errors.js";
import { readUnsigned } from "./plain-bytes.js";

/**
 * Finds the end of one MessagePack value whose bytes may come in pieces, and however deep it is:
 * without recursion, and never looking at a byte twice.
 */
export class Scanner {
  /** The end of what is known of the value so far; may lie beyond the bytes that are there. */
  position: number;
  /** Values still to come, a byte each at least; of all open arrays and maps together, so depth costs nothing. */
  pending = 1;

  constructor(position: number) {
    this.position = position;
  }

  /** True when the value ends within `bytes`; if not, call it again when there are more. */
  scan(bytes: Bytes): boolean {
    const end = bytes.length;
    while (this.pending > 0) {
      if (this.position >= end) return false;
      const tag = bytes[this.position] as number;
      if (tag === unusedTag) throw new DecodeError("malformed", "type byte c1 is not in use");
      const width = lengthWidth(tag);
      const body = this.position + 1 + width;
      if (body > end) return false;
      const length = readUnsigned(bytes, body - width, width);
      this.position = body + bodyBytes(tag, length);
      this.pending += valuesIn(tag, length) - 1;
    }
    return this.position <= end;
  }
}
