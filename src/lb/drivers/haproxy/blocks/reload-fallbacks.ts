import { weakMemoize } from "../../../../base/collections.js";
import * as json from "../../../../base/json/json-schema.js";
import type { BalancerConfig } from "../../../config/config.js";
import { findPoolConfig } from "../../../config/service-pools.js";
import type { StateStore } from "../../../model/state-store.js";
import { hashText } from "../../../model/text-hash.js";
import type { ConfigSection, ParsedHaproxyConfig, PoolLocation } from "../config/parsed-config.js";

type Fallback = json.Infer<typeof fallbackSchema>;

/** Why a pool is updated by reloads, and the circumstances in which the runtime API failed. */
const fallbackSchema = json.object({
  reason: json.string,
  /** Hash of the settings that can make HAProxy refuse a command. */
  settings: json.string,
  version: json.string,
});

/**
 * Remembers the pools that the runtime API has failed to update, also across restarts. A pool tries
 * the runtime API again when HAProxy's version or the relevant settings change.
 */
export class ReloadFallbacks {
  readonly #config: BalancerConfig;
  readonly #store: StateStore;
  /** The stored records, with one entry per pool that has been looked up. */
  readonly #records = new Map<string, Fallback | undefined>();
  readonly #getHashes = weakMemoize((_: ParsedHaproxyConfig) => new Map<string, string>());

  constructor(config: BalancerConfig, store: StateStore) {
    this.#config = config;
    this.#store = store;
  }

  /** Returns why the runtime API has failed for a pool, or undefined if it has not. */
  getReason(config: ParsedHaproxyConfig, location: PoolLocation): string | undefined {
    const record = this.#read(location.pool);
    if (record === undefined) return undefined;
    return record.settings === this.#hashSettings(config, location) ? record.reason : undefined;
  }

  add(config: ParsedHaproxyConfig, location: PoolLocation, version: string, reason: string): void {
    this.#write(location.pool, { reason, settings: this.#hashSettings(config, location), version });
  }

  /**
   * Clears the failures of retired services, and those recorded for a different HAProxy version.
   */
  prune(version: string, locations: readonly PoolLocation[]): void {
    const pools = new Set(locations.map(({ pool }) => pool));
    for (const pool of new Set([...pools, ...this.#records.keys()])) {
      const record = this.#read(pool);
      if (record !== undefined && (record.version !== version || !pools.has(pool)))
        this.#write(pool, undefined);
      if (!pools.has(pool)) this.#records.delete(pool);
    }
  }

  #read(pool: string): Fallback | undefined {
    if (!this.#records.has(pool))
      this.#records.set(pool, fallbackSchema.parse(this.#store.read(getKey(pool))));
    return this.#records.get(pool);
  }

  #write(pool: string, fallback: Fallback | undefined): void {
    this.#records.set(pool, fallback);
    this.#store.write(getKey(pool), fallback ?? null);
  }

  /**
   * Hashes the balancer's settings, the `global` sections, and the backend with its defaults. Server
   * lines are left out, because they change with the members.
   */
  #hashSettings(config: ParsedHaproxyConfig, { pool, section }: PoolLocation): string {
    const hashes = this.#getHashes(config);
    const cached = hashes.get(pool);
    if (cached !== undefined) return cached;
    const sections = [...config.listSections("global")];
    for (let scope: ConfigSection | undefined = section; scope; scope = scope.defaults)
      sections.push(scope);
    const directives = sections
      .flatMap((scope) => scope.directives.map(({ words }) => words))
      .filter(([keyword]) => keyword !== "server");
    const options = findPoolConfig(this.#config, pool)?.serverOptions;
    const hash = hashText(JSON.stringify([this.#config.proxy, options, directives]));
    hashes.set(pool, hash);
    return hash;
  }
}

function getKey(pool: string): string {
  return `reload fallback of ${pool}`;
}
