// What the first byte of a MessagePack value says about its extent. Gossip and RPC both find the end of
// a value by it, before they decode anything.

/** The one first byte that begins no value. */
export const unusedTag = 0xc1;

/** The body of the tags ca to d8: floats, unsigned and signed integers, fixed ext with its type. */
const fixedBytes = [4, 8, 1, 2, 4, 8, 1, 2, 4, 8, 2, 3, 5, 9, 17];

/** How many bytes after `tag` hold a length: bin, ext, str, array and map with a header of their own. */
export function lengthWidth(tag: number): number {
  if (tag >= 0xc4 && tag <= 0xc9) return 1 << ((tag - 0xc4) % 3);
  if (tag >= 0xd9 && tag <= 0xdb) return 1 << (tag - 0xd9);
  if (tag === 0xdc || tag === 0xde) return 2;
  return tag === 0xdd || tag === 0xdf ? 4 : 0;
}

/** How many values follow the head of a map or an array; `length` is what the bytes after the tag say. */
export function valuesIn(tag: number, length: number): number {
  if (tag >= 0x80 && tag <= 0x8f) return 2 * (tag & 0x0f);
  if (tag >= 0x90 && tag <= 0x9f) return tag & 0x0f;
  if (tag === 0xdc || tag === 0xdd) return length;
  return tag === 0xde || tag === 0xdf ? 2 * length : 0;
}

/** How many bytes follow the tag and its `length`; none for a map or an array. */
export function bodyBytes(tag: number, length: number): number {
  if (tag >= 0xa0 && tag <= 0xbf) return tag & 0x1f;
  if (tag >= 0xca && tag <= 0xd8) return fixedBytes[tag - 0xca] as number;
  if (tag >= 0xdc) return 0;
  return isExtension(tag) ? 1 + length : length;
}

export function isString(tag: number): boolean {
  return (tag >= 0xa0 && tag <= 0xbf) || (tag >= 0xd9 && tag <= 0xdb);
}

export function isExtension(tag: number): boolean {
  return (tag >= 0xc7 && tag <= 0xc9) || (tag >= 0xd4 && tag <= 0xd8);
}
