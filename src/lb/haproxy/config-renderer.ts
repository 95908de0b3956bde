import { weakMemoize } from "../../base/collections.js";
import { OperatorError } from "../../base/errors.js";
import { lazyImport } from "../../base/lazy-import.js";
import { routesBlock, servicesBlock } from "../block-names.js";
import type { BalancerConfig, HaproxyConfig } from "../config/config.js";
import { findPoolConfig, getServiceName } from "../config/service-pools.js";
import { copyManagedBlocks, formatMarkers, replaceManagedBlocks } from "../file/marker.js";
import { requireServicePools } from "../file/service-markers.js";
import type { HealthCheckTransport } from "../health-check.js";
import type { DesiredService, DesiredState, LiveServer, StaticServer } from "../model.js";
import type { ProxyDriverDeps } from "../proxy.js";
import { hashText } from "../text-hash.js";
import { listStaticServers } from "./block-entries.js";
import type { HaproxyConfigCache } from "./config-cache.js";
import { getPoolServerDefaults, parseCheckTransport } from "./config-servers.js";
import { isManagedLine } from "./line-origin.js";
import type { ParsedHaproxyConfig, PoolLocation } from "./parsed-config.js";
import { type PoolBlock, renderPoolBlock } from "./pool-block.js";
import {
  matchServerLinesToMembers,
  rejectSharedBackends,
  type ServerLineMode,
  stripRuntimeSettingsFromConfig,
} from "./pool-lines.js";
import { detectPoolTransport } from "./pool-transport.js";
import type { PoolPlanInput } from "./runtime-slot.js";
import { parseServerLines } from "./server-lines.js";
import { requireServiceBlocks } from "./service-blocks.js";
import { replaceServiceBlocks } from "./service-renderer.js";
import { resolveServerOptions } from "./shared-options.js";

interface RendererDeps extends Pick<ProxyDriverDeps, "log" | "stateStore"> {
  readonly configs: HaproxyConfigCache;
  /** Returns how a pool's servers are updated: in slots, dynamically, or only by a reload. */
  lineMode(config: ParsedHaproxyConfig | undefined, pool: string): ServerLineMode;
}

/** The state of the running HAProxy that affects how slots are assigned. */
interface RunningState {
  /** The live servers, or undefined if HAProxy is unreachable. */
  readonly served: readonly LiveServer[] | undefined;
  readonly isReloadPending: boolean;
}

/** Writes the pools' server lines into an HAProxy config, and reads them back. */
export class HaproxyConfigRenderer {
  readonly #config: BalancerConfig;
  readonly #settings: HaproxyConfig;
  readonly #deps: RendererDeps;
  /** Cached hash of each config's structure, which every poll needs. It depends on the modes. */
  readonly #shapes = new WeakMap<ParsedHaproxyConfig, { modes: string; hash: string }>();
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
    return detectPoolTransport(location, options);
  });
  /** The conversions to nominal weights that the last render used, by pool. */
  readonly #weightScales = new Map<string, PoolBlock["toNominalWeight"]>();

  constructor(config: BalancerConfig, settings: HaproxyConfig, deps: RendererDeps) {
    this.#config = config;
    this.#settings = settings;
    this.#deps = deps;
  }

  /** `location` is the pool's last known location, if it has one. */
  checkTransport(pool: string, location: PoolLocation | undefined): HealthCheckTransport {
    if (location !== undefined) return this.#transportForPool(location);
    return parseCheckTransport(
      resolveServerOptions(this.#config, pool, undefined, this.#deps.stateStore),
    );
  }

  async render(
    config: ParsedHaproxyConfig | undefined,
    desired: DesiredState,
    running: RunningState,
  ): Promise<string> {
    const { file, pools, template } = this.#config;
    const { configs, lineMode } = this.#deps;
    const { services } = desired;
    if (template !== undefined) {
      const lines = this.#renderPools(config, desired, running);
      const { renderTemplate } = await lazyImport(() => import("../file/template.js"));
      const text = await renderTemplate({ template, desired, lines });
      if (services === undefined) return text;
      const found = configs.requirePools(configs.parse(text)).map(({ pool }) => pool);
      requireServicePools(desired, found, template, "backend");
      return text;
    }
    if (config === undefined) {
      const [pool] = pools;
      const [begin, end] = formatMarkers(pool?.name ?? servicesBlock);
      throw new OperatorError(
        `${file} does not exist; create an HAProxy config with the lines "${begin}" and "${end}"${pool ? " in a backend" : ""}, or set "template"`,
      );
    }
    const prepared = services === undefined ? config : this.#declareServices(config, services);
    const blocks = this.#renderPools(prepared, desired, running);
    const configured = [...blocks].filter(([pool]) => pools.some(({ name }) => name === pool));
    const text = replaceManagedBlocks(config.text, new Map(configured), { file });
    // This call also validates the file: it throws if the markers are outside a backend.
    const locations = configs.requirePools(config);
    rejectSharedBackends(
      locations.filter(({ pool }) => lineMode(config, pool) === "slots"),
      file,
    );
    if (services === undefined) return text;
    return replaceServiceBlocks(text, services, (pool) => blocks.get(pool) ?? []);
  }

  /**
   * Returns `config` with a backend for each service. Each backend contains only the server lines
   * that gossipd wrote. Declaring the backends first lets us render a new service's server lines
   * using the `defaults` section that its backend will inherit from.
   */
  #declareServices(
    config: ParsedHaproxyConfig,
    services: readonly DesiredService[],
  ): ParsedHaproxyConfig {
    const { configs } = this.#deps;
    requireServiceBlocks(config, this.#config.file);
    const locations = configs.requirePools(config);
    const textLines = config.text.split("\n");
    const listOwnLines = (pool: string): readonly string[] =>
      [...(locations.find((location) => location.pool === pool)?.lineNumbers ?? [])]
        .map((number) => textLines[number - 1]?.trim() ?? "")
        .filter((text) => parseServerLines([text]).some(isManagedLine));
    return configs.parse(replaceServiceBlocks(config.text, services, listOwnLines));
  }

  /** Returns the server lines of each pool. */
  #renderPools(
    config: ParsedHaproxyConfig | undefined,
    desired: DesiredState,
    running: RunningState,
  ): ReadonlyMap<string, readonly string[]> {
    const { configs, lineMode, log, stateStore } = this.#deps;
    const request = {
      config: this.#config,
      locations: configs.locatePools(config),
      served: running.served,
      slots: this.#settings.slots,
      canShrink: running.isReloadPending,
      stateStore,
    };
    const blocks = new Map<string, readonly string[]>();
    for (const pool of this.#weightScales.keys()) {
      if (getServiceName(this.#config, pool) !== undefined) this.#weightScales.delete(pool);
    }
    for (const pool of desired.pools) {
      const block = renderPoolBlock(pool, { ...request, kind: lineMode(config, pool.name) });
      const { lines, nodesWithoutSlot: nodes } = block;
      if (nodes.length > 0) log.warn({ pool: pool.name, nodes }, "no free server slots");
      blocks.set(pool.name, lines);
      // A template that writes its own server lines uses nominal weights.
      const location = request.locations.find((candidate) => candidate.pool === pool.name);
      if (this.#config.template === undefined || location?.lines.some(isManagedLine))
        this.#weightScales.set(pool.name, block.toNominalWeight);
      else this.#weightScales.delete(pool.name);
    }
    return blocks;
  }

  /** Returns `text` with its managed blocks copied from `source`. */
  copy(text: string, source: string): string {
    const { file, pools, services } = this.#config;
    const names = pools.map(({ name }) => name);
    if (services === undefined) return copyManagedBlocks(text, source, names, { file });
    // The source may be older than the markers, and a rule is invalid without its backend.
    const cleared = replaceServiceBlocks(text, [], () => []);
    const optional = [servicesBlock, routesBlock];
    return copyManagedBlocks(cleared, source, names, { file, optional });
  }

  /** Adds the nominal weight to each server that belongs to a member. */
  addNominalWeights(servers: readonly LiveServer[]): readonly LiveServer[] {
    return servers.map((server) => {
      const convert = server.node === undefined ? undefined : this.#weightScales.get(server.pool);
      // The new property comes first, because V8 in Node.js 20 creates a separate hidden class for
      // every object that gains a property after a spread. That dominates the cost of a poll.
      return convert === undefined ? server : { nominalWeight: convert(server), ...server };
    });
  }

  listStaticServers(config: ParsedHaproxyConfig): ReadonlyMap<string, readonly StaticServer[]> {
    if (this.#config.template !== undefined) return new Map();
    const locations = this.#deps.configs.requirePools(config);
    return new Map(locations.map((location) => [location.pool, listStaticServers(location)]));
  }

  /** Returns the config's text without the values that the runtime API can change. */
  shape(config: ParsedHaproxyConfig): string {
    const { configs, lineMode } = this.#deps;
    const locations = configs.locatePools(config);
    // The "mode" setting applies to the whole balancer, so all pools that are not updated by
    // reloads have the same mode.
    const runtimePools = locations.filter(({ pool }) => lineMode(config, pool) !== "named");
    const [first] = runtimePools;
    if (first === undefined) return config.text;
    return stripRuntimeSettingsFromConfig(config.text, runtimePools, lineMode(config, first.pool));
  }

  shapeHash(config: ParsedHaproxyConfig): string {
    const { configs, lineMode } = this.#deps;
    const modes = configs
      .locatePools(config)
      .map(({ pool }) => lineMode(config, pool))
      .join();
    const cached = this.#shapes.get(config);
    if (cached?.modes === modes) return cached.hash;
    const hash = hashText(this.shape(config));
    this.#shapes.set(config, { modes, hash });
    return hash;
  }

  /** Pairs the pools' server lines in `config` with their desired state. */
  planPools(
    config: ParsedHaproxyConfig,
    locations: readonly PoolLocation[],
    desired: DesiredState,
  ): PoolPlanInput[] {
    return locations.flatMap((location) => {
      const pool = desired.pools.find(({ name }) => name === location.pool);
      const settings = findPoolConfig(this.#config, location.pool);
      if (pool === undefined || settings === undefined) return [];
      const isDynamic = this.#deps.lineMode(config, location.pool) === "dynamic";
      return {
        pool: location.pool,
        backend: location.section.name,
        lines: matchServerLinesToMembers(location, pool),
        desired: pool,
        exclusive: settings.exclusive !== undefined,
        ...(isDynamic ? { dynamic: { defaults: getPoolServerDefaults(location) } } : {}),
      };
    });
  }
}
