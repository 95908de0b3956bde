import { getSlotOptions, isFreeSlot, minSlots, parseUnrecordedSlot } from "./server-lines.ts";

/**
 * Returns the slots of a block without a record. Only a free slot shows that an earlier release has
 * written the block, and its slots all have the same options. Without one, the lines stay static
 * until their members are known; see `blocks/migrate.ts`.
 */
export function listProvenSlots(texts: readonly string[]): readonly string[] {
  const slots = texts.flatMap((text) => parseUnrecordedSlot(text) ?? []);
  const free = slots.find(isFreeSlot);
  if (free === undefined || slots.length < minSlots) return [];
  const options = getSlotOptions(free);
  return slots.filter((slot) => getSlotOptions(slot) === options).map(({ name }) => name);
}
