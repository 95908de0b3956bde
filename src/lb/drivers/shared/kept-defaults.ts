import { isStringArray } from "../../../base/json/json-object.js";
import {
  type BlockRecord,
  formatBlockRecord,
  type KeptDefaults,
  parseBlockRecord,
} from "../../blocks/block-record.js";
import type { BalancerConfig } from "../../config/config.js";
import { findPoolConfig, getServiceName } from "../../config/service-pools.js";
import type { StateStore } from "../../model/state-store.js";
import { getAdoptionRecordKey } from "../../policy/adoption-record.js";

// An upgrade leaves a pool as the previous release left it, so new defaults apply only to new pools.
// The drivers infer the defaults of an existing pool from its lines, and write them to the block's
// record. The state directory has a copy for the one case in which the block says nothing: it is
// empty, for example because configuration management has reinstalled the file.

/** What a driver knows about the defaults of one pool. */
interface KeptDefaultsSource {
  readonly record: BlockRecord | undefined;
  /** The defaults of version 0.1. */
  readonly firstDefaults: KeptDefaults;
  /** Returns the defaults with which the block's lines were written, or else `recalled`. */
  infer(recalled: KeptDefaults): KeptDefaults;
  /** Returns those of the driver's own defaults that still apply. */
  select(found: KeptDefaults): KeptDefaults;
}

/** Returns the defaults that a pool keeps, from its record, its lines or the saved state. */
export function resolveKeptDefaults(
  config: BalancerConfig,
  store: StateStore,
  pool: string,
  { record, firstDefaults, infer, select }: KeptDefaultsSource,
): KeptDefaults {
  // Services came with today's defaults.
  const isService = getServiceName(config, pool) !== undefined;
  const found =
    record?.kept ?? (isService ? {} : infer(recallKeptDefaults(store, pool, firstDefaults)));
  const hasWeight = findPoolConfig(config, pool)?.weight !== undefined;
  const kept = { weight: hasWeight ? undefined : found.weight, ...select(found) };
  const [line] = formatBlockRecord({ kept, owns: [], adopted: [] });
  if (!isService && store.read(getKey(pool)) !== line) store.write(getKey(pool), line);
  return kept;
}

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

function getKey(pool: string): string {
  return `defaults of ${pool}`;
}
