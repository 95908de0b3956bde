import { utf8Length } from "../text/utf8-length.ts";

/** Serf's default for `query_response_size_limit`. */
export const defaultResponseSizeLimit = 1_024;

/**
 * Maximum size of an encoded query response without its payload and its sender's name: the message
 * type, the field names, the numbers and two length prefixes.
 */
const envelopeBytes = 51;

/** Returns how large a payload `responder` can send in a direct response of at most `limit` bytes. */
export function getResponseCapacityBytes(
  responder: string,
  limit: number = defaultResponseSizeLimit,
): number {
  return limit - envelopeBytes - utf8Length(responder);
}
