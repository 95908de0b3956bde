import { stat } from "node:fs/promises";
import { redactUrl } from "../../base/address.js";
import { asOperatorError, OperatorError, tryOrUndefined } from "../../base/errors.js";
import type { Instant, Millis } from "../../base/units.js";
import { readProcessStartTime } from "../../system/processes.js";
import type { BalancerConfig, NginxConfig } from "../config/config.js";
import { KnownText } from "../file/disk.js";
import { findBlocks, markersOf, replaceBlocks, withBlocksOf } from "../file/marker.js";
import { renderTemplate } from "../file/template.js";
import {
  byPoolAndName,
  type Desired,
  type Pool,
  type ProxyObservation,
  type ProxyPlan,
  type ServedServer,
  unobserved,
} from "../model.js";
import type { Manner } from "../probe.js";
import type { Proxy, ProxyDeps } from "../proxy.js";
import { SoughtProcess } from "../sought-process.js";
import { shortHash } from "../text-hash.js";
import { checkNginx } from "./check.js";
import {
  findInstallation,
  findNginx,
  type Installation,
  type NginxProcesses,
  type NginxStart,
  nginxProcesses,
  serving,
} from "./installation.js";
import { generationOf, mannerIn, parseLines, poolLines, upstreamLines } from "./lines.js";
import { type Loaded, LoadedByWorkers } from "./loaded.js";
import { confirmGeneration, reloadNginx } from "./reload.js";

/** Name of the managed block in the location that reports the live config generation. */
const generationBlock = "generation";

/** Tolerance when comparing file timestamps with process start times. */
const clockSlack: Millis = 100;

/** Polling interval while old workers finish their connections. */
const lookAgain: Millis = 200;

/** Proxy driver for nginx, where every change needs a file write and a reload. */
export class Nginx implements Proxy {
  readonly #config: BalancerConfig;
  readonly #nginx: NginxConfig;
  readonly #pools: readonly string[];
  readonly #loaded: LoadedByWorkers;
  /** The loaded configuration for each observation, which `ProxyObservation` has no field for. */
  readonly #found = new WeakMap<ProxyObservation, Loaded>();
  readonly #sought: SoughtProcess<NginxStart>;
  readonly #file: KnownText;
  /** The config file as last read from disk. */
  #text = "";
  /**
   * Transports by pool, derived from {@link #text}. Cached, because every health check of every
   * member needs one.
   */
  readonly #manners = new Map<string, Manner>();

  constructor(config: BalancerConfig, nginx: NginxConfig, deps: ProxyDeps) {
    this.#config = config;
    this.#nginx = nginx;
    this.#pools = config.pools.map(({ name }) => name);
    this.#loaded = new LoadedByWorkers(deps.notes);
    const { checkTimeout, file } = config;
    this.#sought = new SoughtProcess(() => findNginx(file, checkTimeout), deps.now);
    this.#file = new KnownText(file);
  }

  async observe(): Promise<ProxyObservation> {
    try {
      const text = await textOrEmpty(this.#file);
      if (text !== this.#text) this.#manners.clear();
      this.#text = text;
      const { master } = await this.#installation(text);
      const processes = await this.#processes(master);
      const loaded = this.#loaded.of(processes.workers) ?? (await this.#lookedUp(processes, text));
      const old = this.#loaded.lingering(processes.workers, loaded.servers);
      const observation: ProxyObservation = {
        trouble: undefined,
        process: nameOf(processes, loaded),
        isOutdated: loaded.isOutdated === true,
        servers: [...loaded.servers, ...old].sort(byPoolAndName),
        lingering: processes.workers.filter(({ finishes }) => finishes).length,
      };
      this.#found.set(observation, loaded);
      return observation;
    } catch (error) {
      return unobserved(asOperatorError(error).message);
    }
  }

  mannerOf(pool: string): Manner {
    const manner = this.#manners.get(pool) ?? mannerIn(this.#text, pool);
    this.#manners.set(pool, manner);
    return manner;
  }

  async render(current: string | undefined, desired: Desired): Promise<string> {
    const { file, template, pools } = this.#config;
    const optionsOf = ({ name }: Pool) =>
      pools.find((one) => one.name === name)?.serverOptions ?? "";
    const lines = new Map(desired.pools.map((one) => [one.name, poolLines(one, optionsOf(one))]));
    if (template !== undefined) {
      return renderTemplate({ template, desired, lines, generation: generationOf(lines) });
    }
    if (current === undefined) {
      throw new OperatorError(
        `there is no file ${file}: make one (handlers/lb/nginx.conf is a sample), or set template`,
      );
    }
    this.#requireGeneration(current);
    const generation = generationOf(new Map([...this.#linesOf(current), ...lines]));
    const blocks = new Map([...lines, [generationBlock, [`return 200 "${generation}\\n";`]]]);
    return replaceBlocks(current, blocks, { file, optional: [generationBlock] });
  }

  populated(text: string): ReadonlySet<string> {
    if (this.#config.template !== undefined) return new Set();
    const blocks = findBlocks(text, this.#pools, { file: this.#config.file });
    const isServer = (line: string): boolean => /^\s*server\s(?![^;#]*\bdown\b)/.test(line);
    return new Set(blocks.flatMap(({ name, lines }) => (lines.some(isServer) ? [name] : [])));
  }

  withPartsOf(text: string, other: string): string {
    const { file } = this.#config;
    return withBlocksOf(text, other, this.#pools, { file, optional: [generationBlock] });
  }

  shape(text: string): string {
    if (this.#config.template !== undefined) return text;
    const blocks = new Map([...this.#pools, generationBlock].map((name) => [name, []] as const));
    // A text without valid markers is its own shape.
    return (
      tryOrUndefined(() => replaceBlocks(text, blocks, { optional: [generationBlock] })) ?? text
    );
  }

  async check(staged: string, text: string): Promise<void> {
    const { file, checkTimeout: timeout } = this.#config;
    const { binary, mainFile } = await this.#installation(text);
    await checkNginx({ binary, file, staged, mainFile, timeout });
  }

  plan(_now: Instant, _desired: Desired, text: string, observed: ProxyObservation): ProxyPlan {
    const waits = observed.servers
      .filter(({ inUse }) => inUse > 0)
      .map(({ pool, name, node, inUse }) => {
        const workers = inUse === 1 ? "an old worker" : `${inUse} old workers`;
        return `${pool}/${node ?? name}: ${workers} may have requests under way`;
      });
    const reload = this.#reasonToReload(text, observed);
    return { steps: [], reload, waits, lookAgain: waits.length === 0 ? undefined : lookAgain };
  }

  async reload(_desired: Desired, text: string): Promise<void> {
    const { reloadTimeout } = this.#config;
    const end = performance.now() + reloadTimeout;
    const { master, errorLog } = await this.#installation(text);
    const before = await this.#processes(master);
    const after = await reloadNginx(before, errorLog, reloadTimeout);
    this.#note(after, text);
    const url = this.#nginx.generation;
    if (url === undefined) return;
    await confirmGeneration(url, text, Math.max(0, end - performance.now()));
  }

  #reasonToReload(text: string, observed: ProxyObservation): string | undefined {
    if (observed.trouble !== undefined) return undefined;
    const loaded = this.#found.get(observed)?.generation;
    if (loaded === this.#generation(text)) return undefined;
    return loaded === undefined
      ? "another program reloaded nginx, and it is not known what it loaded"
      : "nginx serves an earlier content of the file";
  }

  #requireGeneration(text: string): void {
    const { file } = this.#config;
    const url = this.#nginx.generation;
    if (url === undefined) return;
    const blocks = findBlocks(text, this.#pools, { file, optional: [generationBlock] });
    if (blocks.some(({ name }) => name === generationBlock)) return;
    const [begin, end] = markersOf(generationBlock);
    throw new OperatorError(
      `${file} has no place for the generation that ${redactUrl(url)} should answer: add the lines "${begin}" and "${end}" in its location`,
    );
  }

  /**
   * Returns a hash that identifies a configuration. In marker mode, it covers only the managed
   * blocks.
   */
  #generation(text: string): string {
    if (this.#config.template !== undefined) return shortHash(text);
    return generationOf(this.#linesOf(text));
  }

  #linesOf(text: string): ReadonlyMap<string, readonly string[]> {
    const blocks = findBlocks(text, this.#pools, { file: this.#config.file });
    return new Map(blocks.map(({ name, lines }) => [name, lines.map((line) => line.trim())]));
  }

  #servers(text: string): readonly ServedServer[] {
    // A template can also output markers.
    const isMarked = this.#config.template === undefined || text.includes("# gossipd begin ");
    if (isMarked) return [...this.#linesOf(text)].flatMap(([pool, own]) => parseLines(pool, own));
    return this.#pools.flatMap((pool) => parseLines(pool, upstreamLines(text, pool)));
  }

  #note(processes: NginxProcesses, text: string): Loaded {
    const loaded = {
      generation: this.#generation(text),
      workers: serving(processes.workers).map(({ id }) => id),
      servers: this.#servers(text),
    };
    this.#loaded.note(loaded);
    return loaded;
  }

  /**
   * Infers what externally started workers have loaded. It is the current file if that has not
   * changed since they started.
   */
  async #lookedUp(processes: NginxProcesses, text: string): Promise<Loaded> {
    const starts = await Promise.all(
      serving(processes.workers).map(({ pid }) => readProcessStartTime(pid)),
    );
    const first = Math.min(...starts.map((start) => start ?? 0));
    // Use ctime, because a file that was renamed into place keeps its older mtime.
    const { ctimeMs } = await stat(this.#config.file).catch(() => ({ ctimeMs: Number.NaN }));
    // The master reads the file first, and DNS lookups, certificates or an occupied port can delay
    // the workers by seconds. Allow for that if the servers differ from those loaded before.
    const isAsBefore = this.#loaded.last?.generation === this.#generation(text);
    const slack = clockSlack + (isAsBefore ? 0 : this.#config.reloadTimeout);
    if (starts.length > 0 && first > ctimeMs + slack) return this.#note(processes, text);
    const servers = this.#loaded.last?.servers ?? this.#servers(text);
    const isOutdated = first > 0 && ctimeMs > first + clockSlack;
    return { generation: undefined, workers: [], servers, isOutdated };
  }

  async #installation(text: string): Promise<Installation> {
    const { checkTimeout, file } = this.#config;
    const start = await this.#sought.find();
    return findInstallation(this.#nginx, file, text, start, checkTimeout);
  }

  async #processes(master: number | string): Promise<NginxProcesses> {
    const text =
      typeof master === "number"
        ? String(master)
        : (await textOrEmpty(new KnownText(master))).trim();
    const found = /^[1-9]\d{0,9}$/.test(text) ? await nginxProcesses(Number(text)) : undefined;
    if (found !== undefined) return found;
    if (process.platform !== "linux") {
      throw new OperatorError("nginx's workers can be seen on Linux only: use the kind command");
    }
    throw new OperatorError(
      text === ""
        ? `nginx does not run: there is no process id in ${master}`
        : `nginx does not run: ${master} names process ${text.slice(0, 10)}, which is no nginx`,
    );
  }
}

/** Returns a file's contents, or an empty string if it does not exist. */
async function textOrEmpty(file: KnownText): Promise<string> {
  return (await file.read())?.text ?? "";
}

/**
 * Returns an ID that changes with every restart and reload, including external ones, but not when a
 * crashed worker is respawned.
 */
function nameOf({ master, workers }: NginxProcesses, loaded: Loaded): string {
  const present = serving(workers).map(({ id }) => id);
  const ids = loaded.workers.length > 0 ? loaded.workers : present.sort();
  return `${master.pid}-${shortHash([master.id, ...ids].join())}`;
}
