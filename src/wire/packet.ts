import type { Bytes } from "../base/units.js";
import { unpackCompound } from "./compound.js";
import { DecodeError } from "./errors.js";
import {
  maxPacketDepth,
  maxPacketFaults,
  maxPacketInflatedBytes,
  maxPacketMessages,
} from "./limits.js";
import { inflateFrame } from "./lzw.js";
import { Reader } from "./msgpack-reader.js";
import { writer } from "./msgpack-writer.js";
import { hashBytes, matchesAt } from "./recent-values.js";
import { type Alive, messageTypes, type PacketMessage, packetMessages } from "./swim-messages.js";

/** State for decoding one packet. All nested frames share the same limits. */
interface PacketWalk {
  /** Bounded by `maxPacketMessages`. */
  readonly messages: PacketMessage[];
  /** Bounded by `maxPacketErrors`, after which the rest of the packet is discarded. */
  readonly faults: DecodeError[];
  inflatableBytes: number;
}

/** An alive message together with its encoding. Both are shared and must not be mutated. */
interface RecentClaim {
  readonly frame: Bytes;
  readonly claim: Alive;
}

/**
 * Recently decoded alive messages, keyed by a hash of the frame. A node receives the same alive
 * message about a dozen times when a member joins, and needs to decode it only once. The cache is
 * process-wide, so the thousands of nodes in a simulation share it.
 */
const recentClaims = new Map<number, RecentClaim>();

/** Cache capacity. When it is reached, the cache is cleared and refills from new traffic. */
const maxEntries = 4_096;

/** Larger frames are not cached. A legitimate alive message fits in one packet. */
const maxFrameBytes = 1_500;

/**
 * Encodes one message as a frame, including the type byte. The result may be shared and must not be
 * mutated.
 */
export function encodePacketMessage(message: PacketMessage): Bytes {
  if (message.kind === "user") {
    writer.begin(messageTypes.user).raw(message.payload);
    return writer.take();
  }
  const frame = packetMessages.encode(message);
  // Reuse the cached frame, so that all nodes that rebroadcast an alive message share one copy.
  return findClaim(frame, 0, frame.length)?.frame ?? frame;
}

/**
 * Decodes a frame returned by `openPacket` into its messages, in order, and the errors for any
 * invalid parts.
 *
 * Compound and compressed frames are unpacked at any depth, and an invalid part does not affect the
 * others. The packet limits in limits.ts apply to all nested frames combined.
 */
export function decodePacket(frame: Bytes): { messages: PacketMessage[]; faults: DecodeError[] } {
  const walk: PacketWalk = { messages: [], faults: [], inflatableBytes: maxPacketInflatedBytes };
  enter(walk, frame, 0);
  return { messages: walk.messages, faults: walk.faults };
}

function enter(walk: PacketWalk, frame: Bytes, depth: number): void {
  const type = frame[0];
  try {
    if (type !== messageTypes.compound && type !== messageTypes.compressed) {
      walk.messages.push(readPacketMessage(frame));
      return;
    }
    if (depth === maxPacketDepth) throw new DecodeError("limit", "frames are nested too deeply");
    if (type === messageTypes.compound) enterParts(walk, frame, depth);
    else enterCompressed(walk, frame, depth);
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    walk.faults.push(error);
  }
}

function enterParts(walk: PacketWalk, frame: Bytes, depth: number): void {
  const { parts, cut } = unpackCompound(frame);
  for (const { end, start } of parts) {
    if (walk.faults.length >= maxPacketFaults) return;
    if (walk.messages.length >= maxPacketMessages) {
      throw new DecodeError("limit", "packet has too many messages");
    }
    const known = findClaim(frame, start, end);
    if (known === undefined) enter(walk, frame.subarray(start, end), depth + 1);
    else walk.messages.push(known.claim);
  }
  if (cut) throw new DecodeError("truncated", "compound ends within a part");
}

function enterCompressed(walk: PacketWalk, frame: Bytes, depth: number): void {
  const limit = walk.inflatableBytes;
  // A failed decompression uses up the whole budget, because we cannot tell how much work it did.
  walk.inflatableBytes = 0;
  const inflated = inflateFrame(frame, limit);
  walk.inflatableBytes = limit - inflated.length;
  enter(walk, inflated, depth + 1);
}

function readPacketMessage(frame: Bytes): PacketMessage {
  const type = frame[0];
  if (type === undefined) throw new DecodeError("truncated", "frame is empty");
  if (type === messageTypes.user) return { kind: "user", payload: frame.subarray(1) };
  const message = packetMessages.read(type, new Reader(frame, 1));
  if (message === undefined) throw new DecodeError("type", `UDP msg type (${type}) not supported`);
  if (message.kind === "alive") rememberClaim(frame, message);
  return message;
}

/** Returns the cached alive message whose encoding equals the bytes in [`start`, `end`), if any. */
function findClaim(bytes: Bytes, start: number, end: number): RecentClaim | undefined {
  if (bytes[start] !== messageTypes.alive) return undefined;
  const recent = recentClaims.get(hashBytes(bytes, start, end));
  return recent !== undefined && matchesAt(recent.frame, bytes, start, end) ? recent : undefined;
}

function rememberClaim(frame: Bytes, claim: Alive): void {
  if (frame.length > maxFrameBytes) return;
  if (recentClaims.size >= maxEntries) recentClaims.clear();
  recentClaims.set(hashBytes(frame, 0, frame.length), { frame: Uint8Array.from(frame), claim });
}
