import { setLruEntry, weakMemoize } from "../../base/collections.js";
import {
  asOperatorErrorOrRethrow,
  getErrorMessage,
  OperatorError,
  runIgnoringOperatorError,
} from "../../base/errors.js";
import { isObject } from "../../base/json-object.js";
import { lazyImport } from "../../base/lazy-import.js";
import type { Instant } from "../../base/units.js";
import { listProcessTreeListeners } from "../../system/listening-sockets.js";
import type { BalancerConfig, HaproxyConfig } from "../config/config.js";
import { CachedFile } from "../file/disk.js";
import { replaceManagedBlocks } from "../file/marker.js";
import type { HealthCheckTransport } from "../health-check.js";
import {
  createFailedObservation,
  type DesiredState,
  type ProxyObservation,
  type ProxyPlan,
  type RuntimeStep,
} from "../model.js";
import type { ProxyDriver, ProxyDriverDeps } from "../proxy.js";
import { hashText } from "../text-hash.js";
import {
  computeEffectiveBinds,
  formatBindKey,
  parseBindKey,
  rejectBindChanges,
  verifyNewBindsAvailable,
} from "./binds.js";
import { listDeclaredServers, parseCheckTransport } from "./config-servers.js";
import { validateHaproxyConfig } from "./config-validation.js";
import { HaproxyLaunchWatcher } from "./launch-info.js";
import { ParsedHaproxyConfig, type PoolLocation } from "./parsed-config.js";
import {
  buildPoolServerLines,
  getPoolServerDefaults,
  matchServerLinesToMembers,
  rejectSharedBackends,
  resolveServerOptions,
  type ServerLineMode,
  stripRuntimeSettingsFromConfig,
} from "./pool-lines.js";
import { planReloadOnlyUpdate, reloadHaproxy } from "./reload.js";
import { createNoRuntimeSocketError, HaproxyInspector } from "./running-haproxy.js";
import { type DrainStartTimes, planRuntimeUpdates } from "./runtime-plan.js";
import type { PoolPlanInput } from "./runtime-slot.js";
import { applyRuntimeSteps } from "./runtime-steps.js";
import { renderServerLine } from "./server-lines.js";
import {
  filterServerStates,
  listServersWithDesiredAdminState,
  removeServerStateFile,
  writeServerStateFile,
} from "./server-state-file.js";
import { findNodesWithoutSlot } from "./slots.js";

/**
 * State store key that records which configuration the serving process has loaded, because HAProxy
 * cannot report this. The record determines whether a reload is needed, including after a gossipd
 * restart or an external reload.
 */
const loadedKey = "haproxy loaded";

/**
 * Size of the parse and validation caches. A reconciliation uses two texts, the old and the new.
 */
const maxCachedTexts = 4;

/** Proxy driver for HAProxy, managing one configuration file. */
export class HaproxyDriver implements ProxyDriver {
  readonly #config: BalancerConfig;
  readonly #settings: HaproxyConfig;
  readonly #deps: ProxyDriverDeps;
  readonly #pools: readonly string[];
  readonly #file: CachedFile;
  readonly #launchWatcher: HaproxyLaunchWatcher;
  readonly #running: HaproxyInspector;
  /** LRU cache of parsed texts, with at most {@link maxCachedTexts} entries. */
  readonly #parsed = new Map<string, ParsedHaproxyConfig>();
  /**
   * Cached hash of each config's structure (see {@link ProxyDriver.shape}), which every poll needs.
   */
  readonly #shapes = new WeakMap<ParsedHaproxyConfig, string>();
  /** Structure hashes of the configs that passed validation, at most {@link maxCachedTexts}. */
  #validatedShapes: readonly string[] = [];
  /** The config file as last read from disk. */
  #diskConfig: ParsedHaproxyConfig | undefined;
  /** The last known locations of the pools. */
  #poolLocations: readonly PoolLocation[] = [];
  /**
   * Returns a pool's health check transport. Memoised, because it is needed for every health check
   * of every member.
   */
  readonly #transportForPool = weakMemoize((location: PoolLocation) => {
    const options = resolveServerOptions(
      this.#config,
      location.pool,
      location,
      this.#deps.stateStore,
    );
    return parseCheckTransport(`${getPoolServerDefaults(location)} ${options}`);
  });
  /** ID of the last observed serving process. */
  #process = "";
  #drains: DrainStartTimes = new Map();

  constructor(config: BalancerConfig, settings: HaproxyConfig, deps: ProxyDriverDeps) {
    this.#config = config;
    this.#settings = settings;
    this.#deps = deps;
    this.#pools = config.pools.map(({ name }) => name);
    this.#file = new CachedFile(config.file);
    this.#launchWatcher = new HaproxyLaunchWatcher(config.file, deps.now);
    this.#running = new HaproxyInspector(settings, deps.log, this.#launchWatcher);
  }

  async observe(only?: "process"): Promise<ProxyObservation> {
    try {
      await this.#launchWatcher.refresh();
      const snapshot = await this.#file.read();
      const config = snapshot && this.#parse(snapshot.text);
      this.#diskConfig = config;
      const locations = this.#locatePools(config);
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
    if (location !== undefined) return this.#transportForPool(location);
    return parseCheckTransport(
      resolveServerOptions(this.#config, pool, undefined, this.#deps.stateStore),
    );
  }

  async render(
    current: string | undefined,
    desired: DesiredState,
    observed: ProxyObservation,
  ): Promise<string> {
    const { file, template } = this.#config;
    const config = current === undefined ? undefined : this.#parse(current);
    const request = {
      config: this.#config,
      locations: this.#locatePools(config),
      served: observed.error === undefined ? observed.servers : undefined,
      kind: this.#lineMode(config),
      slots: this.#settings.slots,
      canShrink: config !== undefined && this.#reloadReason(config, observed) !== undefined,
      stateStore: this.#deps.stateStore,
    };
    const blocks = new Map<string, readonly string[]>();
    for (const pool of desired.pools) {
      const lines = buildPoolServerLines(pool, request);
      const nodes = findNodesWithoutSlot(pool, lines);
      if (nodes.length > 0) this.#deps.log.warn({ pool: pool.name, nodes }, "no free server slots");
      blocks.set(pool.name, lines.map(renderServerLine));
    }
    if (template !== undefined) {
      const { renderTemplate } = await lazyImport(() => import("../file/template.js"));
      return await renderTemplate({ template, desired, lines: blocks });
    }
    if (config === undefined) {
      throw new OperatorError(
        `${file} does not exist; create an HAProxy config with the lines "# gossipd begin ${this.#pools[0]}" and "# gossipd end ${this.#pools[0]}" in a backend, or set "template"`,
      );
    }
    const text = replaceManagedBlocks(config.text, blocks, { file });
    // This call also validates the file: it throws if the markers are outside a backend.
    const locations = config.locatePools(this.#pools, file);
    if (this.#lineMode(config) === "slots") rejectSharedBackends(locations, file);
    return text;
  }

  populatedPools(text: string): ReadonlySet<string> {
    if (this.#config.template !== undefined) return new Set();
    const config = this.#parse(text);
    const servers = listDeclaredServers(config).filter(({ disabled }) => !disabled);
    const locations = this.#locatePools(config).filter(({ lineNumbers, section }) =>
      servers.some(({ backend, line }) => backend === section.name && lineNumbers.has(line)),
    );
    return new Set(locations.map(({ pool }) => pool));
  }

  shape(text: string): string {
    const config = this.#parse(text);
    const kind = this.#lineMode(config);
    return kind === "named"
      ? text
      : stripRuntimeSettingsFromConfig(text, this.#locatePools(config), kind);
  }

  #shapeHash(config: ParsedHaproxyConfig): string {
    const cached = this.#shapes.get(config) ?? hashText(this.shape(config.text));
    this.#shapes.set(config, cached);
    return cached;
  }

  async check(staged: string, text: string, live: string | undefined): Promise<void> {
    const { file } = this.#config;
    await this.#launchWatcher.refresh();
    const next = this.#parse(text);
    next.locatePools(this.#pools, file);
    if (live === undefined) return await this.#validateSyntax(staged, next);
    const before = this.#parse(live);
    const listeners = await listProcessTreeListeners(Number.parseInt(this.#process, 10));
    const ports = listeners && new Set(listeners.map(({ port }) => port));
    const binds = computeEffectiveBinds(before.binds, next.binds, ports);
    if (!this.#settings.allowBindChanges) rejectBindChanges(next.binds, binds, file);
    await this.#validateSyntax(staged, next);
    await verifyNewBindsAvailable(next.binds, binds, file);
    await this.#running.checkDescriptors(before, next);
  }

  plan(now: Instant, desired: DesiredState, text: string, observed: ProxyObservation): ProxyPlan {
    if (observed.error !== undefined) {
      return { steps: [], reload: undefined, waits: [observed.error], recheckAfter: undefined };
    }
    const config = this.#parse(text);
    const stale = this.#reloadReason(config, observed);
    const pools = this.#planPools(
      config,
      config.locatePools(this.#pools, this.#config.file),
      desired,
    );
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
    const next = this.#parse(text);
    await this.#revalidate(next);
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

  #parse(text: string): ParsedHaproxyConfig {
    const { context } = this.#launchWatcher;
    const cached = this.#parsed.get(text);
    const config = cached?.context === context ? cached : new ParsedHaproxyConfig(text, context);
    setLruEntry(this.#parsed, text, config, maxCachedTexts);
    return config;
  }

  /** Returns the locations of all pools, or an empty array if any pool is missing from the file. */
  #locatePools(config: ParsedHaproxyConfig | undefined): readonly PoolLocation[] {
    return (
      runIgnoringOperatorError(() => config?.locatePools(this.#pools, this.#config.file)) ?? []
    );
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

  #planPools(
    config: ParsedHaproxyConfig,
    locations: readonly PoolLocation[],
    desired: DesiredState,
  ): PoolPlanInput[] {
    const dynamic = this.#lineMode(config) === "dynamic";
    return locations.flatMap((location) => {
      const pool = desired.pools.find(({ name }) => name === location.pool);
      const settings = this.#config.pools.find(({ name }) => name === location.pool);
      if (pool === undefined || settings === undefined) return [];
      return {
        pool: location.pool,
        backend: location.section.name,
        lines: matchServerLinesToMembers(location, pool),
        desired: pool,
        exclusive: settings.exclusive !== undefined,
        drainLimit: settings.drainLimit,
        ...(dynamic ? { dynamic: { defaults: getPoolServerDefaults(location) } } : {}),
      };
    });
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
    if (loaded.shape === this.#shapeHash(config)) return undefined;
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
    const shape = this.#shapeHash(config);
    this.#deps.stateStore.write(loadedKey, {
      process,
      shape,
      binds: config.binds.map(formatBindKey),
    });
  }

  /**
   * Validates the `staged` file with `haproxy -c`. Configs with the same structure are validated
   * only once.
   */
  async #validateSyntax(staged: string, next: ParsedHaproxyConfig): Promise<void> {
    const binary = this.#settings.binary ?? this.#launchWatcher.launch.program ?? "haproxy";
    await validateHaproxyConfig(this.#launchWatcher, binary, staged, this.#config.checkTimeout);
    this.#validatedShapes = [...this.#validatedShapes, this.#shapeHash(next)].slice(
      -maxCachedTexts,
    );
  }

  /**
   * Validates the config again before a reload, because another program may have written it. New
   * `bind` directives are compared with those that the process loaded, because the changed file no
   * longer shows where HAProxy listens.
   */
  async #revalidate(next: ParsedHaproxyConfig): Promise<void> {
    const { file } = this.#config;
    if (!this.#validatedShapes.includes(this.#shapeHash(next)))
      await this.#validateSyntax(file, next);
    const binds = this.#getLoaded(this.#process)?.binds;
    if (binds !== undefined)
      await verifyNewBindsAvailable(next.binds, binds.map(parseBindKey), file);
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
        this.#planPools(next, this.#locatePools(next), desired),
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
