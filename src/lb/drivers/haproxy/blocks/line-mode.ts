import type { HaproxyConfig } from "../../../config/config.js";
import type { ProxyObservation } from "../../../model/state.js";
import type { StateStore } from "../../../model/state-store.js";
import { recallKeptDefaults } from "../../shared/kept-defaults.js";
import { getBackendBehavior } from "../config/backend-behavior.js";
import { findPoolLocation, type HaproxyConfigCache } from "../config/config-cache.js";
import type { ParsedHaproxyConfig, PoolLocation } from "../config/parsed-config.js";
import {
  hasGeneratedName,
  listDynamicSalts,
  parseSlotNumber,
  type ServerLine,
  type ServerLineMode,
} from "../config/server-lines.js";
import type { ReloadFallbacks } from "./reload-fallbacks.js";

interface LineModeDeps {
  readonly configs: Pick<HaproxyConfigCache, "locatePools">;
  readonly fallbacks: Pick<ReloadFallbacks, "getReason">;
  readonly stateStore: StateStore;
  hasRuntimeApi(config: ParsedHaproxyConfig): boolean;
  /** Returns true if HAProxy's process is visible. */
  isRunning(): boolean;
}

/** Decides how each pool is updated: in slots, dynamically, or ("named") only by reloads. */
export class LineModeSelector {
  readonly #settings: HaproxyConfig;
  readonly #deps: LineModeDeps;
  /** Inferring a kept mode hashes every line of the pool, and each poll asks for it several times. */
  readonly #keptModes = new WeakMap<PoolLocation, HaproxyConfig["mode"] | undefined>();

  constructor(settings: HaproxyConfig, deps: LineModeDeps) {
    this.#settings = settings;
    this.#deps = deps;
  }

  select(config: ParsedHaproxyConfig | undefined, pool: string): ServerLineMode {
    const location = findPoolLocation(this.#deps.configs.locatePools(config), pool);
    if (config === undefined || location === undefined)
      return this.#selectPreferred(config, location);
    const { mode, reason } = this.#resolve(config, location);
    return reason === undefined ? mode : "named";
  }

  /**
   * Returns the value of `mode` that a pool keeps from an earlier release, if today's rules could
   * choose another. Switching would rename its servers and change its cookies.
   */
  findKeptMode(
    config: ParsedHaproxyConfig,
    location: PoolLocation,
  ): HaproxyConfig["mode"] | undefined {
    if (this.#keptModes.has(location)) return this.#keptModes.get(location);
    const { blockLines, pool, record } = location;
    const isGenerated = ({ adopted }: ServerLine): boolean => adopted === undefined;
    // Services, and templates that format their own lines, have no block of their own.
    const isUnrecorded = !record && blockLines.size > 0 && location.lines.some(isGenerated);
    const name = isUnrecorded
      ? this.#inferKeptMode(config, location, location.lines.filter(isGenerated))
      : (record?.kept ?? recallKeptDefaults(this.#deps.stateStore, pool, {})).mode;
    const { mode } = this.#settings;
    const allowed = mode === "auto" ? (["slots", "reload"] as const) : [mode];
    const kept = allowed.find((candidate) => candidate === name);
    this.#keptModes.set(location, kept);
    return kept;
  }

  /** Returns the pools that are updated by reloads although the settings prefer the runtime API. */
  listFallbacks(config: ParsedHaproxyConfig): NonNullable<ProxyObservation["reloadFallbacks"]> {
    return this.#deps.configs.locatePools(config).flatMap((location) => {
      const { reason } = this.#resolve(config, location);
      return reason === undefined ? [] : { pool: location.pool, reason };
    });
  }

  /** Returns a pool's preferred mode, and why it is updated by reloads instead. */
  #resolve(
    config: ParsedHaproxyConfig,
    location: PoolLocation,
  ): { readonly mode: ServerLineMode; readonly reason: string | undefined } {
    const kept = this.findKeptMode(config, location);
    if (kept === "reload") return { mode: "named", reason: undefined };
    const mode = this.#selectPreferred(config, location);
    if (mode === "named") return { mode, reason: undefined };
    const limitation = kept === undefined ? findLimitation(location, mode) : undefined;
    return { mode, reason: limitation ?? this.#findFailure(config, location) };
  }

  #inferKeptMode(
    config: ParsedHaproxyConfig,
    location: PoolLocation,
    lines: readonly ServerLine[],
  ): HaproxyConfig["mode"] | undefined {
    const { mode } = this.#settings;
    const isDynamic = (line: ServerLine): boolean =>
      line.id !== undefined && hasGeneratedName(line, listDynamicSalts(line));
    if (mode === "dynamic")
      return lines.every(isDynamic) && findLimitation(location, mode) ? mode : undefined;
    const isLimited = findLimitation(location, "slots") !== undefined;
    if (lines.some(({ name }) => parseSlotNumber(name) !== undefined))
      return isLimited ? "slots" : undefined;
    // A pool that has fallen back to reloads returns to the runtime API when the cause is gone.
    const hasFallenBack = this.#deps.fallbacks.getReason(config, location) !== undefined;
    return mode === "auto" && !isLimited && !hasFallenBack ? "reload" : undefined;
  }

  #selectPreferred(
    config: ParsedHaproxyConfig | undefined,
    location: PoolLocation | undefined,
  ): ServerLineMode {
    const { mode } = this.#settings;
    const { hasRuntimeApi, isRunning } = this.#deps;
    if (mode !== "auto") return mode === "reload" ? "named" : mode;
    if (config === undefined || hasRuntimeApi(config)) return "slots";
    // A master socket is detected only while HAProxy runs, and a restart must not rename servers.
    const keepsSlots =
      !isRunning() &&
      this.#settings.pidFile === undefined &&
      location?.lines.some(({ name }) => parseSlotNumber(name) !== undefined);
    return keepsSlots ? "slots" : "named";
  }

  #findFailure(config: ParsedHaproxyConfig, location: PoolLocation): string | undefined {
    const { fallbacks, hasRuntimeApi, isRunning } = this.#deps;
    if (isRunning() && !hasRuntimeApi(config))
      return "HAProxy has neither a stats socket nor a master socket";
    return fallbacks.getReason(config, location);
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
