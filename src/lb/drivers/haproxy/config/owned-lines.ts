import type { BlockRecord } from "../../../blocks/block-record.js";
import {
  formatSlotName,
  hasFreeSlotAddress,
  hasGeneratedName,
  minSlots,
  parseServerLine,
  parseServerLines,
  parseSlotNumber,
  type ServerLine,
} from "./server-lines.js";
import { removeOptions } from "./server-options.js";

// gossipd owns the lines that the block's record lists, and the lines whose comment says that they
// were adopted or whose name ends with gossipd's hash. The shape of a line proves nothing, because
// operators also name their servers `s01` and put a word in a comment.

/** Returns the lines of a managed block that gossipd owns. */
export function listOwnLines(
  texts: readonly string[],
  record: BlockRecord | undefined,
): readonly ServerLine[] {
  const names = new Set(record ? record.owns.flatMap(expandSlotRange) : listProvenSlots(texts));
  return parseServerLines(texts).filter(
    (line) => line.adopted !== undefined || names.has(line.name) || hasGeneratedName(line),
  );
}

/** Returns the {@link BlockRecord.owns} of generated lines, with consecutive slots as a range. */
export function formatOwnedNames(lines: readonly ServerLine[]): readonly string[] {
  const names = lines.map(({ name }) => name);
  const follows = (index: number): boolean =>
    parseSlotNumber(names[index] ?? "") === (parseSlotNumber(names[index - 1] ?? "") ?? -1) + 1;
  let first = "";
  return names.flatMap((name, index) => {
    if (!follows(index)) first = name;
    if (follows(index + 1)) return [];
    return first === name ? name : `${first}..${name}`;
  });
}

/** Parses a line that is formatted exactly as releases without block records wrote a slot. */
export function parseUnrecordedSlot(text: string): ServerLine | undefined {
  const line = parseServerLine(text);
  if (line === undefined || parseSlotNumber(line.name) === undefined) return undefined;
  // A disabled slot may have lost the name of its member.
  const format = /^\s*server \S+ \S+ weight \d+ (?:[^#]*# \S+|(?:[^#]* )?disabled)$/;
  return isFreeSlot(line) || format.test(text) ? line : undefined;
}

/** Recognises gossipd's lines in the services block, which has no record. */
export function isGeneratedText(text: string): boolean {
  const line = parseServerLine(text);
  return parseUnrecordedSlot(text) !== undefined || (line !== undefined && hasGeneratedName(line));
}

/** Returns the options of a slot without its cookie, which leaves those that all slots share. */
export function getSlotOptions({ options }: ServerLine): string {
  return removeOptions(options, ["cookie"]);
}

function isFreeSlot(line: ServerLine): boolean {
  return line.disabled && hasFreeSlotAddress(line);
}

function expandSlotRange(item: string): readonly string[] {
  const [first, last] = item.split("..").map(parseSlotNumber);
  if (first === undefined || last === undefined) return [item];
  return Array.from({ length: last - first + 1 }, (_, index) => formatSlotName(first + index));
}

/**
 * Returns the slots of a block without a record. Only a free slot shows that an earlier release has
 * written the block, and its slots all have the same options. Without one, the lines stay static
 * until their members are known; see `recognizeSlots`.
 */
function listProvenSlots(texts: readonly string[]): readonly string[] {
  const slots = texts.flatMap((text) => parseUnrecordedSlot(text) ?? []);
  const free = slots.find(isFreeSlot);
  if (free === undefined || slots.length < minSlots) return [];
  const options = getSlotOptions(free);
  return slots.filter((slot) => getSlotOptions(slot) === options).map(({ name }) => name);
}
