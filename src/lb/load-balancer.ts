import { join } from "node:path";
import { catchOperatorError, errorMessage, OperatorError } from "../base/errors.js";
import { lazyImport } from "../base/late-module.js";
import { balancerTag, isOutOfService } from "../base/member.js";
import type { Instant, Millis } from "../base/units.js";
import type { BalancerConfig, LbConfig } from "./config/config.js";
import { ConfigStore } from "./file/config-store.js";
import { StateDir, StateInUseError } from "./file/state-dir.js";
import { handsOf, ReloadTurns } from "./hands.js";
import type { DrainAnswer, LbHost, LbOrder, Preview } from "./host.js";
import { Balancer, type Own } from "./machine/balancer.js";
import type { LbMember, View } from "./model.js";
import type { Proxy, ProxyDeps } from "./proxy.js";
import { Audit } from "./report/audit.js";
import { statusFileIn } from "./report/read-status.js";
import type { BalancerStatus, LbStatus } from "./report/status.js";
import { StatusFile } from "./report/status-file.js";
import { canServe, TrackFile, trackValue } from "./report/track-file.js";
import { InterfaceAddress } from "./vip/interface-address.js";
import { VirtualIp } from "./vip/virtual-ip.js";

/** Reload delay per balancer that sorts ahead of this one; see {@link staggerRank}. */
const staggerStep: Millis = 500;

/** Polling interval while waiting for the state directory lock at startup. */
const folderLook: Millis = 50;

/** Number of distinct stagger delays. Additional balancers share them, which bounds the delay. */
const maxTurns = 4;

/** Keeps the proxies of one configuration in sync with cluster membership. */
export class LoadBalancer {
  readonly #config: LbConfig;
  readonly #host: LbHost;
  readonly #folder: StateDir;
  readonly #audit: Audit;
  readonly #statusFile: StatusFile | undefined;
  readonly #balancers: readonly Balancer[];
  readonly #trackFile: TrackFile | undefined;
  readonly #virtualIp: VirtualIp | undefined;
  /** The member that the operator prefers as the holder of the virtual IP. */
  #preferred: string | undefined;
  #view: View | undefined;

  private constructor(
    config: LbConfig,
    host: LbHost,
    purpose: "keep" | "look",
    folder: StateDir,
    opened: ReadonlyMap<BalancerConfig, Own>,
  ) {
    this.#config = config;
    this.#host = host;
    this.#folder = folder;
    this.#audit = new Audit(join(folder.path, "audit.jsonl"), host.log);
    const { settleTime, stateDir, trackFile, virtualIp } = config;
    if (trackFile !== undefined) this.#trackFile = new TrackFile(trackFile, host.log);
    const shared = { config, host, purpose, audit: this.#audit, changed: () => this.#changed() };
    this.#balancers = Array.from(opened, ([one, own]) => new Balancer(one, shared, own));
    if (purpose === "look") return;
    this.#statusFile = new StatusFile(statusFileIn(stateDir), host, () => this.status());
    if (virtualIp === undefined || host.claim === undefined) return;
    this.#virtualIp = new VirtualIp({
      config: { ...virtualIp, settleTime },
      address: new InterfaceAddress(virtualIp, host.log),
      host,
      isFit: () => canServe(this.#statuses()),
      changed: () => this.#statusFile?.touch(),
    });
  }

  /**
   * Locks the state directory, recovers from an earlier crash and starts reconciling. Waits up to
   * `lockTimeout` for another process to release the lock. Throws OperatorError if the lock is
   * still held or a file has no markers.
   *
   * In "look" (read-only) mode it takes no lock and writes nothing, so {@link preview} can run
   * alongside the managing process.
   */
  static async open(
    config: LbConfig,
    host: LbHost,
    purpose: "keep" | "look" = "keep",
    patience: Millis = 0,
  ): Promise<LoadBalancer> {
    const { stateDir } = config;
    const keeps = purpose === "keep";
    const folder = keeps
      ? await takeFolder(stateDir, host, host.now() + patience)
      : StateDir.look(stateDir, host.log);
    try {
      const opened = new Map<BalancerConfig, Own>();
      const reloads = keeps ? new ReloadTurns(host) : undefined;
      for (const one of config.balancers)
        opened.set(one, await openOwn(one, host, folder, reloads));
      return new LoadBalancer(config, host, purpose, folder, opened);
    } catch (error) {
      await folder.close();
      throw error;
    }
  }

  /**
   * Names of the balancers that apply changes. Dry-run balancers are excluded, because no member
   * needs to wait for them.
   */
  get names(): readonly string[] {
    const working = this.#config.balancers.filter(({ dryRun }) => !dryRun);
    return working.map(({ name }) => name);
  }

  /**
   * Whether any pool can include the local member, in which case a single node counts as a cluster.
   */
  get mayServeItself(): boolean {
    return this.#config.balancers.some(({ pools }) => pools.some((pool) => pool.includeSelf));
  }

  /** Passes the current cluster view to all balancers. Does not wait for them to reconcile. */
  update(view: View): void {
    this.#view = view;
    const names = this.#config.balancers.map(({ name }) => name);
    for (const balancer of this.#balancers) {
      const turn = turnOf(view, names, balancer.config.name);
      balancer.update(view, (turn % maxTurns) * staggerStep);
    }
    this.#track();
    this.#virtualIp?.update(view);
  }

  /**
   * Reconciles every balancer with `view` once, skipping the warm-up. Resolves when all are in sync
   * or have failed, or after `timeout`. `ok` is true if every balancer is in sync.
   */
  async once(view: View, limit: Millis): Promise<{ ok: boolean } & Pick<LbStatus, "balancers">> {
    this.#view = view;
    const until = this.#host.now() + limit;
    await Promise.all(this.#balancers.map((balancer) => balancer.once(view, until)));
    await this.#statusFile?.write();
    const { balancers } = this.status();
    const ok = balancers.every(
      (one) => one.ok && (one.dryRun || (one.applied !== null && one.applied === one.version)),
    );
    return { ok, balancers };
  }

  /**
   * Returns the changes that would be made for `view`. Throws OperatorError if a file cannot be
   * rendered.
   */
  async preview(view: View): Promise<readonly Preview[]> {
    this.#view = view;
    const previews = [];
    for (const balancer of this.#balancers) previews.push(await balancer.preview(view));
    return previews;
  }

  /**
   * Returns each balancer's drain state for `node`. A peer balancer is reported as "serving" while
   * it holds the virtual IP that this node is about to take over.
   */
  drained(node: string): readonly DrainAnswer[] {
    const answers = this.#balancers.map((balancer) => balancer.drained(node));
    if (this.#virtualIp?.isToTakeFrom(node) !== true) return answers;
    return answers.map((answer) => ({ ...answer, state: "serving" }));
  }

  /** Executes an operator command and returns a one-line result. Throws OperatorError. */
  order(order: LbOrder): string {
    if (order.kind === "prefer") return this.#prefer(order.node);
    const named = this.#balancers.filter(
      ({ config }) => order.balancer === undefined || config.name === order.balancer,
    );
    if (named.length === 0) {
      const names = this.#balancers.map(({ config }) => config.name).join(", ");
      throw new OperatorError(`there is no balancer ${order.balancer}, but ${names}`);
    }
    const answers = named.map((balancer) => catchOperatorError(() => balancer.order(order)));
    const done = answers.filter((answer) => typeof answer === "string");
    // A command can name a pool that only one balancer has, so fail only if every balancer rejects
    // it.
    if (done.length === 0) throw answers[0];
    return done.join("; ");
  }

  #prefer(node: string | undefined): string {
    if (this.#virtualIp !== undefined) return this.#virtualIp.prefer(node);
    if (this.#trackFile === undefined) {
      throw new OperatorError(
        "neither virtual_ip nor track_file is configured: no address is shared",
      );
    }
    this.#preferred = node;
    this.#track();
    if (node === undefined) return "nobody is preferred as the holder of the address";
    return node === this.#view?.self ? "takes the address" : `leaves the address to ${node}`;
  }

  #changed(): void {
    this.#statusFile?.touch();
    this.#track();
    this.#virtualIp?.reconsider();
  }

  #track(): void {
    if (this.#trackFile === undefined) return;
    const isPreferred = this.#preferred !== undefined && this.#preferred === this.#view?.self;
    const own = this.#view?.members.find(({ name }) => name === this.#view?.self);
    this.#trackFile.set(trackValue(this.#statuses(), isPreferred, own && isOutOfService(own.tags)));
  }

  #statuses(): readonly BalancerStatus[] {
    return this.#balancers.map((balancer) => balancer.status());
  }

  status(): LbStatus {
    return {
      at: this.#host.wallClock(),
      keeper: this.#statusFile?.keeper() ?? null,
      self: this.#view?.self ?? "",
      joined: this.#view?.joined ?? false,
      virtualIp: this.#virtualIp?.status() ?? null,
      balancers: this.#statuses(),
    };
  }

  /**
   * Stops all balancers and waits for running tasks. The proxies keep serving their current
   * configuration.
   */
  async stop(): Promise<void> {
    await Promise.all([this.#virtualIp, ...this.#balancers].map((part) => part?.stop()));
    await this.#statusFile?.stop();
    await this.#audit.written();
    try {
      await this.#folder.close();
    } catch (error) {
      // A full disk must not block shutdown. The next process ignores a lock whose owner has
      // exited.
      const fields = { folder: this.#folder.path, error: errorMessage(error) };
      this.#host.log.warn(fields, "lock not released");
    }
  }
}

async function takeFolder(path: string, host: LbHost, end: Instant): Promise<StateDir> {
  for (;;) {
    try {
      return await StateDir.open(path, host.log);
    } catch (error) {
      if (!(error instanceof StateInUseError) || host.now() >= end) throw error;
    }
    await new Promise<void>((resolve) => {
      host.after(folderLook, resolve);
    });
  }
}

/**
 * Opens the driver, state store and executor of one balancer. Without `reloads`, the balancer is
 * read-only.
 */
async function openOwn(
  config: BalancerConfig,
  host: LbHost,
  state: StateDir,
  reloads: ReloadTurns | undefined,
): Promise<Own> {
  const { file, backups } = config;
  const { folder, notes } = await state.balancer(config.name, file);
  const deps: ProxyDeps = { log: host.log, now: () => host.now(), notes };
  const proxy = host.proxies?.(config, deps) ?? (await openProxy(config, deps));
  const store = reloads && (await ConfigStore.open({ file, folder, backups }));
  if (store?.recovered !== undefined) {
    host.log.warn({ balancer: config.name, recovered: store.recovered }, "file was repaired");
  }
  const keeping = reloads && store && { store, folder, reloads };
  return { proxy, notes, carryOut: handsOf(config, proxy, keeping, host) };
}

/**
 * Returns the number of balancers that reload before this one when all need to reload at once.
 * Every node derives the same order from the member names and `balancer` tags. Staggering avoids
 * disrupting all proxies together, and the first balancer acts as a canary for a bad file.
 */
function turnOf(view: View, own: readonly string[], name: string): number {
  const known = view.members
    .filter(({ status, tags }) => status === "alive" && tags.has(balancerTag))
    .flatMap((member) => balancersOn(member).map((one) => `${member.name}\n${one}`));
  const all = new Set([...known, ...own.map((one) => `${view.self}\n${one}`)]);
  const mine = `${view.self}\n${name}`;
  return [...all].filter((one) => one < mine).length;
}

function balancersOn(member: LbMember): readonly string[] {
  return (member.tags.get(balancerTag) ?? "").split(",").slice(0, maxTurns);
}

/** Opens the driver for a balancer's proxy. Each driver module is loaded on demand. */
export async function openProxy(config: BalancerConfig, deps: ProxyDeps): Promise<Proxy> {
  const { proxy } = config;
  if (proxy.kind === "haproxy") {
    const { Haproxy } = await lazyImport(() => import("./haproxy/haproxy.js"));
    return new Haproxy(config, proxy, deps);
  }
  if (proxy.kind === "nginx") {
    const { Nginx } = await lazyImport(() => import("./nginx/nginx.js"));
    return new Nginx(config, proxy, deps);
  }
  const { openCommand } = await lazyImport(() => import("./command.js"));
  return openCommand(config, proxy, deps);
}
