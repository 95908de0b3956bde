import { assert } from "../base/errors.ts";
import type { Bytes } from "../base/units.ts";
import { DecodeError } from "./errors.ts";
import { maxCompoundParts } from "./limits.ts";
import { messageTypes } from "./swim-messages.ts";

/** Fixed overhead of a compound message: the type byte and the part count. */
export const compoundOverheadBytes = 2;

/** Overhead per part of a compound message: its length prefix. */
export const compoundPartOverheadBytes = 2;

/**
 * Packs `frames` into a compound message. A single frame is returned as is, and more than {@link
 * maxCompoundParts} frames are packed into nested compounds. There must be at least one frame and
 * none may be empty, because memberlist 0.2.2 panics on an empty part.
 */
export function packCompound(frames: readonly Bytes[]): Bytes {
  assert(frames.length > 0, "a compound message must have at least one part");
  if (frames.length === 1) return frames[0] as Bytes;
  if (frames.length <= maxCompoundParts) return encodeCompound(frames);
  const groups: Bytes[] = [];
  for (let first = 0; first < frames.length; first += maxCompoundParts) {
    groups.push(packCompound(frames.slice(first, first + maxCompoundParts)));
  }
  return packCompound(groups);
}

function encodeCompound(frames: readonly Bytes[]): Bytes {
  let length = compoundOverheadBytes;
  for (const frame of frames) length += compoundPartOverheadBytes + frame.length;
  const compound = new Uint8Array(length);
  compound[0] = messageTypes.compound;
  compound[1] = frames.length;
  let lengthOffset = compoundOverheadBytes;
  let partOffset = lengthOffset + compoundPartOverheadBytes * frames.length;
  for (const frame of frames) {
    assert(
      frame.length > 0 && frame.length <= 0xffff,
      "a compound part must be 1 to 65535 bytes long",
    );
    compound[lengthOffset] = frame.length >> 8;
    compound[lengthOffset + 1] = frame.length & 0xff;
    compound.set(frame, partOffset);
    lengthOffset += compoundPartOverheadBytes;
    partOffset += frame.length;
  }
  return compound;
}

/** The byte range of one part within a compound frame. */
export interface CompoundPart {
  readonly start: number;
  readonly end: number;
}

/**
 * Splits a compound frame, including its type byte, into parts. Empty parts are returned unchanged,
 * and bytes after the last part are ignored. If the frame ends inside a part, the complete parts
 * are returned and `truncated` is true.
 */
export function unpackCompound(frame: Bytes): { parts: CompoundPart[]; truncated: boolean } {
  const count = frame[1];
  if (count === undefined)
    throw new DecodeError("truncated", "compound message is missing its part count");
  let start = compoundOverheadBytes + compoundPartOverheadBytes * count;
  if (frame.length < start)
    throw new DecodeError("truncated", "compound message is missing its part lengths");
  const parts: CompoundPart[] = [];
  for (let index = 0; index < count; index += 1) {
    const offset = compoundOverheadBytes + compoundPartOverheadBytes * index;
    const end = start + (((frame[offset] as number) << 8) | (frame[offset + 1] as number));
    if (end > frame.length) return { parts, truncated: true };
    parts.push({ start, end });
    start = end;
  }
  return { parts, truncated: false };
}
