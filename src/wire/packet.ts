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

/** One way through all frames of a packet, nested as they may be, on one budget. */
interface PacketWalk {
  /** At most `maxPacketMessages`. */
  readonly messages: PacketMessage[];
  /** At most `maxPacketFaults`: then the rest is left alone. */
  readonly faults: DecodeError[];
  inflatableBytes: number;
}

/** Neither is ever written to. */
interface RecentClaim {
  readonly frame: Bytes;
  readonly claim: Alive;
}

/**
 * Alive claims and how they lie in bytes, as they were read last. Each member hears of a newcomer a dozen
 * times in the same bytes, and needs to take them apart only the first time.
 * By a hash of the frame, and for all members in the process: the simulator's thousands hear the same claims.
 */
const recentClaims = new Map<number, RecentClaim>();

/** Claims of so many members are remembered; beyond, all are forgotten and the latest come again. */
const maxEntries = 4_096;

/** No real claim is longer than a packet. */
const maxFrameBytes = 1_500;

/** The frame of one message, type byte included. It must not be written to: others may have it. */
export function encodePacketMessage(message: PacketMessage): Bytes {
  if (message.kind === "user") {
    writer.begin(messageTypes.user).raw(message.payload);
    return writer.take();
  }
  const frame = packetMessages.encode(message);
  // Kept once: every member that passes a claim on has the same bytes.
  return findClaim(frame, 0, frame.length)?.frame ?? frame;
}

/**
 * The messages in a frame that came out of its envelope, in order, and what was wrong with the rest.
 *
 * Compound and compressed frames are opened wherever they are; a bad part is a fault, the others
 * count. What limits.ts says of packets holds for all nested frames together.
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
  // One that fails uses up the budget: what it has cost by then cannot be told.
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

/** The alive claim in the bytes from `start` to `end`, if they were read lately. */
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
