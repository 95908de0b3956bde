import { isStringArray } from "../../../base/json/json-object.js";
import {
  type BlockRecord,
  formatBlockRecord,
  type KeptDefaults,
  parseBlockRecord,
} from "../../blocks/block-record.js";
import type { BalancerConfig } from "../../config/config.js";
import { findPoolConfig, getServiceName } from "../../config/service-pools.js";
import type { DesiredPool } from "../../model/desired-state.js";
import type { LiveServer } from "../../model/live-state.js";
import type { StateStore } from "../../model/state-store.js";
import type { WrittenServer } from "../../model/unrecorded-lines.js";
import {
  defaultWeight,
  inferKeptWeight,
  type ScaledPool,
  scalePoolWeights,
  type WeightContext,
} from "../../model/weights.js";
import { getAdoptionRecordKey } from "../../policy/adoption-record.js";

// An upgrade leaves a pool as the previous release left it, so new defaults apply only to new pools.
// The drivers infer the defaults of an existing pool from its lines, and write them to the block's
// record. The state directory has a copy for the one case in which the block says nothing: it is
// empty, for example because configuration management has reinstalled the file.

/** What the lines that an earlier release has generated show about its defaults. */
export interface EarlierLines extends Omit<KeptDefaults, "weight"> {
  readonly written: readonly WrittenServer[];
  /** Whether the lines may be from version 0.1, which wrote nominal weights. */
  readonly mayBeNominal: boolean;
}

/** What a driver knows about one pool's block and the backend or upstream around it. */
interface BlockFacts extends Omit<WeightContext, "settings" | "keptWeight"> {
  readonly record: BlockRecord | undefined;
  /** Whether another pool is in the same backend or upstream. */
  readonly hasOtherPools: boolean;
  /** The options that version 0.1 wrote by default. */
  readonly firstOptions?: readonly string[];
  /** Reads a block without a record. Returns undefined if it has no generated lines. */
  readEarlierLines(): EarlierLines | undefined;
  /** Returns those of the driver's own defaults that still apply. */
  select(found: KeptDefaults): KeptDefaults;
}

/** Converts the weights of a balancer's pools to the proxy's scale, and back. */
export class PoolScaler {
  readonly #config: BalancerConfig;
  readonly #store: StateStore;
  /** The scale with which each pool was last rendered. */
  readonly #scales = new Map<string, ScaledPool>();

  constructor(config: BalancerConfig, store: StateStore) {
    this.#config = config;
    this.#store = store;
  }

  /**
   * Finds the defaults that a pool keeps in its record, its lines or the saved state, and converts
   * its weights with them.
   */
  scale(pool: DesiredPool, block: BlockFacts): { scaled: DesiredPool; kept: KeptDefaults } {
    const { weight, weightTag = "" } = findPoolConfig(this.#config, pool.name) ?? {};
    // Scaling each of several pools in one backend would change their shares of the traffic.
    const fixedWeight = weight ?? (block.hasOtherPools ? defaultWeight : undefined);
    const context = { ...block, settings: { weight: fixedWeight, weightTag } };
    const inferDefaults = (): KeptDefaults => {
      const firstDefaults = { weight: defaultWeight, options: block.firstOptions };
      const recalled = recallKeptDefaults(this.#store, pool.name, firstDefaults);
      const lines = block.readEarlierLines();
      if (lines === undefined) return recalled;
      if (lines.written.length === 0) return { ...lines, weight: recalled.weight };
      return {
        ...lines,
        weight: inferKeptWeight(pool, context, lines.written, lines.mayBeNominal),
      };
    };
    // Services came with today's defaults.
    const isService = getServiceName(this.#config, pool.name) !== undefined;
    const found = block.record?.kept ?? (isService ? {} : inferDefaults());
    const kept = {
      weight: weight === undefined ? found.weight : undefined,
      ...block.select(found),
    };
    const key = getKey(pool.name);
    const [line] = formatBlockRecord({ kept, owns: [], adopted: [] });
    if (!isService && this.#store.read(key) !== line) this.#store.write(key, line);
    const scale = scalePoolWeights(pool, { ...context, keptWeight: kept.weight });
    this.#scales.set(pool.name, scale);
    return { scaled: scale.pool, kept };
  }

  /** Forgets the scales of the matching pools, whose weights then count as nominal. */
  forget(matches: (pool: string) => boolean): void {
    for (const pool of this.#scales.keys()) if (matches(pool)) this.#scales.delete(pool);
  }

  /** Adds the server's weight on the scale of the desired state. */
  addNominalWeight(server: LiveServer): LiveServer {
    const scale = this.#scales.get(server.pool);
    // The new property comes first, because V8 in Node.js 20 creates a separate hidden class for
    // every object that gains a property after a spread. That dominates the cost of a poll.
    return scale ? { nominalWeight: scale.toNominalWeight(server), ...server } : server;
  }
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
