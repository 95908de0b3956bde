import { OperatorError } from "../base/errors.ts";
import type { Bytes } from "../base/units.ts";
import { maxMetaBytes } from "../wire/limits.ts";
import { encodeTags } from "../wire/serf-codec.ts";

/**
 * Encodes the local tags as node metadata. Throws {@link OperatorError} if they exceed the size
 * limit.
 */
export function encodeLocalTags(tags: ReadonlyMap<string, string>, delegateVersion: number): Bytes {
  const meta = encodeTags(tags, delegateVersion);
  if (meta.length > maxMetaBytes) {
    throw new OperatorError(`Encoded length of tags exceeds limit of ${maxMetaBytes} bytes`);
  }
  return meta;
}

/** Returns true if both maps contain the same tags, regardless of order. */
export function tagsEqual(a: ReadonlyMap<string, string>, b: ReadonlyMap<string, string>): boolean {
  if (a.size !== b.size) return false;
  for (const [name, value] of a) if (b.get(name) !== value) return false;
  return true;
}
