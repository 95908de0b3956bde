import { join } from "node:path";
import { attempt, OperatorError, reasonOf } from "../base/errors.js";
import { lateModule } from "../base/late-module.js";
import { balancerTag, isTakenOut } from "../base/member.js";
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

/** How long others go before, for each balancer whose name sorts before; see {@link turnOf}. */
const staggerStep: Millis = 500;

/** How often a start looks whether the state folder is free. */
const folderLook: Millis = 50;

/** If there are more balancers they share these turns, so that none waits too long. */
const maxTurns = 4;

/** Keeps the proxies of one configuration in step with the cluster. */
export class LoadBalancer {
  readonly #config: LbConfig;
  readonly #host: LbHost;
  readonly #folder: StateDir;
  readonly #audit: Audit;
  readonly #statusFile: StatusFile | undefined;
  readonly #balancers: readonly Balancer[];
  readonly #trackFile: TrackFile | undefined;
  readonly #virtualIp: VirtualIp | undefined;
  /** The member that should hold the shared address. */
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
   * Takes the state folder, repairs what a crash left and watches from then on. Another process that has the folder
   * is waited for until `patience` is over. Throws OperatorError if it has it still, or a file has no markers.
   *
   * One that is opened to `look` takes and writes nothing, so that it can {@link preview} beside the keeper.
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

  /** The balancers that change anything: no member has to wait for a dry run. */
  get names(): readonly string[] {
    const working = this.#config.balancers.filter(({ dryRun }) => !dryRun);
    return working.map(({ name }) => name);
  }

  /** Whether a pool may have the own member: then one that is alone is a cluster too. */
  get mayServeItself(): boolean {
    return this.#config.balancers.some(({ pools }) => pools.some((pool) => pool.includeSelf));
  }

  /** Tells of the cluster as it is now; returns at once. */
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
   * Brings everything in step with one view, without warm-up; resolves then, when a balancer failed, or
   * at the limit. `ok`: every balancer is in step.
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

  /** What would be done for `view`. Throws OperatorError when a file cannot be rendered. */
  async preview(view: View): Promise<readonly Preview[]> {
    this.#view = view;
    const previews = [];
    for (const balancer of this.#balancers) previews.push(await balancer.preview(view));
    return previews;
  }

  /**
   * Whether `node` may stop: one answer per balancer. Another balancer may not while it has the address
   * that this one is about to take.
   */
  drained(node: string): readonly DrainAnswer[] {
    const answers = this.#balancers.map((balancer) => balancer.drained(node));
    if (this.#virtualIp?.isToTakeFrom(node) !== true) return answers;
    return answers.map((answer) => ({ ...answer, state: "serving" }));
  }

  /** Does what an operator asks for; says in one line what was done. Throws OperatorError. */
  order(order: LbOrder): string {
    if (order.kind === "prefer") return this.#prefer(order.node);
    const named = this.#balancers.filter(
      ({ config }) => order.balancer === undefined || config.name === order.balancer,
    );
    if (named.length === 0) {
      const names = this.#balancers.map(({ config }) => config.name).join(", ");
      throw new OperatorError(`there is no balancer ${order.balancer}, but ${names}`);
    }
    const answers = named.map((balancer) => attempt(() => balancer.order(order)));
    const done = answers.filter((answer) => typeof answer === "string");
    // A pool of one balancer means nothing to the others.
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
    this.#trackFile.set(trackValue(this.#statuses(), isPreferred, own && isTakenOut(own.tags)));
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

  /** Ends what runs and waits for it; the proxies go on as they are. */
  async stop(): Promise<void> {
    await Promise.all([this.#virtualIp, ...this.#balancers].map((part) => part?.stop()));
    await this.#statusFile?.stop();
    await this.#audit.written();
    try {
      await this.#folder.close();
    } catch (error) {
      // A full disk does not keep the process from ending: the lock of a process that is gone is none.
      const fields = { folder: this.#folder.path, error: reasonOf(error) };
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

/** Without `reloads` the balancer only looks. */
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
 * How many balancers reload before this one, when all want to at the same time: by the names of their
 * members and their own, which all of them know by the tag `balancer`. So not all are disturbed at once,
 * and a file that is wrong is found by the first.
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

/** The proxy behind a balancer. Each kind is loaded when it is asked for. */
export async function openProxy(config: BalancerConfig, deps: ProxyDeps): Promise<Proxy> {
  const { proxy } = config;
  if (proxy.kind === "haproxy") {
    const { Haproxy } = await lateModule(() => import("./haproxy/haproxy.js"));
    return new Haproxy(config, proxy, deps);
  }
  if (proxy.kind === "nginx") {
    const { Nginx } = await lateModule(() => import("./nginx/nginx.js"));
    return new Nginx(config, proxy, deps);
  }
  const { openCommand } = await lateModule(() => import("./command.js"));
  return openCommand(config, proxy, deps);
}
