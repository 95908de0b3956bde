/**
 * Returns true if an interrupted `overwrite` of `before` with `intended` can have produced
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
