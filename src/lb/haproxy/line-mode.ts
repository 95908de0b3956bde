import type { HaproxyConfig } from "../config/config.js";
import type { ProxyObservation } from "../model.js";
import { getBackendBehavior } from "./backend-behavior.js";
import type { HaproxyConfigCache } from "./config-cache.js";
import type { HaproxyEndpoints } from "./haproxy-endpoints.js";
import type { HaproxyLaunchWatcher } from "./launch-info.js";
import type { ParsedHaproxyConfig, PoolLocation } from "./parsed-config.js";
import type { ServerLineMode } from "./pool-lines.js";
import type { ReloadFallbacks } from "./reload-fallbacks.js";
import { parseSlotNumber } from "./slots.js";

interface LineModeDeps {
  readonly configs: Pick<HaproxyConfigCache, "locatePools">;
  readonly endpoints: Pick<HaproxyEndpoints, "querySocket">;
  readonly fallbacks: Pick<ReloadFallbacks, "getReason">;
  readonly launchWatcher: Pick<HaproxyLaunchWatcher, "launch">;
}

/** Decides how each pool is updated: in slots, dynamically, or ("named") only by reloads. */
export class LineModeSelector {
  readonly #settings: HaproxyConfig;
  readonly #deps: LineModeDeps;

  constructor(settings: HaproxyConfig, deps: LineModeDeps) {
    this.#settings = settings;
    this.#deps = deps;
  }

  select(config: ParsedHaproxyConfig | undefined, pool: string): ServerLineMode {
    const location = this.#deps.configs
      .locatePools(config)
      .find((candidate) => candidate.pool === pool);
    const mode = this.#selectPreferred(config, location);
    return config && location && this.#findFallbackReason(config, location, mode) ? "named" : mode;
  }

  /** Returns the pools that are updated by reloads although the settings prefer the runtime API. */
  listFallbacks(config: ParsedHaproxyConfig): NonNullable<ProxyObservation["reloadFallbacks"]> {
    return this.#deps.configs.locatePools(config).flatMap((location) => {
      const reason = this.#findFallbackReason(
        config,
        location,
        this.#selectPreferred(config, location),
      );
      return reason === undefined ? [] : { pool: location.pool, reason };
    });
  }

  #selectPreferred(
    config: ParsedHaproxyConfig | undefined,
    location: PoolLocation | undefined,
  ): ServerLineMode {
    const { mode } = this.#settings;
    const { endpoints, launchWatcher } = this.#deps;
    if (mode !== "auto") return mode === "reload" ? "named" : mode;
    if (config === undefined || endpoints.querySocket(config) !== undefined) return "slots";
    // A master socket is detected only while HAProxy runs, and a restart must not rename servers.
    const keepsSlots =
      launchWatcher.launch.process === undefined &&
      this.#settings.pidFile === undefined &&
      location?.lines.some(({ name }) => parseSlotNumber(name) !== undefined);
    return keepsSlots ? "slots" : "named";
  }

  #findFallbackReason(
    config: ParsedHaproxyConfig,
    location: PoolLocation,
    mode: ServerLineMode,
  ): string | undefined {
    if (mode === "named") return undefined;
    const { endpoints, fallbacks, launchWatcher } = this.#deps;
    const { forcedPersistence, prefersLowIds } = getBackendBehavior(location);
    if (forcedPersistence !== undefined)
      return `"${forcedPersistence}" keeps sending sticky sessions to a disabled server until it is removed from the config file`;
    if (mode === "dynamic" && prefersLowIds)
      return '"balance first" depends on the server order, which cannot be set through the runtime API';
    const isRunning = launchWatcher.launch.process !== undefined;
    if (isRunning && endpoints.querySocket(config) === undefined)
      return "HAProxy has neither a stats socket nor a master socket";
    return fallbacks.getReason(config, location);
  }
}
