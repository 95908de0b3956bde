import { asOperatorErrorOrRethrow, getErrorMessage } from "../../base/errors.js";
import { isObject } from "../../base/json-object.js";
import type { Instant } from "../../base/units.js";
import type { BalancerConfig, HaproxyConfig } from "../config/config.js";
import { CachedFile } from "../file/disk.js";
import type { HealthCheckTransport } from "../health-check.js";
import {
  createFailedObservation,
  type DesiredState,
  type ProxyObservation,
  type ProxyPlan,
  type RuntimeStep,
} from "../model.js";
import type { ProxyDriver, ProxyDriverDeps } from "../proxy.js";
import { formatBindKey } from "./binds.js";
import { HaproxyConfigCache } from "./config-cache.js";
import { HaproxyConfigChecker } from "./config-checker.js";
import { HaproxyConfigRenderer } from "./config-renderer.js";
import { HaproxyLaunchWatcher } from "./launch-info.js";
import type { ParsedHaproxyConfig, PoolLocation } from "./parsed-config.js";
import type { ServerLineMode } from "./pool-lines.js";
import { planReloadOnlyUpdate, reloadHaproxy } from "./reload.js";
import { createNoRuntimeSocketError, HaproxyInspector } from "./running-haproxy.js";
import { type DrainStartTimes, planRuntimeUpdates } from "./runtime-plan.js";
import { applyRuntimeSteps } from "./runtime-steps.js";
import {
  filterServerStates,
  listServersWithDesiredAdminState,
  removeServerStateFile,
  writeServerStateFile,
} from "./server-state-file.js";

/**
 * State store key that records which configuration the serving process has loaded, because HAProxy
 * cannot report this. The record determines whether a reload is needed, including after a gossipd
 * restart or an external reload.
 */
const loadedKey = "haproxy loaded";

/** Proxy driver for HAProxy, managing one configuration file. */
export class HaproxyDriver implements ProxyDriver {
  readonly #config: BalancerConfig;
  readonly #settings: HaproxyConfig;
  readonly #deps: ProxyDriverDeps;
  readonly #file: CachedFile;
  readonly #launchWatcher: HaproxyLaunchWatcher;
  readonly #running: HaproxyInspector;
  readonly #configs: HaproxyConfigCache;
  readonly #renderer: HaproxyConfigRenderer;
  readonly #checker: HaproxyConfigChecker;
  /** The config file as last read from disk. */
  #diskConfig: ParsedHaproxyConfig | undefined;
  /** The last known locations of the pools. */
  #poolLocations: readonly PoolLocation[] = [];
  /** ID of the last observed serving process. */
  #process = "";
  #drains: DrainStartTimes = new Map();

  constructor(config: BalancerConfig, settings: HaproxyConfig, deps: ProxyDriverDeps) {
    this.#config = config;
    this.#settings = settings;
    this.#deps = deps;
    this.#file = new CachedFile(config.file);
    this.#launchWatcher = new HaproxyLaunchWatcher(config.file, deps.now);
    this.#running = new HaproxyInspector(settings, deps.log, this.#launchWatcher);
    this.#configs = new HaproxyConfigCache(config, this.#launchWatcher);
    this.#renderer = new HaproxyConfigRenderer(config, settings, {
      log: deps.log,
      stateStore: deps.stateStore,
      configs: this.#configs,
      lineMode: (parsed) => this.#lineMode(parsed),
    });
    this.#checker = new HaproxyConfigChecker(config, settings, {
      configs: this.#configs,
      launchWatcher: this.#launchWatcher,
      renderer: this.#renderer,
      running: this.#running,
    });
  }

  async observe(only?: "process"): Promise<ProxyObservation> {
    try {
      await this.#launchWatcher.refresh();
      const snapshot = await this.#file.read();
      const config = snapshot && this.#configs.parse(snapshot.text);
      this.#diskConfig = config;
      const locations = this.#configs.locatePools(config);
      // If the markers were removed from the file, HAProxy still serves what it loaded, so keep the
      // previous locations.
      if (locations.length > 0) this.#poolLocations = locations;
      const observed = await this.#running.observe(
        config,
        only === "process" ? [] : this.#poolLocations,
      );
      if (observed.process !== this.#process) this.#launchWatcher.resetBackoff();
      this.#process = observed.process;
      if (observed.error !== undefined || config === undefined) return observed;
      return {
        ...observed,
        isOutdated: this.#detectOutdatedProcess(config, snapshot?.modified ?? 0, observed),
      };
    } catch (error) {
      return createFailedObservation(asOperatorErrorOrRethrow(error).message);
    }
  }

  checkTransport(pool: string): HealthCheckTransport {
    const location = this.#poolLocations.find((candidate) => candidate.pool === pool);
    return this.#renderer.checkTransport(pool, location);
  }

  async render(
    current: string | undefined,
    desired: DesiredState,
    observed: ProxyObservation,
  ): Promise<string> {
    const config = current === undefined ? undefined : this.#configs.parse(current);
    return await this.#renderer.render(config, desired, {
      served: observed.error === undefined ? observed.servers : undefined,
      isReloadPending: config !== undefined && this.#reloadReason(config, observed) !== undefined,
    });
  }

  populatedPools(text: string): ReadonlySet<string> {
    return this.#renderer.populatedPools(this.#configs.parse(text));
  }

  shape(text: string): string {
    return this.#renderer.shape(this.#configs.parse(text));
  }

  async check(staged: string, text: string, live: string | undefined): Promise<void> {
    await this.#checker.check(staged, text, live, Number.parseInt(this.#process, 10));
  }

  plan(now: Instant, desired: DesiredState, text: string, observed: ProxyObservation): ProxyPlan {
    if (observed.error !== undefined) {
      return { steps: [], reload: undefined, waits: [observed.error], recheckAfter: undefined };
    }
    const config = this.#configs.parse(text);
    const stale = this.#reloadReason(config, observed);
    const pools = this.#renderer.planPools(config, this.#configs.requirePools(config), desired);
    if (this.#lineMode(config) === "named") return planReloadOnlyUpdate(pools, observed, stale);
    const { drains, ...plan } = planRuntimeUpdates(now, pools, observed.servers, this.#drains);
    this.#drains = drains;
    return { ...plan, reload: stale ?? plan.reload };
  }

  async perform(steps: readonly RuntimeStep[]): Promise<void> {
    if (steps.length === 0) return;
    const stats = this.#running.runtimeSocket(this.#diskConfig);
    if (stats === undefined) throw createNoRuntimeSocketError(this.#config.file);
    await applyRuntimeSteps(stats, steps, this.#process);
  }

  async reload(desired: DesiredState, text: string): Promise<void> {
    const { file, reloadTimeout } = this.#config;
    await this.#launchWatcher.refresh();
    const next = this.#configs.parse(text);
    await this.#checker.revalidate(next, this.#getLoaded(this.#process)?.binds);
    const stateFile = this.#settings.stateFile ?? next.stateFile;
    try {
      if (stateFile !== undefined) await this.#saveServerStates(stateFile, next, desired);
      await reloadHaproxy({
        file,
        master: this.#running.master ?? (await this.#running.findMasterPid(next)),
        stats: this.#running.runtimeSocket(next),
        timeout: reloadTimeout,
        now: this.#deps.now,
      });
    } finally {
      const logError = (error: unknown) =>
        this.#deps.log.error(
          { error: getErrorMessage(error) },
          "failed to remove server state file",
        );
      if (stateFile !== undefined) await removeServerStateFile(stateFile).catch(logError);
    }
    const { process } = await this.#running.observe(next, []);
    this.#recordLoaded(next, process);
  }

  /** Returns how servers are updated: in slots, dynamically, or ("named") only by a reload. */
  #lineMode(config: ParsedHaproxyConfig | undefined): ServerLineMode {
    const { mode, socket } = this.#settings;
    if (mode === "reload") return "named";
    if (mode !== "auto") return mode;
    const hasRuntimeApi =
      socket !== undefined || config === undefined || config.statsSocket !== undefined;
    return hasRuntimeApi ? "slots" : "named";
  }

  /**
   * Returns why the serving process needs a reload, or undefined if it has already loaded this
   * configuration.
   */
  #reloadReason(config: ParsedHaproxyConfig, { process }: ProxyObservation): string | undefined {
    const { failedReloads } = this.#running;
    if (failedReloads > 0) {
      return `the last reload failed (${failedReloads} in a row), and HAProxy will shut down if its current worker exits`;
    }
    const loaded = this.#getLoaded(process);
    if (loaded === undefined)
      return `cannot determine which config was loaded by process ${process}`;
    if (loaded.shape === this.#renderer.shapeHash(config)) return undefined;
    return "the config file has changes that cannot be applied through the runtime API";
  }

  /**
   * Returns true if the file was modified after the serving process started and the process's
   * configuration is not recorded. As a side effect, a process that started after the last write is
   * recorded as having loaded the file.
   */
  #detectOutdatedProcess(
    config: ParsedHaproxyConfig,
    modified: number,
    { process }: ProxyObservation,
  ): boolean {
    if (this.#getLoaded(process) !== undefined) return false;
    // The start time has one-second resolution, so the order is ambiguous within that second.
    const started = 1_000 * Number(process.split("@")[1] || Number.NaN);
    if (modified < started) this.#recordLoaded(config, process);
    return modified >= started + 1_000;
  }

  /**
   * Returns the structure hash and `bind` directives of the config that `process` has loaded, or
   * undefined if they were not recorded.
   */
  #getLoaded(process: string): { shape: string; binds: readonly string[] } | undefined {
    const record = this.#deps.stateStore.read(loadedKey);
    const { shape, binds } = isObject(record) && record.process === process ? record : {};
    if (typeof shape !== "string" || !Array.isArray(binds)) return undefined;
    return { shape, binds: binds.map(String) };
  }

  #recordLoaded(config: ParsedHaproxyConfig, process: string): void {
    const shape = this.#renderer.shapeHash(config);
    this.#deps.stateStore.write(loadedKey, {
      process,
      shape,
      binds: config.binds.map(formatBindKey),
    });
  }

  /**
   * Writes the server state file for the new process. A failure does not block the reload; the new
   * process then assumes that all servers are up.
   */
  async #saveServerStates(
    path: string,
    next: ParsedHaproxyConfig,
    desired: DesiredState,
  ): Promise<void> {
    try {
      const responses = await this.#running
        .runtimeSocket(this.#diskConfig)
        ?.send(["show servers state"]);
      const targets = listServersWithDesiredAdminState(
        next,
        this.#renderer.planPools(next, this.#configs.locatePools(next), desired),
      );
      await writeServerStateFile(path, filterServerStates(responses?.[0] ?? "", targets));
    } catch (error) {
      this.#deps.log.warn(
        { error: asOperatorErrorOrRethrow(error).message },
        "failed to save server state before reload",
      );
      await removeServerStateFile(path);
    }
  }
}
