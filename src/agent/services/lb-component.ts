import { join } from "node:path";
import { asOperatorErrorOrRethrow, getErrorMessage, OperatorError } from "../../base/errors.js";
import { lazyImport } from "../../base/lazy-import.js";
import { balancerTagName } from "../../base/member.js";
import { type Bytes, type Millis, seconds } from "../../base/units.js";
import type { LbConfig } from "../../lb/config/config.js";
import type { LoadBalancerDeps } from "../../lb/host.js";
import type { LoadBalancer } from "../../lb/load-balancer.js";
import type { LbStatus } from "../../lb/report/status.js";
import type { selectWatchedMembers } from "../../lb/watched-members.js";
import type { Serf } from "../../serf/serf.js";
import { resolvesWithin, type scheduleTimeout } from "../../system/timers.js";
import type { LocalTagStore } from "../member/local-tags.js";
import { getLbMembers } from "../member/member-list.js";

/** Interval for polling the local node's health, because no event is emitted when it changes. */
const healthInterval: Millis = seconds(1);

/**
 * How long to wait at startup for another process, such as one finishing a reconciliation, to
 * release the state directory.
 */
const openTimeout: Millis = seconds(3);

/**
 * How long shutdown waits for a running reconciliation. An interrupted one is repaired at the next
 * start.
 */
const stopTimeout: Millis = seconds(5);

type LbReloadResult = "unchanged" | "changed" | "rejected";

export interface LbComponentDeps
  extends Pick<LoadBalancerDeps, "log" | "now" | "onReconciled" | "proxies"> {
  readonly schedule: typeof scheduleTimeout;
  readonly serf: Pick<Serf, "health" | "local" | "members" | "isSuspected">;
  /** Returns false while the member list may be incomplete. */
  readonly isJoined: () => boolean;
  readonly tags: Pick<LocalTagStore, "setTransient">;
  /** Watches the servers directly. Without it, the balancers rely on gossip alone. */
  readonly watcher?: {
    readonly watch: (names: readonly string[], onChange: () => void) => void;
    readonly isSuspected: (name: string) => boolean;
  };
}

/**
 * The load balancer and its lazily loaded modules. Exists only while load balancing is configured.
 */
interface LbInstance {
  readonly config: LbConfig;
  readonly loadBalancer: LoadBalancer;
  readonly queries: typeof import("../../lb/queries.js");
  readonly selectWatched: typeof selectWatchedMembers;
}

/**
 * Runs the load balancer inside the agent. It passes every membership change, including suspicions,
 * to the load balancer and answers load balancing queries from other members.
 *
 * The modules in src/lb are loaded only if load balancing is configured.
 */
export class LbComponent {
  readonly #deps: LbComponentDeps;
  #instance: LbInstance | undefined;
  /** Promise chain that serializes configuration reloads. */
  #reloadQueue: Promise<unknown> = Promise.resolve();
  #isDirty = false;
  #isRunning = false;
  #stopped: Promise<void> | undefined;
  #cancelTick: () => void = () => {};
  #lastHealth = "";

  constructor(deps: LbComponentDeps) {
    this.#deps = deps;
  }

  /** Opens the load balancer if `config` is defined. Rejects with {@link OperatorError}. */
  async open(config: LbConfig | undefined): Promise<void> {
    this.#instance = config && (await this.#createInstance(config));
  }

  /**
   * Starts passing membership updates to the load balancer. Called once the local node has started.
   */
  start(): void {
    this.#isRunning = true;
    this.#setBalancerTag();
    this.#tick();
  }

  /** Schedules an asynchronous update after a membership change. */
  onMembersChanged(): void {
    if (this.#instance === undefined || this.#isDirty) return;
    this.#isDirty = true;
    setImmediate(() => this.#pushMembers());
  }

  /**
   * Applies the configuration that `read` returns. If reading or applying it fails with an {@link
   * OperatorError}, logs the error and keeps the previous configuration.
   */
  reload(read: () => Promise<LbConfig | undefined>): Promise<LbReloadResult> {
    const { log } = this.#deps;
    const result = this.#reloadQueue.then(async (): Promise<LbReloadResult> => {
      try {
        const config = await read();
        // Comparing JSON is enough, because selectors and other non-JSON values are derived from
        // strings in the config.
        if (JSON.stringify(config) === JSON.stringify(this.#instance?.config)) return "unchanged";
        await this.#replace(config);
        return "changed";
      } catch (error) {
        if (!(error instanceof OperatorError)) throw error;
        const message =
          this.#instance === undefined
            ? "invalid load balancer configuration"
            : "invalid load balancer configuration; keeping the previous configuration";
        for (const reason of error.message.split("\n")) log.error({ reason }, message);
        return "rejected";
      }
    });
    this.#reloadQueue = result;
    return result;
  }

  /**
   * Returns the response to a load balancing query, or undefined if this agent does not handle the
   * query.
   */
  handleQuery(name: string, payload: Bytes): string | undefined {
    const instance = this.#getFreshInstance();
    return instance?.queries.handleLbQuery(instance.loadBalancer, name, payload, this.#deps.now());
  }

  /** Executes a JSON-encoded command and returns a one-line summary. Throws `OperatorError`. */
  runCommand(json: string): string {
    const instance = this.#getFreshInstance();
    if (instance === undefined)
      throw new OperatorError("no load balancer is configured on this agent");
    return instance.loadBalancer.execute(instance.queries.parseLbCommand(json, this.#deps.now()));
  }

  /** Whether one of this agent's balancers routes requests to the local member. */
  get routesToSelf(): boolean {
    if (this.#instance === undefined || this.#stopped !== undefined) return false;
    const { loadBalancer } = this.#instance;
    if (!loadBalancer.includesSelf) return false;
    return loadBalancer
      .drainStatus(this.#deps.serf.local.name)
      .some(({ state }) => state !== "out");
  }

  /** Names of the managed balancers, excluding those in dry-run mode. */
  get names(): readonly string[] {
    return this.#instance?.loadBalancer.names ?? [];
  }

  /** The load balancer's status, or undefined if load balancing is not configured. */
  get status(): LbStatus | undefined {
    return this.#instance?.loadBalancer.status();
  }

  /**
   * Path of the status file that `info` reports, or undefined if load balancing is not configured.
   */
  get statusFile(): string | undefined {
    return this.#instance && join(this.#instance.config.stateDir, "status.json");
  }

  /**
   * Stops reconciling and leaves the proxies unchanged. Must be called before the leave, because
   * the member list is no longer reliable afterwards. Idempotent.
   */
  stop(): Promise<void> {
    this.#stopped ??= this.#close();
    return this.#stopped;
  }

  /**
   * Flushes pending membership changes and returns the running instance, if any. Queries need the
   * flush, because the querying member has often just changed its own state.
   */
  #getFreshInstance(): LbInstance | undefined {
    if (this.#instance === undefined || this.#stopped !== undefined) return undefined;
    if (this.#isDirty) this.#pushMembers();
    return this.#instance;
  }

  async #close(): Promise<void> {
    this.#cancelTick();
    this.#watch([]);
    // Wait for a pending reload, which may open a new load balancer.
    const stopped = this.#reloadQueue.then(() => this.#instance?.loadBalancer.stop());
    if (!(await resolvesWithin(stopTimeout, stopped))) {
      this.#deps.log.warn(
        {},
        "timed out waiting for the load balancer to finish reconciling; stopping anyway",
      );
    }
  }

  async #createInstance(config: LbConfig): Promise<LbInstance> {
    const { LoadBalancer } = await lazyImport(() => import("../../lb/load-balancer.js"));
    const queries = await lazyImport(() => import("../../lb/queries.js"));
    const watched = await lazyImport(() => import("../../lb/watched-members.js"));
    const host: LoadBalancerDeps = {
      ...this.#deps,
      wallClock: () => new Date().toISOString(),
      after: this.#deps.schedule,
      publishClaim: (text) => this.#setVipTag(text),
    };
    const loadBalancer = await LoadBalancer.open(config, host, "manage", openTimeout);
    return { config, loadBalancer, queries, selectWatched: watched.selectWatchedMembers };
  }

  async #replace(config: LbConfig | undefined): Promise<void> {
    const previous = this.#instance;
    if (this.#stopped !== undefined) return;
    const { log } = this.#deps;
    // Stop the old instance first, because both use the same state directory and possibly the same
    // files.
    this.#instance = undefined;
    await previous?.loadBalancer.stop();
    if (this.#stopped !== undefined) return;
    try {
      this.#instance = config && (await this.#createInstance(config));
      log.info({ balancers: this.names.join(",") }, "load balancer configuration applied");
    } catch (error) {
      this.#instance = previous && (await this.#reopen(previous.config));
      throw error;
    } finally {
      // Withdraw from the virtual IP election, or the other balancers would still consider this
      // member a candidate.
      if (previous?.config.virtualIp && !this.#instance?.config.virtualIp) this.#setVipTag("");
      if (this.#instance === undefined) this.#watch([]);
      this.#setBalancerTag();
      this.onMembersChanged();
    }
  }

  /**
   * Reopens the previous configuration after a failed reload. Returns undefined on failure, so that
   * the next reload is applied even if the configuration is unchanged.
   */
  async #reopen(config: LbConfig): Promise<LbInstance | undefined> {
    try {
      return await this.#createInstance(config);
    } catch (error) {
      const fields = { reason: asOperatorErrorOrRethrow(error).message };
      this.#deps.log.error(
        fields,
        "failed to restore the previous load balancer configuration; proxies are no longer being updated",
      );
      return undefined;
    }
  }

  #setBalancerTag(): void {
    const { log, tags } = this.#deps;
    if (!this.#isRunning || this.#stopped !== undefined) return;
    // Dry-run balancers are not advertised, so that draining members do not wait for them.
    tags
      .setTransient(new Map([[balancerTagName, this.names.join(",")]]))
      .catch((error: unknown) => {
        const reason = getErrorMessage(error);
        log.warn(
          { reason },
          "failed to set the balancer tag; members will not wait for this load balancer when they drain",
        );
      });
  }

  #setVipTag(value: string): void {
    const { log, tags } = this.#deps;
    tags.setTransient(new Map([["vip", value]])).catch((error: unknown) => {
      log.error(
        { reason: getErrorMessage(error) },
        "failed to set the vip tag; another member may take over the virtual IP",
      );
    });
  }

  #tick(): void {
    this.#cancelTick = this.#deps.schedule(healthInterval, () => {
      if (this.#instance !== undefined && this.#serializeHealth() !== this.#lastHealth)
        this.onMembersChanged();
      this.#tick();
    });
  }

  #serializeHealth(): string {
    const { now, serf } = this.#deps;
    return JSON.stringify(serf.health(now()));
  }

  #watch(names: readonly string[]): void {
    this.#deps.watcher?.watch(names, () => this.onMembersChanged());
  }

  #pushMembers(): void {
    this.#isDirty = false;
    if (this.#instance === undefined || !this.#isRunning || this.#stopped !== undefined) return;
    this.#lastHealth = this.#serializeHealth();
    const { config, loadBalancer, selectWatched } = this.#instance;
    const { isJoined, now, serf, watcher } = this.#deps;
    const members = getLbMembers(serf).map((member) =>
      watcher?.isSuspected(member.name) ? { ...member, locallySuspected: true } : member,
    );
    this.#watch(selectWatched(config, members));
    // Report a member without peers as not joined, because it may join a cluster later and the
    // balancer must keep its existing servers until then. The exception is a member whose balancer
    // routes traffic to the member itself.
    const joined = (members.length > 1 || loadBalancer.includesSelf) && isJoined();
    loadBalancer.update({ self: serf.local.name, members, health: serf.health(now()), joined });
  }
}
