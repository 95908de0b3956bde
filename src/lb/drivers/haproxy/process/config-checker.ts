import {
  listProcessTreeListeners,
  readListeningSockets,
} from "../../../../system/listening-sockets.js";
import { sharesNetwork } from "../../../../system/namespaces.js";
import type { BalancerConfig, HaproxyConfig } from "../../../config/config.js";
import {
  type BindDirectives,
  computeEffectiveBinds,
  excludeBindDirectives,
  parseBindAddresses,
  parseBindKey,
  rejectBindChanges,
  verifyNewBindsAvailable,
} from "../config/binds.js";
import type { HaproxyConfigCache } from "../config/config-cache.js";
import type { ParsedHaproxyConfig } from "../config/parsed-config.js";
import { validateHaproxyConfig } from "./config-validation.js";
import type { HaproxyEndpoints } from "./endpoints.js";
import type { HaproxyInspector } from "./inspector.js";
import type { HaproxyLaunchWatcher } from "./launch-watcher.js";

interface CheckerDeps {
  readonly configs: HaproxyConfigCache;
  readonly endpoints: Pick<HaproxyEndpoints, "findProcess">;
  readonly launchWatcher: HaproxyLaunchWatcher;
  readonly running: Pick<HaproxyInspector, "checkDescriptors">;
}

/** Checks that the running HAProxy can load a config, before it is written and before a reload. */
export class HaproxyConfigChecker {
  readonly #config: BalancerConfig;
  readonly #settings: HaproxyConfig;
  readonly #deps: CheckerDeps;

  constructor(config: BalancerConfig, settings: HaproxyConfig, deps: CheckerDeps) {
    this.#config = config;
    this.#settings = settings;
    this.#deps = deps;
  }

  /** Implements `ProxyDriver.check`. `workerPid` is the PID that the serving process reports. */
  async check(
    staged: string,
    text: string,
    live: string | undefined,
    workerPid: number,
  ): Promise<void> {
    const { file } = this.#config;
    const { configs, endpoints, launchWatcher, running } = this.#deps;
    await launchWatcher.refresh();
    const next = configs.parse(text);
    configs.requirePools(next);
    if (live === undefined) return await this.#validateSyntax(staged);
    const before = configs.parse(live);
    const worker = await endpoints.findProcess(workerPid, before);
    const listeners = worker && (await listProcessTreeListeners(worker.pid));
    const ports = listeners && new Set(listeners.map(({ port }) => port));
    const binds = computeEffectiveBinds(before.binds, next.binds, ports);
    if (!this.#settings.allowBindChanges) rejectBindChanges(next.binds, binds, file);
    await this.#validateSyntax(staged);
    await this.#verifyNewBinds(next.binds, binds);
    await running.checkDescriptors(before, next);
  }

  /**
   * Tests the new `bind` directives before a reload, because another program may have written them.
   * They are compared with those that the process loaded (`loadedBinds`), because the changed file no
   * longer shows where HAProxy listens.
   */
  async revalidate(
    next: ParsedHaproxyConfig,
    loadedBinds: readonly string[] | undefined,
  ): Promise<void> {
    if (loadedBinds !== undefined)
      await this.#verifyNewBinds(next.binds, loadedBinds.map(parseBindKey));
  }

  /** Tests the new addresses, unless HAProxy is in another network namespace, where we cannot. */
  async #verifyNewBinds(next: BindDirectives, live: BindDirectives): Promise<void> {
    if (excludeBindDirectives(next, live).length === 0) return;
    const { process } = this.#deps.launchWatcher.launch;
    const isLocal = (process && (await sharesNetwork(process.pid))) ?? (await areBoundHere(live));
    if (isLocal) await verifyNewBindsAvailable(next, live, this.#config.file);
  }

  async #validateSyntax(staged: string): Promise<void> {
    const { launchWatcher } = this.#deps;
    const binary = this.#settings.binary ?? launchWatcher.launch.program ?? "haproxy";
    await validateHaproxyConfig(launchWatcher, binary, staged, this.#config.checkTimeout);
  }
}

/** Returns false if the directives have TCP ports, and this network namespace listens on none. */
async function areBoundHere(binds: BindDirectives): Promise<boolean> {
  const ports = binds.flatMap(parseBindAddresses).map(({ port }) => port);
  const listeners = await readListeningSockets();
  return ports.length === 0 || (listeners?.some(({ port }) => ports.includes(port)) ?? true);
}
