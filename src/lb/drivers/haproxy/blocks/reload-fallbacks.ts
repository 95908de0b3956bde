import * as json from "../../../../base/json/json-schema.js";
import type { BalancerConfig } from "../../../config/config.js";
import { findPoolConfig } from "../../../config/service-pools.js";
import type { StateStore } from "../../../model/state-store.js";
import { hashText } from "../../../model/text-hash.js";
import {
  listScopes,
  type ParsedHaproxyConfig,
  type PoolLocation,
} from "../config/parsed-config.js";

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
  /** The pools that the file had at the last call of {@link prune}. */
  #pools: ReadonlySet<string> = new Set();

  constructor(config: BalancerConfig, store: StateStore) {
    this.#config = config;
    this.#store = store;
  }

  /** Returns why the runtime API has failed for a pool, or undefined if it has not. */
  getReason(location: PoolLocation): string | undefined {
    const record = this.#read(location.pool);
    return record && record.settings === this.#hashSettings(location) ? record.reason : undefined;
  }

  add(_: ParsedHaproxyConfig, location: PoolLocation, version: string, reason: string): void {
    const fallback: Fallback = { reason, settings: this.#hashSettings(location), version };
    this.#store.write(getKey(location.pool), fallback);
  }

  /**
   * Clears the failures of retired services, and those recorded for a different HAProxy version.
   */
  prune(version: string, locations: readonly PoolLocation[]): void {
    const pools = new Set(locations.map(({ pool }) => pool));
    for (const pool of new Set([...pools, ...this.#pools])) {
      const record = this.#read(pool);
      if (record !== undefined && (record.version !== version || !pools.has(pool)))
        this.#store.write(getKey(pool), null);
    }
    this.#pools = pools;
  }

  #read(pool: string): Fallback | undefined {
    return fallbackSchema.parse(this.#store.read(getKey(pool)));
  }

  /**
   * Hashes the balancer's settings, the `global` sections, and the backend with its defaults. Server
   * lines are left out, because they change with the members.
   */
  #hashSettings({ config, pool, section }: PoolLocation): string {
    const directives = [...config.listSections("global"), ...listScopes(section)]
      .flatMap((scope) => scope.directives.map(({ words }) => words))
      .filter(([keyword]) => keyword !== "server");
    const options = findPoolConfig(this.#config, pool)?.serverOptions;
    return hashText(JSON.stringify([this.#config.proxy, options, directives]));
  }
}

function getKey(pool: string): string {
  return `reload fallback of ${pool}`;
}
