import type { FileHandle } from "node:fs/promises";
import { planInPlaceWrites } from "../../system/write-in-place.js";

/** Replaces the contents of an open file of `oldLength` bytes; see {@link planInPlaceWrites}. */
export async function overwrite(
  file: FileHandle,
  content: Buffer,
  oldLength: number,
): Promise<void> {
  for (const { bytes, position } of planInPlaceWrites(content, oldLength)) {
    for (let offset = 0; offset < bytes.length; ) {
      offset += (await file.write(bytes, offset, bytes.length - offset, position + offset))
        .bytesWritten;
    }
    await file.sync();
  }
  await file.truncate(content.length);
  await file.sync();
}

/**
 * Returns true if an interrupted {@link overwrite} of `before` with `intended` can have produced
 * `found`. In that case, each byte comes from one of the two versions, is padding, or is zero
 * because the write never reached the disk.
 */
export function isPartialOverwrite(found: Buffer, before: Buffer, intended: Buffer): boolean {
  const shorter = Math.min(before.length, intended.length);
  if (found.length < shorter || found.length > Math.max(before.length, intended.length))
    return false;
  return found.every(
    (byte, at) =>
      byte === before[at] ||
      byte === intended[at] ||
      byte === 0 ||
      (byte === 0x0a && at >= shorter),
  );
}
