// Helpers that derive the size of a MessagePack value from its first byte (the tag). Both gossip
// and RPC use them to find the end of a value before decoding it.

/** The only tag that MessagePack reserves as "never used". */
export const neverUsedMsgpackTag = 0xc1;

/**
 * Body sizes for tags 0xca to 0xd8: floats, unsigned and signed integers, and fixext including its
 * type byte.
 */
const fixedBytes = [4, 8, 1, 2, 4, 8, 1, 2, 4, 8, 2, 3, 5, 9, 17];

/** Returns the size of the length field that follows `tag`, or 0 if the type has none. */
export function getMsgpackLengthFieldBytes(tag: number): number {
  if (tag >= 0xc4 && tag <= 0xc9) return 1 << ((tag - 0xc4) % 3);
  if (tag >= 0xd9 && tag <= 0xdb) return 1 << (tag - 0xd9);
  if (tag === 0xdc || tag === 0xde) return 2;
  return tag === 0xdd || tag === 0xdf ? 4 : 0;
}

/**
 * Returns the number of values nested directly in a map or array. `length` is the value of the
 * length field.
 */
export function countMsgpackNestedValues(tag: number, length: number): number {
  if (tag >= 0x80 && tag <= 0x8f) return 2 * (tag & 0x0f);
  if (tag >= 0x90 && tag <= 0x9f) return tag & 0x0f;
  if (tag === 0xdc || tag === 0xdd) return length;
  return tag === 0xde || tag === 0xdf ? 2 * length : 0;
}

/**
 * Returns the number of bytes that follow the tag and length field. Maps and arrays have no body.
 */
export function getMsgpackBodyBytes(tag: number, length: number): number {
  if (tag >= 0xa0 && tag <= 0xbf) return tag & 0x1f;
  if (tag >= 0xca && tag <= 0xd8) return fixedBytes[tag - 0xca] as number;
  if (tag >= 0xdc) return 0;
  return isMsgpackExtensionTag(tag) ? 1 + length : length;
}

export function isMsgpackStringTag(tag: number): boolean {
  return (tag >= 0xa0 && tag <= 0xbf) || (tag >= 0xd9 && tag <= 0xdb);
}

export function isMsgpackExtensionTag(tag: number): boolean {
  return (tag >= 0xc7 && tag <= 0xc9) || (tag >= 0xd4 && tag <= 0xd8);
}
