import type { Bytes } from "../base/units.js";
import { unpackCompound } from "./compound.js";
import { inflateFrame } from "./compression.js";
import { DecodeError } from "./errors.js";
import {
  maxPacketDepth,
  maxPacketFaults,
  maxPacketInflatedBytes,
  maxPacketMessages,
} from "./limits.js";
import { messageTypes } from "./message-table.js";
import { Reader } from "./msgpack-reader.js";
import { Writer } from "./msgpack-writer.js";
import { hashOf, matchesAt } from "./recent-values.js";
import { packetMessages } from "./swim-layouts.js";
import type { Alive, PacketMessage } from "./swim-messages.js";

const writer = new Writer();

interface Entry {
  readonly frame: Bytes;
  readonly claim: Alive;
}

/** Claims of so many members are remembered; beyond, all are forgotten and the latest come again. */
const maxEntries = 4_096;

/** No real claim is longer than a packet. */
const maxFrameBytes = 1_500;

/** The frame of one message, type byte included. It must not be written to: others may have it. */
export function encodePacketMessage(message: PacketMessage): Bytes {
  if (message.kind === "user") {
    writer.begin(messageTypes.user);
    writer.raw(message.payload);
  } else packetMessages.write(writer, message);
  const frame = writer.take();
  return message.kind === "alive" ? recentClaims.shared(frame) : frame;
}

/**
 * The messages in a frame that came out of its envelope, in order, and what was wrong with the rest.
 *
 * Compound and compressed frames are opened wherever they are; a bad part is a fault, the others
 * count. What limits.ts says of packets holds for all nested frames together.
 */
export function decodePacket(frame: Bytes): { messages: PacketMessage[]; faults: DecodeError[] } {
  const { messages, faults } = new PacketWalk(frame);
  return { messages, faults };
}

/** One way through all frames of a packet, nested as they may be, on one budget. */
class PacketWalk {
  /** At most `maxPacketMessages`. */
  readonly messages: PacketMessage[] = [];
  /** At most `maxPacketFaults`: then the rest is left alone. */
  readonly faults: DecodeError[] = [];
  #inflatableBytes = maxPacketInflatedBytes;

  constructor(frame: Bytes) {
    this.#enter(frame, 0);
  }

  #enter(frame: Bytes, depth: number): void {
    try {
      this.#read(frame, depth);
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      this.faults.push(error);
    }
  }

  #read(frame: Bytes, depth: number): void {
    const type = frame[0];
    if (type !== messageTypes.compound && type !== messageTypes.compressed) {
      this.messages.push(readPacketMessage(frame));
      return;
    }
    if (depth === maxPacketDepth) throw new DecodeError("limit", "frames are nested too deeply");
    if (type === messageTypes.compound) this.#readParts(frame, depth);
    else this.#readCompressed(frame, depth);
  }

  #readParts(frame: Bytes, depth: number): void {
    const { parts, cut } = unpackCompound(frame);
    for (const { end, start } of parts) {
      if (this.faults.length >= maxPacketFaults) return;
      if (this.messages.length >= maxPacketMessages) {
        throw new DecodeError("limit", "packet has too many messages");
      }
      const known =
        frame[start] === messageTypes.alive ? recentClaims.find(frame, start, end) : undefined;
      if (known === undefined) this.#enter(frame.subarray(start, end), depth + 1);
      else this.messages.push(known);
    }
    if (cut) throw new DecodeError("truncated", "compound ends within a part");
  }

  #readCompressed(frame: Bytes, depth: number): void {
    const limit = this.#inflatableBytes;
    // One that fails uses up the budget: what it has cost by then cannot be told.
    this.#inflatableBytes = 0;
    const inflated = inflateFrame(frame, limit);
    this.#inflatableBytes = limit - inflated.length;
    this.#enter(inflated, depth + 1);
  }
}

function readPacketMessage(frame: Bytes): PacketMessage {
  const type = frame[0];
  if (type === undefined) throw new DecodeError("truncated", "frame is empty");
  if (type === messageTypes.user) return { kind: "user", payload: frame.subarray(1) };
  const message = packetMessages.read(type, new Reader(frame, 1));
  if (message === undefined) throw new DecodeError("type", `UDP msg type (${type}) not supported`);
  if (message.kind === "alive") recentClaims.note(frame, message);
  return message;
}

/**
 * Alive claims and how they lie in bytes, as they were read last. A member that joins is told of to each
 * other one a dozen times in the same bytes: all but the first time they need not be taken apart again.
 */
class RecentClaims {
  /** By a hash of the frame: at most {@link maxEntries}. */
  readonly #entries = new Map<number, Entry>();

  /** What was read when the bytes from `start` to `end` were read before; undefined if that is not known. */
  find(bytes: Bytes, start: number, end: number): Alive | undefined {
    const entry = this.#entries.get(hashOf(bytes, start, end));
    return entry !== undefined && matchesAt(entry.frame, bytes, start, end)
      ? entry.claim
      : undefined;
  }

  /** The same bytes as `frame`, kept once if they were read: every member that passes a claim on has them. */
  shared(frame: Bytes): Bytes {
    const entry = this.#entries.get(hashOf(frame, 0, frame.length));
    return entry !== undefined && matchesAt(entry.frame, frame, 0, frame.length)
      ? entry.frame
      : frame;
  }

  /** The bytes are copied; the claim, once it is handed out, must never be written to. */
  note(frame: Bytes, claim: Alive): void {
    if (frame.length > maxFrameBytes) return;
    if (this.#entries.size >= maxEntries) this.#entries.clear();
    this.#entries.set(hashOf(frame, 0, frame.length), { frame: Uint8Array.from(frame), claim });
  }
}

/** Of all members in the process: the simulator has thousands, and they hear of the same claims. */
const recentClaims = new RecentClaims();
