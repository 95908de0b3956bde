import { defaultResponseSizeLimit } from "../base/cluster/response-size.ts";
import type { Bytes } from "../base/units.ts";

/** A key list response without its list: the field names, the primary key and a 128-byte member name. */
const envelopeBytes = 280;

/** The longest key in base64, with its MessagePack header. */
const maxListedKeyBytes = 47;

/** During a rotation, another member can have keys that this agent lacks. */
const maxUnknownKeys = 2;

/**
 * Whether a Serf member with these keys is sure to survive a request to list them. Serf 0.9.4 panics
 * if its list does not fit in a response (internal_query.go, keyListResponseWithCorrectSize). Its
 * limit is assumed to be the lower of the default and this agent's.
 */
export function canSerfListKeys(keys: readonly Bytes[], responseLimitBytes: number): boolean {
  const responseBytes = envelopeBytes + (keys.length + maxUnknownKeys) * maxListedKeyBytes;
  return responseBytes <= Math.min(responseLimitBytes, defaultResponseSizeLimit);
}
