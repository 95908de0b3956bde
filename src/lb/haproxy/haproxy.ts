import { lruSet, weakMemoize } from "../../base/collections.js";
import { asOperatorError, errorMessage, OperatorError, tryOrUndefined } from "../../base/errors.js";
import { isObject } from "../../base/json-object.js";
import { lazyImport } from "../../base/late-module.js";
import type { Instant } from "../../base/units.js";
import { listProcessTreeListeners } from "../../system/listeners.js";
import type { BalancerConfig, HaproxyConfig } from "../config/config.js";
import { KnownText } from "../file/disk.js";
import { replaceBlocks } from "../file/marker.js";
import {
  type Desired,
  type ProxyObservation,
  type ProxyPlan,
  type Step,
  unobserved,
} from "../model.js";
import type { Manner } from "../probe.js";
import type { Proxy, ProxyDeps } from "../proxy.js";
import { textHash } from "../text-hash.js";
import { bindsInForce, formOf, parseForm, refuseBindChanges, tryBinds } from "./binds.js";
import { checkHaproxy } from "./check.js";
import { mannerWith, serversOf } from "./config-servers.js";
import { ConfigText, type PoolPlace } from "./config-text.js";
import {
  type LineKind,
  linesOfPool,
  optionsIn,
  ownedLines,
  refuseSharedBackends,
  serverDefaultsOf,
  shapeOf,
} from "./pool-text.js";
import { planReload, reloadHaproxy } from "./reload.js";
import { noSocket, RunningHaproxy } from "./running.js";
import { performSteps } from "./runtime-perform.js";
import { type Drains, planSlots } from "./runtime-plan.js";
import type { PlannedPool } from "./runtime-slot.js";
import { renderServerLine } from "./server-lines.js";
import { withoutSlot } from "./slots.js";
import { AroundHaproxy } from "./start.js";
import { discardStates, filterStates, stateTargets, writeStates } from "./state-filter.js";

/**
 * State store key that records what the serving process has loaded, which HAProxy cannot report. It
 * determines whether a reload is needed, including after a gossipd restart or an external reload.
 */
const loadedKey = "haproxy loaded";

/**
 * Size of the parse and validation caches. A reconciliation uses two texts, the old and the new.
 */
const keptTexts = 4;

/** Proxy driver for HAProxy, managing one configuration file. */
export class Haproxy implements Proxy {
  readonly #config: BalancerConfig;
  readonly #settings: HaproxyConfig;
  readonly #deps: ProxyDeps;
  readonly #pools: readonly string[];
  readonly #file: KnownText;
  readonly #around: AroundHaproxy;
  readonly #running: RunningHaproxy;
  /** LRU cache of parsed texts, with at most {@link maxCachedTexts} entries. */
  readonly #parsed = new Map<string, ConfigText>();
  /** Cache of shape hashes, which every poll needs. */
  readonly #shapes = new WeakMap<ConfigText, string>();
  /** Hashes of the shapes that passed validation, at most {@link maxCachedTexts}. */
  #checked: readonly string[] = [];
  /** The config file as last read from disk. */
  #disk: ConfigText | undefined;
  /** The last known locations of the pools. */
  #seen: readonly PoolPlace[] = [];
  /** Memoised, because every health check of every member needs the transport. */
  readonly #mannerAt = weakMemoize((place: PoolPlace) => {
    const options = optionsIn(this.#config, place.pool, place, this.#deps.notes);
    return mannerWith(`${serverDefaultsOf(place)} ${options}`);
  });
  /** ID of the last observed serving process. */
  #process = "";
  #drains: Drains = new Map();

  constructor(config: BalancerConfig, settings: HaproxyConfig, deps: ProxyDeps) {
    this.#config = config;
    this.#settings = settings;
    this.#deps = deps;
    this.#pools = config.pools.map(({ name }) => name);
    this.#file = new KnownText(config.file);
    this.#around = new AroundHaproxy(config.file, deps.now);
    this.#running = new RunningHaproxy(settings, deps.log, this.#around);
  }

  async observe(only?: "process"): Promise<ProxyObservation> {
    try {
      await this.#around.look();
      const seen = await this.#file.read();
      const config = seen && this.#parse(seen.text);
      this.#disk = config;
      const places = this.#placesIn(config);
      // If the markers were removed from the file, HAProxy still serves what it loaded, so keep the
      // previous locations.
      if (places.length > 0) this.#seen = places;
      const observed = await this.#running.observe(config, only === "process" ? [] : this.#seen);
      if (observed.process !== this.#process) this.#around.lookAnew();
      this.#process = observed.process;
      if (observed.trouble !== undefined || config === undefined) return observed;
      return { ...observed, isOutdated: this.#isNewer(config, seen?.modified ?? 0, observed) };
    } catch (error) {
      return unobserved(asOperatorError(error).message);
    }
  }

  mannerOf(pool: string): Manner {
    const place = this.#seen.find((one) => one.pool === pool);
    if (place !== undefined) return this.#mannerAt(place);
    return mannerWith(optionsIn(this.#config, pool, undefined, this.#deps.notes));
  }

  async render(
    current: string | undefined,
    desired: Desired,
    observed: ProxyObservation,
  ): Promise<string> {
    const { file, template } = this.#config;
    const config = current === undefined ? undefined : this.#parse(current);
    const question = {
      config: this.#config,
      places: this.#placesIn(config),
      served: observed.trouble === undefined ? observed.servers : undefined,
      kind: this.#kindOf(config),
      slots: this.#settings.slots,
      mayShrink: config !== undefined && this.#staleness(config, observed) !== undefined,
      notes: this.#deps.notes,
    };
    const texts = new Map<string, readonly string[]>();
    for (const pool of desired.pools) {
      const lines = linesOfPool(pool, question);
      const nodes = withoutSlot(pool, lines);
      if (nodes.length > 0) this.#deps.log.warn({ pool: pool.name, nodes }, "no slot for servers");
      texts.set(pool.name, lines.map(renderServerLine));
    }
    if (template !== undefined) {
      const { renderTemplate } = await lazyImport(() => import("../file/template.js"));
      return await renderTemplate({ template, desired, lines: texts });
    }
    if (config === undefined) {
      throw new OperatorError(
        `there is no file ${file}: write one for HAProxy with the lines "# gossipd begin ${this.#pools[0]}" and "# gossipd end ${this.#pools[0]}" in a backend, or give "template"`,
      );
    }
    const text = replaceBlocks(config.text, texts, { file });
    // `locatePools` throws unless the markers are inside backends.
    const places = config.places(this.#pools, file);
    if (this.#kindOf(config) === "slots") refuseSharedBackends(places, file);
    return text;
  }

  populated(text: string): ReadonlySet<string> {
    if (this.#config.template !== undefined) return new Set();
    const config = this.#parse(text);
    const servers = serversOf(config).filter(({ disabled }) => !disabled);
    const places = this.#placesIn(config).filter(({ numbers, section }) =>
      servers.some(({ backend, line }) => backend === section.name && numbers.has(line)),
    );
    return new Set(places.map(({ pool }) => pool));
  }

  shape(text: string): string {
    const config = this.#parse(text);
    const kind = this.#kindOf(config);
    return kind === "named" ? text : shapeOf(text, this.#placesIn(config), kind);
  }

  #shapeHash(config: ConfigText): string {
    const known = this.#shapes.get(config) ?? textHash(this.shape(config.text));
    this.#shapes.set(config, known);
    return known;
  }

  async check(staged: string, text: string, live: string | undefined): Promise<void> {
    const { file } = this.#config;
    await this.#around.look();
    const next = this.#parse(text);
    next.places(this.#pools, file);
    if (live === undefined) return await this.#checkWords(staged, next);
    const before = this.#parse(live);
    const listeners = await listProcessTreeListeners(Number.parseInt(this.#process, 10));
    const ports = listeners && new Set(listeners.map(({ port }) => port));
    const binds = bindsInForce(before.binds, next.binds, ports);
    if (!this.#settings.allowBindChanges) refuseBindChanges(next.binds, binds, file);
    await this.#checkWords(staged, next);
    await tryBinds(next.binds, binds, file);
    await this.#running.checkDescriptors(before, next);
  }

  plan(now: Instant, desired: Desired, text: string, observed: ProxyObservation): ProxyPlan {
    if (observed.trouble !== undefined) {
      return { steps: [], reload: undefined, waits: [observed.trouble], lookAgain: undefined };
    }
    const config = this.#parse(text);
    const stale = this.#staleness(config, observed);
    const pools = this.#planned(config, config.places(this.#pools, this.#config.file), desired);
    if (this.#kindOf(config) === "named") return planReload(pools, observed, stale);
    const { drains, ...plan } = planSlots(now, pools, observed.servers, this.#drains);
    this.#drains = drains;
    return { ...plan, reload: stale ?? plan.reload };
  }

  async perform(steps: readonly Step[]): Promise<void> {
    if (steps.length === 0) return;
    const stats = this.#running.stats(this.#disk);
    if (stats === undefined) throw noSocket(this.#config.file);
    await performSteps(stats, steps, this.#process);
  }

  async reload(desired: Desired, text: string): Promise<void> {
    const { file, reloadTimeout } = this.#config;
    await this.#around.look();
    const next = this.#parse(text);
    await this.#reexamine(next);
    const states = this.#settings.stateFile ?? next.stateFile;
    try {
      if (states !== undefined) await this.#handStatesOver(states, next, desired);
      await reloadHaproxy({
        file,
        master: this.#running.master ?? (await this.#running.masterProcess(next)),
        stats: this.#running.stats(next),
        timeout: reloadTimeout,
        now: this.#deps.now,
      });
    } finally {
      const complain = (error: unknown) =>
        this.#deps.log.error({ error: errorMessage(error) }, "states of servers left behind");
      if (states !== undefined) await discardStates(states).catch(complain);
    }
    const { process } = await this.#running.observe(next, []);
    this.#remember(next, process);
  }

  #parse(text: string): ConfigText {
    const { surroundings } = this.#around;
    const known = this.#parsed.get(text);
    const config =
      known?.surroundings === surroundings ? known : new ConfigText(text, surroundings);
    lruSet(this.#parsed, text, config, keptTexts);
    return config;
  }

  /** Returns the locations of all pools, or an empty array if any pool is missing from the file. */
  #placesIn(config: ConfigText | undefined): readonly PoolPlace[] {
    return tryOrUndefined(() => config?.places(this.#pools, this.#config.file)) ?? [];
  }

  /** Returns how servers are updated: in slots, dynamically, or ("named") only by a reload. */
  #kindOf(config: ConfigText | undefined): LineKind {
    const { mode, socket } = this.#settings;
    if (mode === "reload") return "named";
    if (mode !== "auto") return mode;
    const asks = socket !== undefined || config === undefined || config.statsSocket !== undefined;
    return asks ? "slots" : "named";
  }

  #planned(config: ConfigText, places: readonly PoolPlace[], desired: Desired): PlannedPool[] {
    const dynamic = this.#kindOf(config) === "dynamic";
    return places.flatMap((place) => {
      const pool = desired.pools.find(({ name }) => name === place.pool);
      const settings = this.#config.pools.find(({ name }) => name === place.pool);
      if (pool === undefined || settings === undefined) return [];
      return {
        pool: place.pool,
        backend: place.section.name,
        lines: ownedLines(place, pool),
        desired: pool,
        exclusive: settings.exclusive !== undefined,
        drainLimit: settings.drainLimit,
        ...(dynamic ? { dynamic: { defaults: serverDefaultsOf(place) } } : {}),
      };
    });
  }

  /**
   * Returns why the serving process needs a reload, or undefined if it has already loaded this
   * configuration.
   */
  #staleness(config: ConfigText, { process }: ProxyObservation): string | undefined {
    const { failedReloads } = this.#running;
    if (failedReloads > 0) {
      return `the last reload failed (${failedReloads} in a row), and HAProxy would end with its process`;
    }
    const loaded = this.#loadedBy(process);
    if (loaded === undefined)
      return `it is not known whether process ${process} has loaded the file`;
    if (loaded.shape === this.#shapeHash(config)) return undefined;
    return "the file has changed by more than its servers since it was loaded";
  }

  /**
   * Returns true if the file was modified after a process with an unknown configuration started. A
   * process that started after the last write is recorded as having loaded the file, whoever
   * started it.
   */
  #isNewer(config: ConfigText, modified: number, { process }: ProxyObservation): boolean {
    if (this.#loadedBy(process) !== undefined) return false;
    // The start time has one-second resolution, so the order is ambiguous within that second.
    const started = 1_000 * Number(process.split("@")[1] || Number.NaN);
    if (modified < started) this.#remember(config, process);
    return modified >= started + 1_000;
  }

  /**
   * Returns the shape hash and `bind` directives that `process` has loaded, if they were recorded.
   */
  #loadedBy(process: string): { shape: string; binds: readonly string[] } | undefined {
    const note = this.#deps.notes.read(loadedKey);
    const { shape, binds } = isObject(note) && note.process === process ? note : {};
    if (typeof shape !== "string" || !Array.isArray(binds)) return undefined;
    return { shape, binds: binds.map(String) };
  }

  #remember(config: ConfigText, process: string): void {
    const shape = this.#shapeHash(config);
    this.#deps.notes.write(loadedKey, { process, shape, binds: config.binds.map(formOf) });
  }

  /** Validates the `staged` file with `haproxy -c` and caches the result by shape. */
  async #checkWords(staged: string, next: ConfigText): Promise<void> {
    const binary = this.#settings.binary ?? this.#around.start.program ?? "haproxy";
    await checkHaproxy(this.#around, binary, staged, this.#config.checkTimeout);
    this.#checked = [...this.#checked, this.#shapeHash(next)].slice(-keptTexts);
  }

  /**
   * Validates a text that another program may have written. New `bind` directives are determined
   * against what the process loaded, because the changed file no longer shows where HAProxy
   * listens.
   */
  async #reexamine(next: ConfigText): Promise<void> {
    const { file } = this.#config;
    if (!this.#checked.includes(this.#shapeHash(next))) await this.#checkWords(file, next);
    const binds = this.#loadedBy(this.#process)?.binds;
    if (binds !== undefined) await tryBinds(next.binds, binds.map(parseForm), file);
  }

  /**
   * Writes the server state file for the new process. A failure does not block the reload; the new
   * process then assumes that all servers are up.
   */
  async #handStatesOver(path: string, next: ConfigText, desired: Desired): Promise<void> {
    try {
      const answers = await this.#running.stats(this.#disk)?.ask(["show servers state"]);
      const targets = stateTargets(next, this.#planned(next, this.#placesIn(next), desired));
      await writeStates(path, filterStates(answers?.[0] ?? "", targets));
    } catch (error) {
      this.#deps.log.warn(
        { error: asOperatorError(error).message },
        "states of servers not handed over",
      );
      await discardStates(path);
    }
  }
}
