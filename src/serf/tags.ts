import { OperatorError } from "../base/errors.js";
import type { Bytes } from "../base/units.js";
import { maxMetaBytes } from "../wire/limits.js";
import { encodeTags } from "../wire/serf-codec.js";

/** Our own tags as alive claims carry them. Throws {@link OperatorError} if they are too long. */
export function encodeOwnTags(tags: ReadonlyMap<string, string>, delegateVersion: number): Bytes {
  const meta = encodeTags(tags, delegateVersion);
  if (meta.length > maxMetaBytes) {
    throw new OperatorError(`Encoded length of tags exceeds limit of ${maxMetaBytes} bytes`);
  }
  return meta;
}

/** True if both hold the same tags, in whatever order. */
export function sameTags(
  one: ReadonlyMap<string, string>,
  other: ReadonlyMap<string, string>,
): boolean {
  if (one.size !== other.size) return false;
  for (const [name, value] of one) if (other.get(name) !== value) return false;
  return true;
}
