import { setLruEntry } from "../../base/collections.js";
import { runIgnoringOperatorError } from "../../base/errors.js";
import type { BalancerConfig } from "../config/config.js";
import type { HaproxyLaunchWatcher } from "./launch-info.js";
import { ParsedHaproxyConfig, type PoolLocation } from "./parsed-config.js";

/**
 * Size of the parse and validation caches. A reconciliation uses two texts, the old and the new.
 */
export const maxCachedTexts = 4;

/** Parses versions of one config file in the context of the running HAProxy, and caches them. */
export class HaproxyConfigCache {
  readonly #file: string;
  readonly #pools: readonly string[];
  readonly #isFromTemplate: boolean;
  readonly #hasServices: boolean;
  readonly #launchWatcher: HaproxyLaunchWatcher;
  /** LRU cache of parsed texts, with at most {@link maxCachedTexts} entries. */
  readonly #parsed = new Map<string, ParsedHaproxyConfig>();

  constructor(config: BalancerConfig, launchWatcher: HaproxyLaunchWatcher) {
    const { file, pools, services, template } = config;
    this.#file = file;
    this.#pools = pools.map(({ name }) => name);
    this.#isFromTemplate = template !== undefined;
    this.#hasServices = services !== undefined;
    this.#launchWatcher = launchWatcher;
  }

  parse(text: string): ParsedHaproxyConfig {
    const { context } = this.#launchWatcher;
    const cached = this.#parsed.get(text);
    const config = cached?.context === context ? cached : new ParsedHaproxyConfig(text, context);
    setLruEntry(this.#parsed, text, config, maxCachedTexts);
    return config;
  }

  /**
   * Returns the locations of the configured pools and of the services in the file. Throws
   * OperatorError if a configured pool is missing or misplaced.
   */
  requirePools(config: ParsedHaproxyConfig): readonly PoolLocation[] {
    return config.locatePools(this.#pools, this.#file, this.#isFromTemplate, this.#hasServices);
  }

  /** Returns the locations of all pools, or an empty array if any pool is missing from the file. */
  locatePools(config: ParsedHaproxyConfig | undefined): readonly PoolLocation[] {
    return runIgnoringOperatorError(() => config && this.requirePools(config)) ?? [];
  }
}
