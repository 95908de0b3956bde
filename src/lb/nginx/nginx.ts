import { stat } from "node:fs/promises";
import { redactUrl } from "../../base/address.js";
import {
  asOperatorErrorOrRethrow,
  OperatorError,
  runIgnoringOperatorError,
} from "../../base/errors.js";
import type { Instant, Millis } from "../../base/units.js";
import { readProcessStartTime } from "../../system/processes.js";
import type { BalancerConfig, NginxConfig } from "../config/config.js";
import { CachedFile } from "../file/disk.js";
import {
  copyManagedBlocks,
  findManagedBlocks,
  formatMarkers,
  replaceManagedBlocks,
} from "../file/marker.js";
import { renderTemplate } from "../file/template.js";
import type { HealthCheckTransport } from "../health-check.js";
import {
  compareByPoolAndName,
  createFailedObservation,
  type DesiredPool,
  type DesiredState,
  type LiveServer,
  type ProxyObservation,
  type ProxyPlan,
} from "../model.js";
import { ProcessLocator } from "../process-locator.js";
import type { ProxyDriver, ProxyDriverDeps } from "../proxy.js";
import { computeShortHash } from "../text-hash.js";
import { validateNginxConfig } from "./config-validation.js";
import {
  filterActiveWorkers,
  findNginxInstallation,
  findNginxLaunchInfo,
  findNginxProcesses,
  type NginxInstallation,
  type NginxLaunchInfo,
  type NginxProcesses,
} from "./installation.js";
import { reloadNginx, waitForConfigGeneration } from "./reload.js";
import {
  computeConfigGeneration,
  detectNginxCheckTransport,
  extractUpstreamLines,
  parseUpstreamServers,
  renderUpstreamLines,
} from "./upstreams.js";
import { type NginxLoadedConfig, WorkerConfigTracker } from "./worker-config-tracker.js";

/** Name of the managed block in the location that reports the live config generation. */
const generationBlock = "generation";

/** Tolerance when comparing file timestamps with process start times. */
const clockSlack: Millis = 100;

/** Polling interval while old workers finish their connections. */
const oldWorkerPollInterval: Millis = 200;

/** Proxy driver for nginx, where every change needs a file write and a reload. */
export class NginxDriver implements ProxyDriver {
  readonly #config: BalancerConfig;
  readonly #nginx: NginxConfig;
  readonly #pools: readonly string[];
  readonly #workerConfigs: WorkerConfigTracker;
  /**
   * The config that nginx had loaded at the time of each observation. It is stored here because
   * `ProxyObservation` is shared by all drivers and has no field for it.
   */
  readonly #loadedAtObservation = new WeakMap<ProxyObservation, NginxLoadedConfig>();
  readonly #locator: ProcessLocator<NginxLaunchInfo>;
  readonly #file: CachedFile;
  /** The config file as last read from disk. */
  #text = "";
  /**
   * Transports by pool, derived from {@link #text}. Cached, because every health check of every
   * member needs one.
   */
  readonly #transports = new Map<string, HealthCheckTransport>();

  constructor(config: BalancerConfig, nginx: NginxConfig, deps: ProxyDriverDeps) {
    this.#config = config;
    this.#nginx = nginx;
    this.#pools = config.pools.map(({ name }) => name);
    this.#workerConfigs = new WorkerConfigTracker(deps.stateStore);
    const { checkTimeout, file } = config;
    this.#locator = new ProcessLocator(() => findNginxLaunchInfo(file, checkTimeout), deps.now);
    this.#file = new CachedFile(file);
  }

  async observe(): Promise<ProxyObservation> {
    try {
      const text = await readOrEmpty(this.#file);
      if (text !== this.#text) this.#transports.clear();
      this.#text = text;
      const { master } = await this.#findInstallation(text);
      const processes = await this.#findProcesses(master);
      const loaded =
        this.#workerConfigs.find(processes.workers) ?? (await this.#inferLoaded(processes, text));
      const draining = this.#workerConfigs.drainingServers(processes.workers, loaded.servers);
      const observation: ProxyObservation = {
        error: undefined,
        process: computeProcessId(processes, loaded),
        isOutdated: loaded.isOutdated === true,
        servers: [...loaded.servers, ...draining].sort(compareByPoolAndName),
        oldWorkers: processes.workers.filter(({ isShuttingDown }) => isShuttingDown).length,
      };
      this.#loadedAtObservation.set(observation, loaded);
      return observation;
    } catch (error) {
      return createFailedObservation(asOperatorErrorOrRethrow(error).message);
    }
  }

  checkTransport(pool: string): HealthCheckTransport {
    const transport = this.#transports.get(pool) ?? detectNginxCheckTransport(this.#text, pool);
    this.#transports.set(pool, transport);
    return transport;
  }

  async render(current: string | undefined, desired: DesiredState): Promise<string> {
    const { file, template, pools } = this.#config;
    const serverOptionsFor = ({ name }: DesiredPool) =>
      pools.find((poolConfig) => poolConfig.name === name)?.serverOptions ?? "";
    const lines = new Map(
      desired.pools.map((pool) => [pool.name, renderUpstreamLines(pool, serverOptionsFor(pool))]),
    );
    if (template !== undefined) {
      return renderTemplate({
        template,
        desired,
        lines,
        generation: computeConfigGeneration(lines),
      });
    }
    if (current === undefined) {
      throw new OperatorError(
        `${file} does not exist; create it (see handlers/lb/nginx.conf for a sample), or set "template"`,
      );
    }
    this.#requireGeneration(current);
    const generation = computeConfigGeneration(new Map([...this.#readBlocks(current), ...lines]));
    const blocks = new Map([...lines, [generationBlock, [`return 200 "${generation}\\n";`]]]);
    return replaceManagedBlocks(current, blocks, { file, optional: [generationBlock] });
  }

  populatedPools(text: string): ReadonlySet<string> {
    if (this.#config.template !== undefined) return new Set();
    const blocks = findManagedBlocks(text, this.#pools, { file: this.#config.file });
    const isServer = (line: string): boolean => /^\s*server\s(?![^;#]*\bdown\b)/.test(line);
    return new Set(blocks.flatMap(({ name, lines }) => (lines.some(isServer) ? [name] : [])));
  }

  copyManagedBlocks(text: string, source: string): string {
    const { file } = this.#config;
    return copyManagedBlocks(text, source, this.#pools, { file, optional: [generationBlock] });
  }

  shape(text: string): string {
    if (this.#config.template !== undefined) return text;
    const blocks = new Map([...this.#pools, generationBlock].map((name) => [name, []] as const));
    // Without valid markers there are no managed blocks to strip, so return the text unchanged.
    return (
      runIgnoringOperatorError(() =>
        replaceManagedBlocks(text, blocks, { optional: [generationBlock] }),
      ) ?? text
    );
  }

  async check(staged: string, text: string): Promise<void> {
    const { file, checkTimeout: timeout } = this.#config;
    const { binary, mainFile } = await this.#findInstallation(text);
    await validateNginxConfig({ binary, file, staged, mainFile, timeout });
  }

  plan(_now: Instant, _desired: DesiredState, text: string, observed: ProxyObservation): ProxyPlan {
    const waits = observed.servers
      .filter(({ inUse }) => inUse > 0)
      .map(({ pool, name, node, inUse }) => {
        const workers = inUse === 1 ? "an old worker" : `${inUse} old workers`;
        return `${pool}/${node ?? name}: ${workers} may have requests in flight`;
      });
    const reload = this.#reloadReason(text, observed);
    return {
      steps: [],
      reload,
      waits,
      recheckAfter: waits.length === 0 ? undefined : oldWorkerPollInterval,
    };
  }

  async reload(_desired: DesiredState, text: string): Promise<void> {
    const { reloadTimeout } = this.#config;
    const deadline = performance.now() + reloadTimeout;
    const { master, errorLog } = await this.#findInstallation(text);
    const before = await this.#findProcesses(master);
    const after = await reloadNginx(before, errorLog, reloadTimeout);
    this.#recordLoaded(after, text);
    const url = this.#nginx.generation;
    if (url === undefined) return;
    await waitForConfigGeneration(url, text, Math.max(0, deadline - performance.now()));
  }

  #reloadReason(text: string, observed: ProxyObservation): string | undefined {
    if (observed.error !== undefined) return undefined;
    const loaded = this.#loadedAtObservation.get(observed)?.generation;
    if (loaded === this.#hashConfig(text)) return undefined;
    return loaded === undefined
      ? "nginx was reloaded externally, so its running config is unknown"
      : "nginx is running an older version of the config file";
  }

  #requireGeneration(text: string): void {
    const { file } = this.#config;
    const url = this.#nginx.generation;
    if (url === undefined) return;
    const blocks = findManagedBlocks(text, this.#pools, { file, optional: [generationBlock] });
    if (blocks.some(({ name }) => name === generationBlock)) return;
    const [begin, end] = formatMarkers(generationBlock);
    throw new OperatorError(
      `${file} has no generation block for ${redactUrl(url)}; add the lines "${begin}" and "${end}" to the location block that serves this URL`,
    );
  }

  /**
   * Returns a hash that identifies a configuration. In marker mode, it covers only the managed
   * blocks.
   */
  #hashConfig(text: string): string {
    if (this.#config.template !== undefined) return computeShortHash(text);
    return computeConfigGeneration(this.#readBlocks(text));
  }

  #readBlocks(text: string): ReadonlyMap<string, readonly string[]> {
    const blocks = findManagedBlocks(text, this.#pools, { file: this.#config.file });
    return new Map(blocks.map(({ name, lines }) => [name, lines.map((line) => line.trim())]));
  }

  #parseServers(text: string): readonly LiveServer[] {
    // A template can also output markers.
    const isMarked = this.#config.template === undefined || text.includes("# gossipd begin ");
    if (isMarked)
      return [...this.#readBlocks(text)].flatMap(([pool, poolLines]) =>
        parseUpstreamServers(pool, poolLines),
      );
    return this.#pools.flatMap((pool) =>
      parseUpstreamServers(pool, extractUpstreamLines(text, pool)),
    );
  }

  #recordLoaded(processes: NginxProcesses, text: string): NginxLoadedConfig {
    const loaded = {
      generation: this.#hashConfig(text),
      workers: filterActiveWorkers(processes.workers).map(({ id }) => id),
      servers: this.#parseServers(text),
    };
    this.#workerConfigs.record(loaded);
    return loaded;
  }

  /**
   * Infers which config the workers loaded when gossipd did not start them. They are assumed to
   * have the current file if it has not changed since they started.
   */
  async #inferLoaded(processes: NginxProcesses, text: string): Promise<NginxLoadedConfig> {
    const starts = await Promise.all(
      filterActiveWorkers(processes.workers).map(({ pid }) => readProcessStartTime(pid)),
    );
    const first = Math.min(...starts.map((start) => start ?? 0));
    // Use ctime, because a file that was renamed into place keeps its older mtime.
    const { ctimeMs } = await stat(this.#config.file).catch(() => ({ ctimeMs: Number.NaN }));
    // Workers can start seconds after the master read the file, because of DNS lookups,
    // certificates or an occupied port. If the file differs from the last recorded config, require
    // a larger margin before assuming that they loaded it.
    const isUnchanged = this.#workerConfigs.last?.generation === this.#hashConfig(text);
    const slack = clockSlack + (isUnchanged ? 0 : this.#config.reloadTimeout);
    if (starts.length > 0 && first > ctimeMs + slack) return this.#recordLoaded(processes, text);
    const servers = this.#workerConfigs.last?.servers ?? this.#parseServers(text);
    const isOutdated = first > 0 && ctimeMs > first + clockSlack;
    return { generation: undefined, workers: [], servers, isOutdated };
  }

  async #findInstallation(text: string): Promise<NginxInstallation> {
    const { checkTimeout, file } = this.#config;
    const launch = await this.#locator.find();
    return findNginxInstallation(this.#nginx, file, text, launch, checkTimeout);
  }

  async #findProcesses(master: number | string): Promise<NginxProcesses> {
    const text =
      typeof master === "number"
        ? String(master)
        : (await readOrEmpty(new CachedFile(master))).trim();
    const processes = /^[1-9]\d{0,9}$/.test(text)
      ? await findNginxProcesses(Number(text))
      : undefined;
    if (processes !== undefined) return processes;
    if (process.platform !== "linux") {
      throw new OperatorError('kind "nginx" requires Linux; use kind "command" on this platform');
    }
    throw new OperatorError(
      text === ""
        ? `nginx is not running: no PID found in ${master}`
        : `nginx is not running: ${master} refers to process ${text.slice(0, 10)}, which is not nginx`,
    );
  }
}

/** Returns a file's contents, or an empty string if it does not exist. */
async function readOrEmpty(file: CachedFile): Promise<string> {
  return (await file.read())?.text ?? "";
}

/**
 * Returns an ID that changes with every restart and reload, including external ones, but not when a
 * crashed worker is respawned.
 */
function computeProcessId({ master, workers }: NginxProcesses, loaded: NginxLoadedConfig): string {
  const present = filterActiveWorkers(workers).map(({ id }) => id);
  const ids = loaded.workers.length > 0 ? loaded.workers : present.sort();
  return `${master.pid}-${computeShortHash([master.id, ...ids].join())}`;
}
