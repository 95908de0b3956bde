import type { VivaldiPosition } from "../base/cluster/coordinate-distance.ts";
import type { Bytes } from "../base/units.ts";
import { DecodeError, tryDecode } from "./errors.ts";
import { createArrayLayout, floatLayout, tagMapLayout } from "./field-layouts.ts";
import { MsgpackReader } from "./msgpack-reader.ts";
import {
  type QueryFilter,
  queryFilterCodecs,
  type SerfMessage,
  serfMessageCodecs,
} from "./serf-messages.ts";
import {
  encodeWithLayout,
  type MessageCodecRegistry,
  type MsgpackLayout,
  StructLayout,
} from "./struct.ts";
import { decodeText, encodeText } from "./text.ts";

/** Encodes a Serf message, including its type byte. The caller owns the result. */
export function encodeSerfMessage(message: SerfMessage): Bytes {
  return serfMessageCodecs.encode(message);
}

/** Decodes the payload of a user message or the user state of a push/pull. Throws {@link DecodeError}. */
export function decodeSerfMessage(payload: Bytes): SerfMessage {
  return decodeFrom(serfMessageCodecs, payload, "Serf message");
}

/** Encodes one query filter. The result is never empty. */
export function encodeQueryFilter(filter: QueryFilter): Bytes {
  return queryFilterCodecs.encode(filter);
}

/**
 * Decodes one query filter. Throws {@link DecodeError} if it is malformed or of an unknown type.
 */
export function decodeQueryFilter(bytes: Bytes): QueryFilter {
  return decodeFrom(queryFilterCodecs, bytes, "filter");
}

function decodeFrom<Message extends { readonly kind: string }>(
  table: MessageCodecRegistry<Message>,
  bytes: Bytes,
  description: string,
): Message {
  const type = bytes[0];
  if (type === undefined) throw new DecodeError("truncated", `${description} is empty`);
  const message = table.read(type, new MsgpackReader(bytes, 1));
  if (message === undefined) throw new DecodeError("type", `unknown ${description} type (${type})`);
  return message;
}

/** Magic byte that distinguishes encoded tags from a legacy role. */
const tagsMarker = 0xff;

const firstDelegateVersionWithTags = 3;

/**
 * Encodes tags as memberlist node metadata. Before Serf protocol 3, the metadata holds only the
 * role.
 */
export function encodeTags(tags: ReadonlyMap<string, string>, delegateVersion: number): Bytes {
  if (delegateVersion < firstDelegateVersionWithTags) return encodeText(tags.get("role") ?? "");
  return encodeWithLayout(tagMapLayout, tags, tagsMarker);
}

/**
 * The empty tag map that all members without tags share, because an empty Map is larger than the
 * rest of a member record.
 */
const noTags: ReadonlyMap<string, string> = new Map();

/**
 * Decodes tags from node metadata. Metadata without the magic byte is a legacy role. Never throws:
 * as in Serf, a malformed map yields the tags decoded before the error.
 */
export function decodeTags(meta: Bytes): ReadonlyMap<string, string> {
  if (meta[0] !== tagsMarker) return new Map([["role", decodeText(meta)]]);
  const tags = new Map<string, string>();
  tryDecode((bytes) => tagMapLayout.read(new MsgpackReader(bytes, 1), tags), meta);
  return tags.size === 0 ? noTags : tags;
}

/**
 * The Vivaldi coordinate carried in an ack. All values are in seconds, except for the unitless
 * `error`.
 */
export interface CoordinateMessage extends VivaldiPosition {
  readonly error: number;
}

/**
 * The layout of a coordinate. It accepts any dimensionality and any float, so the receiver must
 * validate the result.
 */
const coordinateLayout: MsgpackLayout<CoordinateMessage> = new StructLayout({
  vec: ["Vec", createArrayLayout(floatLayout)],
  error: ["Error", floatLayout],
  adjustment: ["Adjustment", floatLayout],
  height: ["Height", floatLayout],
});

const pingVersion = 1;

/** Encodes the payload of an ack to a UDP ping. */
export function encodeAckPayload(coordinate: CoordinateMessage): Bytes {
  return encodeWithLayout(coordinateLayout, coordinate, pingVersion);
}

/**
 * Decodes an ack payload. Returns undefined if it is empty or has an unknown version, and throws
 * {@link DecodeError} if it is malformed.
 */
export function decodeAckPayload(payload: Bytes): CoordinateMessage | undefined {
  if (payload[0] !== pingVersion) return undefined;
  return coordinateLayout.read(new MsgpackReader(payload, 1));
}
