import {
  countMsgpackNestedValues,
  getMsgpackBodyBytes,
  getMsgpackLengthFieldBytes,
  neverUsedMsgpackTag,
} from "../base/msgpack-tags.ts";
import type { Bytes } from "../base/units.ts";
import { readUintBE } from "./bytes.ts";
import { DecodeError } from "./errors.ts";

/**
 * Incrementally finds the end of one MessagePack value that may arrive in chunks. It handles any
 * nesting depth without recursion and never rescans a byte.
 */
export class MsgpackScanner {
  /** End offset of the part scanned so far. It may point past the bytes that have arrived. */
  position: number;
  /**
   * Number of values still to scan, each at least one byte long. A single count covers all open
   * arrays and maps, so no stack is needed.
   */
  pending = 1;

  constructor(position: number) {
    this.position = position;
  }

  /**
   * Returns true if the value ends within `bytes`. Otherwise, call it again once more bytes have
   * arrived.
   */
  scan(bytes: Bytes): boolean {
    const end = bytes.length;
    while (this.pending > 0) {
      if (this.position >= end) return false;
      const tag = bytes[this.position] as number;
      if (tag === neverUsedMsgpackTag)
        throw new DecodeError("malformed", "invalid msgpack type byte c1");
      const width = getMsgpackLengthFieldBytes(tag);
      const body = this.position + 1 + width;
      if (body > end) return false;
      const length = readUintBE(bytes, body - width, width);
      this.position = body + getMsgpackBodyBytes(tag, length);
      this.pending += countMsgpackNestedValues(tag, length) - 1;
    }
    return this.position <= end;
  }
}
