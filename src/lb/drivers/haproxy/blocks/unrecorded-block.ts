import type { PoolConfig } from "../../../config/config.js";
import { type DesiredPool, getServerKey, type StaticServer } from "../../../model/state.js";
import { matchLinesToMembers } from "../../../model/unrecorded-lines.js";
import { getSlotOptions, parseUnrecordedSlot } from "../config/owned-lines.js";
import type { PoolLocation } from "../config/parsed-config.js";
import { minSlots, parseSlotNumber } from "../config/server-lines.js";
import { getOptionValue } from "../config/server-options.js";
import { type BlockEntry, listBlockEntries } from "./block-entries.js";

// A block of slots from a release before 0.3 has no record. If it also has no free slot, it cannot be
// told from a hand-written block, so its lines are static until the members that they name claim them.

/** Returns the {@link StaticServer.line} of each static server that is a slot of an earlier release. */
export function recognizeSlots(
  location: PoolLocation,
  pool: DesiredPool,
  { serverOptions, weightTag }: Pick<PoolConfig, "serverOptions" | "weightTag">,
): ReadonlySet<StaticServer["line"]> {
  const slots = listBlockEntries(location).flatMap((entry) => {
    if (entry.kind !== "static" || location.record !== undefined) return [];
    const line = parseUnrecordedSlot(entry.text);
    return line ? { ...line, weight: line.weight ?? 0, text: entry.server.line } : [];
  });
  const [first] = slots;
  if (first === undefined || slots.length < minSlots) return new Set();
  const numbers = slots.map(({ name }) => parseSlotNumber(name) ?? 0);
  const options = serverOptions ?? getSlotOptions(first);
  const isRegular = slots.every(
    (slot, index) =>
      (numbers[index] ?? 0) > (numbers[index - 1] ?? 0) &&
      getSlotOptions(slot) === options &&
      (getOptionValue(slot.options, "cookie") ?? slot.name) === slot.name,
  );
  return new Set(
    isRegular ? matchLinesToMembers(slots, pool, weightTag).map(({ text }) => text) : [],
  );
}

/** Turns the static lines that members have claimed without inheriting from them into slots. */
export function takeOverSlots(location: PoolLocation, pool: DesiredPool): readonly BlockEntry[] {
  const entries = listBlockEntries(location);
  if (location.record !== undefined) return entries;
  const kept = new Set(pool.staticServers?.map(({ line }) => line));
  const owners = pool.servers.filter(({ inheritedOptions }) => inheritedOptions === undefined);
  const keys = new Set(owners.map(getServerKey));
  return entries.map((entry) => {
    if (entry.kind !== "static" || kept.has(entry.server.line)) return entry;
    const line = parseUnrecordedSlot(entry.text);
    return line && keys.has(getServerKey(line)) ? { kind: "generated", line } : entry;
  });
}
