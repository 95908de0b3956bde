import type { Bytes } from "../base/units.js";
import { DecodeError, tryDecode } from "./errors.js";
import { fieldCount, fieldsOf, Reader } from "./msgpack-reader.js";
import { type QueryFilter, queryFilters, type SerfMessage, serfMessages } from "./serf-messages.js";
import { encode, type Layout, type MessageTable } from "./struct.js";
import { decodeText, encodeText } from "./text.js";
import { tagMap } from "./values.js";

/** The bytes of one message, type byte included; the caller owns them. */
export function encodeSerfMessage(message: SerfMessage): Bytes {
  return serfMessages.encode(message);
}

/** Decodes the payload of a user message or the user state of a push/pull. Throws {@link DecodeError}. */
export function decodeSerfMessage(payload: Bytes): SerfMessage {
  return decodeFrom(serfMessages, payload, "Serf message");
}

/** One entry of a query's filters; never empty. */
export function encodeFilter(filter: QueryFilter): Bytes {
  return queryFilters.encode(filter);
}

/** Throws {@link DecodeError}, also for kinds that no version of Serf knows. */
export function decodeFilter(bytes: Bytes): QueryFilter {
  return decodeFrom(queryFilters, bytes, "filter");
}

function decodeFrom<One extends { readonly kind: string }>(
  table: MessageTable<One>,
  bytes: Bytes,
  what: string,
): One {
  const type = bytes[0];
  if (type === undefined) throw new DecodeError("truncated", `${what} is empty`);
  const message = table.read(type, new Reader(bytes, 1));
  if (message === undefined) throw new DecodeError("type", `${what} type (${type}) is not known`);
  return message;
}

/** What stands before encoded tags, and before nothing else. */
const tagsMarker = 0xff;

const firstDelegateVersionWithTags = 3;

/** The meta of a member; before protocol 3 that is its role alone. */
export function encodeTags(tags: ReadonlyMap<string, string>, delegateVersion: number): Bytes {
  if (delegateVersion < firstDelegateVersionWithTags) return encodeText(tags.get("role") ?? "");
  return encode(tagMap, tags, tagsMarker);
}

/** All members without tags share it: an empty map takes more than the rest of a member. */
const noTags: ReadonlyMap<string, string> = new Map();

/**
 * The tags in a member's meta; if that has no marker, all of it is the role. Never throws: of a
 * broken map the tags before the fault count, as in Serf.
 */
export function decodeTags(meta: Bytes): ReadonlyMap<string, string> {
  if (meta[0] !== tagsMarker) return new Map([["role", decodeText(meta)]]);
  const tags = new Map<string, string>();
  tryDecode((bytes) => tagMap.read(new Reader(bytes, 1), tags), meta);
  return tags.size === 0 ? noTags : tags;
}

/** The coordinate in a ping ack, in seconds. */
export interface CoordinateMessage {
  readonly vec: readonly number[];
  readonly error: number;
  readonly adjustment: number;
  readonly height: number;
}

const coordinateFields = fieldsOf("Vec", "Error", "Adjustment", "Height");

/**
 * Written and read by hand, as each ack has one.
 * Any number of dimensions and any float: whether it is sane is for the receiver to say.
 */
const coordinateLayout: Layout<CoordinateMessage> = {
  write(writer, { adjustment, error, height, vec }) {
    writer.map(4);
    writer.key("Adjustment").float(adjustment);
    writer.key("Error").float(error);
    writer.key("Height").float(height);
    writer.key("Vec").array(vec.length);
    for (const component of vec) writer.float(component);
  },
  read(reader) {
    const vec: number[] = [];
    let error = 0;
    let adjustment = 0;
    let height = 0;
    const struct = reader.struct();
    for (let index = 0; index < fieldCount(struct); index += 1) {
      const name = reader.field(coordinateFields, struct, index)?.name;
      if (name === "Vec") {
        vec.length = 0;
        for (let left = reader.array() ?? 0; left > 0; left -= 1) vec.push(reader.float());
      } else if (name === "Error") error = reader.float();
      else if (name === "Adjustment") adjustment = reader.float();
      else if (name === "Height") height = reader.float();
      else reader.skip();
    }
    return { vec, error, adjustment, height };
  },
};

const pingVersion = 1;

/** The payload of an ack to a ping over UDP. */
export function encodeAckPayload(coordinate: CoordinateMessage): Bytes {
  return encode(coordinateLayout, coordinate, pingVersion);
}

/** Undefined for no payload and for versions that we do not know; throws {@link DecodeError}. */
export function decodeAckPayload(payload: Bytes): CoordinateMessage | undefined {
  if (payload[0] !== pingVersion) return undefined;
  return coordinateLayout.read(new Reader(payload, 1));
}
