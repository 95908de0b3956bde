import { isStringArray } from "../base/json-object.js";
import { formatBlockRecord, type KeptDefaults, parseBlockRecord } from "./file/block-record.js";
import { getAdoptionRecordKey } from "./policy/adoption-record.js";
import type { StateStore } from "./state-store.js";

// An upgrade leaves a pool as the previous release left it, so new defaults apply only to new pools.
// The drivers infer the defaults of an existing pool from its lines, and write them to the block's
// record. The state directory has a copy for the one case in which the block says nothing: it is
// empty, for example because configuration management has reinstalled the file.

/**
 * Returns the defaults that a pool keeps if its block has neither a record nor generated lines.
 * `firstDefaults` are those of version 0.1.
 */
export function recallKeptDefaults(
  store: StateStore,
  pool: string,
  firstDefaults: KeptDefaults,
): KeptDefaults {
  const stored = store.read(getKey(pool));
  if (typeof stored === "string") return parseBlockRecord([stored])?.kept ?? {};
  // Version 0.1 stored no adoption records, and listed the pools that it had written as "taken".
  const taken = store.read("taken");
  const isFromFirstVersion =
    isStringArray(taken) &&
    taken.includes(pool) &&
    store.read(getAdoptionRecordKey(pool)) === undefined;
  return isFromFirstVersion ? firstDefaults : {};
}

export function rememberKeptDefaults(store: StateStore, pool: string, kept: KeptDefaults): void {
  const [line] = formatBlockRecord({ kept, owns: [], adopted: [] });
  if (store.read(getKey(pool)) !== line) store.write(getKey(pool), line);
}

function getKey(pool: string): string {
  return `defaults of ${pool}`;
}
