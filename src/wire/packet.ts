import type { Bytes } from "../base/units.ts";
import { unpackCompound } from "./compound.ts";
import { DecodeError } from "./errors.ts";
import { bytesEqualAt, hashBytes } from "./intern.ts";
import {
  maxPacketDecompressedBytes,
  maxPacketDepth,
  maxPacketErrors,
  maxPacketMessages,
} from "./limits.ts";
import { decompressFrame } from "./lzw.ts";
import { MsgpackReader } from "./msgpack-reader.ts";
import { sharedMsgpackWriter } from "./msgpack-writer.ts";
import {
  type AliveMessage,
  messageTypes,
  type PacketMessage,
  packetMessageCodecs,
} from "./swim-messages.ts";

/** State for decoding one packet. All nested frames share the same limits. */
interface PacketDecodeState {
  /** Bounded by `maxPacketMessages`. */
  readonly messages: PacketMessage[];
  /** Bounded by `maxPacketErrors`, after which the rest of the packet is discarded. */
  readonly errors: DecodeError[];
  decompressBudgetBytes: number;
}

/** An alive message together with its encoding. Both are shared and must not be mutated. */
interface CachedAlive {
  readonly frame: Bytes;
  readonly alive: AliveMessage;
}

/**
 * Recently decoded alive messages, keyed by a hash of the frame. A node receives the same alive
 * message about a dozen times when a member joins, and needs to decode it only once. The cache is
 * process-wide, so the thousands of nodes in a simulation share it.
 */
const aliveCache = new Map<number, CachedAlive>();

/** Cache capacity. When it is reached, the cache is cleared and refills from new traffic. */
const maxCacheEntries = 4_096;

/**
 * Maximum size of a cached alive frame. A legitimate alive message fits in one packet, so larger
 * frames are not cached.
 */
const maxCachedFrameBytes = 1_500;

/**
 * Encodes one message as a frame, including the type byte. The result may be shared and must not be
 * mutated.
 */
export function encodePacketMessage(message: PacketMessage): Bytes {
  if (message.kind === "user") {
    sharedMsgpackWriter.begin(messageTypes.user).raw(message.payload);
    return sharedMsgpackWriter.finish();
  }
  const frame = packetMessageCodecs.encode(message);
  // Reuse the cached frame, so that all nodes that rebroadcast an alive message share one copy.
  return findCachedAlive(frame, 0, frame.length)?.frame ?? frame;
}

/**
 * Decodes a frame returned by `openPacket` into its messages, in order, and the errors for any
 * invalid parts.
 *
 * Compound and compressed frames are unpacked at any depth, and an invalid part does not affect the
 * others. The packet limits in limits.ts apply to all nested frames combined.
 */
export function decodePacket(frame: Bytes): { messages: PacketMessage[]; errors: DecodeError[] } {
  const state: PacketDecodeState = {
    messages: [],
    errors: [],
    decompressBudgetBytes: maxPacketDecompressedBytes,
  };
  decodeFrame(state, frame, 0);
  return { messages: state.messages, errors: state.errors };
}

function decodeFrame(state: PacketDecodeState, frame: Bytes, depth: number): void {
  const type = frame[0];
  try {
    if (type !== messageTypes.compound && type !== messageTypes.compressed) {
      state.messages.push(readPacketMessage(frame));
      return;
    }
    if (depth === maxPacketDepth) throw new DecodeError("limit", "frames are nested too deeply");
    if (type === messageTypes.compound) decodeCompound(state, frame, depth);
    else decodeCompressed(state, frame, depth);
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    state.errors.push(error);
  }
}

function decodeCompound(state: PacketDecodeState, frame: Bytes, depth: number): void {
  const { parts, truncated } = unpackCompound(frame);
  for (const { end, start } of parts) {
    if (state.errors.length >= maxPacketErrors) return;
    if (state.messages.length >= maxPacketMessages) {
      throw new DecodeError("limit", "packet contains too many messages");
    }
    const cached = findCachedAlive(frame, start, end);
    if (cached === undefined) decodeFrame(state, frame.subarray(start, end), depth + 1);
    else state.messages.push(cached.alive);
  }
  if (truncated) throw new DecodeError("truncated", "compound message part is truncated");
}

function decodeCompressed(state: PacketDecodeState, frame: Bytes, depth: number): void {
  const limit = state.decompressBudgetBytes;
  // A failed decompression uses up the whole budget, because we cannot tell how much work it did.
  state.decompressBudgetBytes = 0;
  const decompressed = decompressFrame(frame, limit);
  state.decompressBudgetBytes = limit - decompressed.length;
  decodeFrame(state, decompressed, depth + 1);
}

function readPacketMessage(frame: Bytes): PacketMessage {
  const type = frame[0];
  if (type === undefined) throw new DecodeError("truncated", "frame is empty");
  if (type === messageTypes.user) return { kind: "user", payload: frame.subarray(1) };
  const message = packetMessageCodecs.read(type, new MsgpackReader(frame, 1));
  if (message === undefined) throw new DecodeError("type", `UDP msg type (${type}) not supported`);
  if (message.kind === "alive") cacheAlive(frame, message);
  return message;
}

/** Returns the cached alive message whose encoding equals the bytes in [`start`, `end`), if any. */
function findCachedAlive(bytes: Bytes, start: number, end: number): CachedAlive | undefined {
  if (bytes[start] !== messageTypes.alive) return undefined;
  const cached = aliveCache.get(hashBytes(bytes, start, end));
  return cached !== undefined && bytesEqualAt(cached.frame, bytes, start, end) ? cached : undefined;
}

function cacheAlive(frame: Bytes, alive: AliveMessage): void {
  if (frame.length > maxCachedFrameBytes) return;
  if (aliveCache.size >= maxCacheEntries) aliveCache.clear();
  aliveCache.set(hashBytes(frame, 0, frame.length), { frame: Uint8Array.from(frame), alive });
}
