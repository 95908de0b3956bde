import type { Bytes } from "../base/units.ts";
import { decryptPayload, encryptionOverheadBytes, encryptPayload } from "./aead.ts";
import { concatBytes, emptyBytes, readUintBE, writeUint32BE } from "./bytes.ts";
import { checkUnlabelled, type PacketSealOptions, type PacketSecurityConfig } from "./envelope.ts";
import { AuthenticationError, DecodeError, tryDecode } from "./errors.ts";
import {
  boolLayout,
  internedBytesLayout,
  ipLayout,
  stringLayout,
  uint16Layout,
  uint32Layout,
  versionVectorLayout,
} from "./field-layouts.ts";
import { resemblesEncryptedStream, resemblesPlaintextFrame } from "./frame-heuristics.ts";
import type { Keyring } from "./keyring.ts";
import {
  maxEncryptedStreamBytes,
  maxPushPullMembers,
  maxStreamBytes,
  maxUserMessageBytes,
  maxUserStateBytes,
} from "./limits.ts";
import { compressFrame, decompressFrame } from "./lzw.ts";
import { MsgpackScanner } from "./msgpack-scanner.ts";
import { sharedMsgpackWriter } from "./msgpack-writer.ts";
import {
  createDecodeLimitError,
  type StreamParser,
  StreamReadBuffer,
} from "./stream-read-buffer.ts";
import { encodeWithLayout, type FieldLayout, StructLayout } from "./struct.ts";
import {
  ackLayout,
  messageTypes,
  type NodeState,
  type PushNodeState,
  pingLayout,
  type StreamMessage,
} from "./swim-messages.ts";

/**
 * Options for encoding a stream message. If compression is enabled, a stream message is always
 * compressed, whereas a packet is compressed only if that makes it smaller.
 */
export type StreamSealOptions = Omit<PacketSealOptions, "checksum">;

/** Reads the member list of a push/pull, which has `count` entries. */
export type MemberListReader = (
  input: StreamReadBuffer,
  count: number,
) => StreamParser<PushNodeState[]>;

const error = new StructLayout({ kind: "error", error: ["Error", stringLayout] });

/**
 * The header that precedes the members in a push/pull. The reader checks the counts against its
 * limits.
 */
export const pushPullHeaderLayout = new StructLayout({
  members: ["Nodes", uint32Layout],
  userStateBytes: ["UserStateLen", uint32Layout],
  join: ["Join", boolLayout],
});

/** The header that precedes a user message on a stream. */
const userHeader = new StructLayout({ payloadBytes: ["UserMsgLen", uint32Layout] });

const states: readonly NodeState[] = ["alive", "suspect", "dead", "left"];

/** An unknown state decodes to undefined, because memberlist skips members in such a state. */
const state: FieldLayout<NodeState | undefined> = {
  zeroValue: "alive",
  write: (writer, value) => writer.int(states.indexOf(value as NodeState)),
  read: (reader) => states[reader.int()],
};

export const pushNodeStateLayout = new StructLayout({
  node: ["Name", stringLayout],
  ip: ["Addr", ipLayout],
  port: ["Port", uint16Layout],
  meta: ["Meta", internedBytesLayout],
  incarnation: ["Incarnation", uint32Layout],
  state: ["State", state],
  versions: ["Vsn", versionVectorLayout],
});

/** Incrementally decodes the single message that a peer sends on a stream. */
export class StreamReader {
  readonly #parser: StreamParser<StreamMessage>;

  constructor(secrets: PacketSecurityConfig, readMembers: MemberListReader = readPushNodeStates) {
    this.#parser = readStream(secrets, readMembers);
    // Run the parser until it waits for the first chunk.
    this.#parser.next();
  }

  /**
   * Consumes the next chunk and takes ownership of it. Returns the message once it is complete;
   * later calls return undefined and ignore their input.
   *
   * Throws {@link DecodeError}, or {@link AuthenticationError} if the stream cannot be decrypted,
   * after which the reader is unusable. If the error has `notifyPeer` set, its message should be
   * sent back in an error frame.
   */
  feed(chunk: Bytes): StreamMessage | undefined {
    return this.#parser.next(chunk).value;
  }
}

/**
 * Strips the encryption and compression from a stream and decodes its message. See {@link
 * openPacket} for datagrams.
 */
function* readStream(
  { keyring }: PacketSecurityConfig,
  readMembers: MemberListReader,
): StreamParser<StreamMessage> {
  const input = new StreamReadBuffer(emptyBytes);
  while (!checkUnlabelled(input.bytes)) yield* input.readChunk();
  const type = (yield* input.readBytes(1))[0] as number;
  if (type === messageTypes.encrypted) {
    if (keyring !== undefined) return yield* readEncrypted(input, keyring, readMembers);
    throw new AuthenticationError(
      "Remote state is encrypted and encryption is not configured",
      resemblesEncryptedStream(input.bytes),
    );
  }
  if (keyring?.verifyIncoming === true) {
    throw new AuthenticationError(
      "Encryption is configured but remote state is not encrypted",
      resemblesPlaintextFrame(input.bytes),
    );
  }
  if (type === messageTypes.compressed) return yield* readCompressed(input, readMembers);
  return yield* readStreamBody(input, type, readMembers);
}

function* readEncrypted(
  input: StreamReadBuffer,
  keyring: Keyring,
  readMembers: MemberListReader,
): StreamParser<StreamMessage> {
  const size = readUintBE(yield* input.readBytes(4), 0, 4);
  if (size > maxEncryptedStreamBytes) {
    throw new DecodeError("limit", `Remote node state is larger than limit (${size})`, true);
  }
  const plaintext = decryptPayload(keyring, yield* input.readBytes(size), encryptionHeader(size));
  return decodeCompleteFrame(
    plaintext[0] === messageTypes.compressed ? decompressStreamFrame(plaintext) : plaintext,
    readMembers,
  );
}

/** Reads a compressed frame whose type byte is the first byte of the stream. */
function* readCompressed(
  input: StreamReadBuffer,
  readMembers: MemberListReader,
): StreamParser<StreamMessage> {
  const scanner = new MsgpackScanner(1);
  for (;;) {
    const complete = scanner.scan(input.bytes);
    if (scanner.position + scanner.pending > maxStreamBytes) {
      throw new DecodeError("limit", "stream exceeds the size limit", true);
    }
    if (complete)
      return decodeCompleteFrame(
        decompressStreamFrame(input.bytes.subarray(0, scanner.position)),
        readMembers,
      );
    yield* input.readChunk();
  }
}

/** Decompresses a frame. As in memberlist, errors are reported to the peer. */
function decompressStreamFrame(frame: Bytes): Bytes {
  const decompressed = tryDecode((bytes) => decompressFrame(bytes, maxStreamBytes), frame);
  if (!(decompressed instanceof DecodeError)) return decompressed;
  throw new DecodeError(decompressed.reason, decompressed.message, true);
}

/** Decodes a frame that is fully buffered, so missing bytes are an error. */
function decodeCompleteFrame(frame: Bytes, readMembers: MemberListReader): StreamMessage {
  const type = frame[0];
  if (type === undefined) throw new DecodeError("truncated", "frame is empty");
  const message = readStreamBody(new StreamReadBuffer(frame.subarray(1)), type, readMembers).next()
    .value;
  if (message === undefined)
    throw new DecodeError("truncated", "frame contains a truncated message");
  return message;
}

/** Decodes the message that follows the `type` byte. The result contains views into the input. */
function* readStreamBody(
  input: StreamReadBuffer,
  type: number,
  readMembers: MemberListReader,
): StreamParser<StreamMessage> {
  switch (type) {
    case messageTypes.pushPull: {
      const header = pushPullHeaderLayout.read(yield* input.readValue());
      if (header.members > maxPushPullMembers)
        throw createDecodeLimitError("members in a push/pull");
      if (header.userStateBytes > maxUserStateBytes)
        throw createDecodeLimitError("bytes of user state");
      const members = yield* readMembers(input, header.members);
      const userState = yield* input.readBytes(header.userStateBytes);
      return { kind: "push-pull", join: header.join, members, userState };
    }
    case messageTypes.user: {
      const { payloadBytes } = userHeader.read(yield* input.readValue());
      if (payloadBytes > maxUserMessageBytes)
        throw createDecodeLimitError("bytes in a user message");
      return { kind: "user", payload: yield* input.readBytes(payloadBytes) };
    }
    case messageTypes.ping:
      return pingLayout.read(yield* input.readValue());
    case messageTypes.ack:
      return ackLayout.read(yield* input.readValue());
    case messageTypes.error:
      return error.read(yield* input.readValue());
    default:
      throw new DecodeError("type", `received invalid msgType (${type})`);
  }
}

/** Reads `count` entries and drops those whose state is unknown, as memberlist does. */
export function* readPushNodeStates(
  input: StreamReadBuffer,
  count: number,
): StreamParser<PushNodeState[]> {
  const members: PushNodeState[] = [];
  for (let index = 0; index < count; index += 1) {
    // `input.readValue()` is inlined here to avoid creating a generator for each member.
    while (!input.hasValue()) yield* input.readChunk();
    const member = pushNodeStateLayout.read(input.takeValue());
    if (member.state !== undefined) members.push(member as PushNodeState);
  }
  return members;
}

/**
 * Returns the type byte and length that precede an encrypted payload. They are also its additional
 * authenticated data.
 */
function encryptionHeader(size: number): Bytes {
  const header = Uint8Array.of(messageTypes.encrypted, 0, 0, 0, 0);
  writeUint32BE(header, 1, size);
  return header;
}

/**
 * Encodes a message for a stream, including compression and encryption. The caller owns the result.
 */
export function encodeStreamMessage(message: StreamMessage, options: StreamSealOptions): Bytes {
  return sealStreamFrame(encodeStreamBody(message), options);
}

/** Applies compression and encryption to an encoded message, as configured in `options`. */
export function sealStreamFrame(body: Bytes, options: StreamSealOptions): Bytes {
  const { compression, keyring, nonce } = options;
  const frame = compression ? compressFrame(body) : body;
  if (keyring?.verifyOutgoing !== true) return frame;
  const header = encryptionHeader(encryptionOverheadBytes + frame.length);
  return concatBytes([header, encryptPayload(keyring, nonce(), frame, header)]);
}

/** Encodes one message as a frame, including the type byte. */
function encodeStreamBody(message: StreamMessage): Bytes {
  switch (message.kind) {
    case "push-pull": {
      const { join, members, userState } = message;
      const header = { join, members: members.length, userStateBytes: userState.length };
      pushPullHeaderLayout.write(sharedMsgpackWriter.begin(messageTypes.pushPull), header);
      for (const member of members) pushNodeStateLayout.write(sharedMsgpackWriter, member);
      sharedMsgpackWriter.raw(userState);
      return sharedMsgpackWriter.finish();
    }
    case "user":
      userHeader.write(sharedMsgpackWriter.begin(messageTypes.user), {
        payloadBytes: message.payload.length,
      });
      sharedMsgpackWriter.raw(message.payload);
      return sharedMsgpackWriter.finish();
    case "ping":
      return encodeWithLayout(pingLayout, message, messageTypes.ping);
    case "ack":
      return encodeWithLayout(ackLayout, message, messageTypes.ack);
    case "error":
      return encodeWithLayout(error, message, messageTypes.error);
  }
}
