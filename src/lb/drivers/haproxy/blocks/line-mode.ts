import { weakMemoize } from "../../../../base/collections.js";
import type { HaproxyConfig } from "../../../config/config.js";
import type { ProxyObservation } from "../../../model/state.js";
import type { StateStore } from "../../../model/state-store.js";
import { recallKeptDefaults } from "../../shared/kept-defaults.js";
import { getBackendBehavior } from "../config/backend-behavior.js";
import { findPoolLocation, type HaproxyConfigCache } from "../config/config-cache.js";
import type { ParsedHaproxyConfig, PoolLocation } from "../config/parsed-config.js";
import {
  isDynamicLine,
  isSlot,
  type ServerLine,
  type ServerLineMode,
} from "../config/server-lines.js";
import type { ReloadFallbacks } from "./reload-fallbacks.js";

interface LineModeDeps {
  readonly fallbacks: Pick<ReloadFallbacks, "getReason">;
  readonly configs: Pick<HaproxyConfigCache, "locatePools">;
  readonly stateStore: StateStore;
  hasRuntimeApi(config: ParsedHaproxyConfig): boolean;
  /** Returns true if HAProxy's process is visible. */
  isRunning(): boolean;
}

/** How a pool is updated. */
interface PoolMode {
  readonly mode: ServerLineMode;
  /** Why the pool is updated by reloads although the settings prefer the runtime API. */
  readonly reason?: string;
}

/** Decides how each pool is updated: in slots, dynamically, or ("named") only by reloads. */
export class LineModeSelector {
  readonly #settings: HaproxyConfig;
  readonly #deps: LineModeDeps;
  /**
   * Returns the value of `mode` that a pool keeps from an earlier release, if today's rules could
   * choose another. Switching would rename its servers and change its cookies. Memoised, because
   * inferring it hashes every line of the pool, and each poll asks for it several times.
   */
  readonly findKept = weakMemoize((location: PoolLocation) => {
    const { blockLines, pool, record } = location;
    const lines = location.lines.filter(({ adopted }) => adopted === undefined);
    // Services, and templates that format their own lines, have no block of their own.
    const isUnrecorded = !record && blockLines.size > 0 && lines.length > 0;
    const name = isUnrecorded
      ? this.#inferKeptMode(location, lines)
      : (record?.kept ?? recallKeptDefaults(this.#deps.stateStore, pool, {})).mode;
    const allowed = this.#settings.mode === "auto" ? ["slots", "reload"] : [this.#settings.mode];
    return { mode: allowed.find((candidate) => candidate === name) };
  });

  constructor(settings: HaproxyConfig, deps: LineModeDeps) {
    this.#settings = settings;
    this.#deps = deps;
  }

  select(config: ParsedHaproxyConfig | undefined, pool: string): ServerLineMode {
    const location = findPoolLocation(this.#deps.configs.locatePools(config), pool);
    return location ? this.#resolve(location).mode : this.#selectPreferred(config, []);
  }

  /** Returns the pools that are updated by reloads although the settings prefer the runtime API. */
  listFallbacks(config: ParsedHaproxyConfig): NonNullable<ProxyObservation["reloadFallbacks"]> {
    return this.#deps.configs.locatePools(config).flatMap((location) => {
      const { reason } = this.#resolve(location);
      return reason === undefined ? [] : { pool: location.pool, reason };
    });
  }

  #resolve(location: PoolLocation): PoolMode {
    const kept = this.findKept(location).mode;
    const mode =
      kept === "reload" ? "named" : this.#selectPreferred(location.config, location.lines);
    if (mode === "named") return { mode };
    const limitation = kept === undefined ? findLimitation(location, mode) : undefined;
    const reason = limitation ?? this.#findFailure(location);
    return reason === undefined ? { mode } : { mode: "named", reason };
  }

  #inferKeptMode(location: PoolLocation, lines: readonly ServerLine[]): string | undefined {
    const { mode } = this.#settings;
    if (mode === "dynamic")
      return lines.every(isDynamicLine) && findLimitation(location, mode) ? mode : undefined;
    const isLimited = findLimitation(location, "slots") !== undefined;
    if (lines.some(isSlot)) return isLimited ? "slots" : undefined;
    // A pool that has fallen back to reloads returns to the runtime API when the cause is gone.
    const hasFallenBack = this.#deps.fallbacks.getReason(location) !== undefined;
    return mode === "auto" && !isLimited && !hasFallenBack ? "reload" : undefined;
  }

  #selectPreferred(
    config: ParsedHaproxyConfig | undefined,
    lines: readonly ServerLine[],
  ): ServerLineMode {
    const { mode, pidFile } = this.#settings;
    const { hasRuntimeApi, isRunning } = this.#deps;
    if (mode !== "auto") return mode === "reload" ? "named" : mode;
    if (config === undefined || hasRuntimeApi(config)) return "slots";
    // A master socket is detected only while HAProxy runs, and a restart must not rename servers.
    return !isRunning() && pidFile === undefined && lines.some(isSlot) ? "slots" : "named";
  }

  #findFailure(location: PoolLocation): string | undefined {
    const { fallbacks, hasRuntimeApi, isRunning } = this.#deps;
    if (isRunning() && !hasRuntimeApi(location.config))
      return "HAProxy has neither a stats socket nor a master socket";
    return fallbacks.getReason(location);
  }
}

/** Returns why the backend's settings make the runtime API unsuitable, if they do. */
function findLimitation(location: PoolLocation, mode: ServerLineMode): string | undefined {
  const { forcedPersistence, prefersLowIds } = getBackendBehavior(location);
  if (forcedPersistence !== undefined)
    return `"${forcedPersistence}" keeps sending sticky sessions to a disabled server until it is removed from the config file`;
  if (mode === "dynamic" && prefersLowIds)
    return '"balance first" depends on the server order, which cannot be set through the runtime API';
  return undefined;
}
