import { freeSlotAddress, generatedServerNamePattern, type ServerLine } from "./server-lines.js";
import { parseSlotNumber } from "./slots.js";

/**
 * Returns true if gossipd, in this or an earlier version, wrote the line. The name alone is not
 * sufficient, because operators also choose names such as `s01`. A line for a member always has a
 * weight and the member's name in a comment.
 */
export function isManagedLine(line: ServerLine): boolean {
  const { adopted, disabled, ip, name, node, port, weight } = line;
  if (adopted !== undefined) return true;
  const isMemberLine = weight !== undefined && node !== undefined;
  if (parseSlotNumber(name) === undefined)
    return isMemberLine && name.startsWith(`${node}-`) && generatedServerNamePattern.test(name);
  const isFree = ip === freeSlotAddress.ip && port === freeSlotAddress.port;
  return isMemberLine || isFree || (disabled && weight !== undefined);
}
