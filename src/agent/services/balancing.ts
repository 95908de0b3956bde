import { join } from "node:path";
import { asOperatorError, errorMessage, OperatorError } from "../../base/errors.js";
import { lazyImport } from "../../base/late-module.js";
import { balancerTag } from "../../base/member.js";
import { type Bytes, type Millis, seconds } from "../../base/units.js";
import type { LbConfig } from "../../lb/config/config.js";
import type { LbHost } from "../../lb/host.js";
import type { LoadBalancer } from "../../lb/load-balancer.js";
import type { LbStatus } from "../../lb/report/status.js";
import type { Serf } from "../../serf/serf.js";
import { resolvesWithin, type schedule } from "../../system/timers.js";
import { lbMembers } from "../member/member-list.js";
import type { TagKeeper } from "../member/tag-keeper.js";

/** Interval for polling local health, which changes without notification. */
const healthInterval: Millis = seconds(1);

/**
 * How long to wait at startup for another process, such as one finishing a reconciliation, to
 * release the state directory.
 */
const openLimit: Millis = seconds(3);

/**
 * How long shutdown waits for a running reconciliation. An interrupted one is repaired at the next
 * start.
 */
const stopLimit: Millis = seconds(5);

export interface BalancingParts extends Pick<LbHost, "log" | "now" | "onReconciled" | "proxies"> {
  readonly schedule: typeof schedule;
  readonly serf: Pick<Serf, "health" | "local" | "members" | "isSuspected">;
  /** Returns false while the member list may be incomplete. */
  readonly isJoined: () => boolean;
  readonly tags: Pick<TagKeeper, "cover">;
}

/**
 * The load balancer and its lazily loaded modules. Exists only while load balancing is configured.
 */
interface Open {
  readonly config: LbConfig;
  readonly loadBalancer: LoadBalancer;
  readonly questions: typeof import("../../lb/questions.js");
}

/**
 * Runs the load balancer inside the agent. It passes every membership change, including suspicions,
 * to the load balancer and answers load balancing queries from other members.
 *
 * The modules in src/lb are loaded only if load balancing is configured.
 */
export class Balancing {
  readonly #parts: BalancingParts;
  #open: Open | undefined;
  /** Promise chain that serializes configuration reloads. */
  #changing: Promise<void> = Promise.resolve();
  #isDirty = false;
  #isRunning = false;
  #stopped: Promise<void> | undefined;
  #cancelTick: () => void = () => {};
  #toldHealth = "";

  constructor(parts: BalancingParts) {
    this.#parts = parts;
  }

  /** Opens the load balancer if `config` is defined. Rejects with {@link OperatorError}. */
  async open(config: LbConfig | undefined): Promise<void> {
    this.#open = config && (await this.#opened(config));
  }

  /**
   * Starts passing membership updates to the load balancer. Called once the local node has started.
   */
  start(): void {
    this.#isRunning = true;
    this.#announce();
    this.#tick();
  }

  /** Schedules an asynchronous update after a membership change. */
  noteChange(): void {
    if (this.#open === undefined || this.#isDirty) return;
    this.#isDirty = true;
    setImmediate(() => this.#show());
  }

  /**
   * Applies the configuration that `read` returns. If reading or applying it fails with an {@link
   * OperatorError}, logs the error and keeps the previous configuration.
   */
  reload(read: () => Promise<LbConfig | undefined>): Promise<void> {
    const { log } = this.#parts;
    this.#changing = this.#changing.then(async () => {
      try {
        await this.#replace(await read());
      } catch (thrown) {
        if (!(thrown instanceof OperatorError)) throw thrown;
        const message =
          this.#open === undefined
            ? "load balancer configuration refused"
            : "load balancer configuration refused, the old one stays";
        for (const reason of thrown.message.split("\n")) log.error({ reason }, message);
      }
    });
    return this.#changing;
  }

  /**
   * Returns the response to a load balancing query, or undefined if this agent does not handle the
   * query.
   */
  answer(name: string, payload: Bytes): string | undefined {
    const open = this.#upToDate();
    return open?.questions.handleLbQuery(open.loadBalancer, name, payload, this.#parts.now());
  }

  /** Executes a JSON-encoded command and returns a one-line summary. Throws `OperatorError`. */
  order(text: string): string {
    const open = this.#upToDate();
    if (open === undefined) throw new OperatorError("no load balancer is kept here");
    return open.loadBalancer.execute(open.questions.parseLbCommand(text, this.#parts.now()));
  }

  /** Whether one of this agent's balancers routes requests to the local member. */
  get servesItself(): boolean {
    if (this.#open === undefined || this.#stopped !== undefined) return false;
    const { loadBalancer } = this.#open;
    if (!loadBalancer.includesSelf) return false;
    return loadBalancer
      .drainStatus(this.#parts.serf.local.name)
      .some(({ state }) => state !== "out");
  }

  /** Names of the managed balancers, excluding those in dry-run mode. */
  get names(): readonly string[] {
    return this.#open?.loadBalancer.names ?? [];
  }

  /** The load balancer's status, or undefined if load balancing is not configured. */
  get status(): LbStatus | undefined {
    return this.#open?.loadBalancer.status();
  }

  /**
   * Path of the status file that `info` reports, or undefined if load balancing is not configured.
   */
  get statusFile(): string | undefined {
    return this.#open && join(this.#open.config.stateDir, "status.json");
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
   * Flushes pending membership changes and returns the instance, if one is running. A querying
   * member has often just changed its own state.
   */
  #upToDate(): Open | undefined {
    if (this.#open === undefined || this.#stopped !== undefined) return undefined;
    if (this.#isDirty) this.#show();
    return this.#open;
  }

  async #close(): Promise<void> {
    this.#cancelTick();
    // Wait for a pending reload, which may open a new load balancer.
    const ended = this.#changing.then(() => this.#open?.loadBalancer.stop());
    if (!(await resolvesWithin(stopLimit, ended))) {
      this.#parts.log.warn({}, "load balancer is cut off in the middle of a round");
    }
  }

  async #opened(config: LbConfig): Promise<Open> {
    const { LoadBalancer } = await lazyImport(() => import("../../lb/load-balancer.js"));
    const questions = await lazyImport(() => import("../../lb/questions.js"));
    const host: LbHost = {
      ...this.#parts,
      wallClock: () => new Date().toISOString(),
      after: this.#parts.schedule,
      publishClaim: (text) => this.#claim(text),
    };
    const loadBalancer = await LoadBalancer.open(config, host, "keep", openLimit);
    return { config, loadBalancer, questions };
  }

  async #replace(config: LbConfig | undefined): Promise<void> {
    const before = this.#open;
    if (this.#stopped !== undefined) return;
    // Comparing JSON is enough, because selectors and other non-JSON values are derived from
    // strings in the config.
    if (JSON.stringify(config) === JSON.stringify(before?.config)) return;
    const { log } = this.#parts;
    // Stop the old instance first, because both use the same state directory and possibly the same
    // files.
    this.#open = undefined;
    await before?.loadBalancer.stop();
    if (this.#stopped !== undefined) return;
    try {
      this.#open = config && (await this.#opened(config));
      log.info({ balancers: this.names.join(",") }, "load balancer configuration taken over");
    } catch (thrown) {
      this.#open = before && (await this.#openedAgain(before.config));
      throw thrown;
    } finally {
      // Withdraw from the virtual IP election, or the other balancers would keep counting on this
      // member.
      if (before?.config.virtualIp && !this.#open?.config.virtualIp) this.#claim("");
      this.#announce();
      this.noteChange();
    }
  }

  /**
   * Reopens the previous configuration after a failed reload. Returns undefined on failure, so that
   * the next reload is applied even if the configuration is unchanged.
   */
  async #openedAgain(config: LbConfig): Promise<Open | undefined> {
    try {
      return await this.#opened(config);
    } catch (thrown) {
      const fields = { reason: asOperatorError(thrown).message };
      this.#parts.log.error(fields, "load balancer cannot go on, the proxies stay as they are");
      return undefined;
    }
  }

  #announce(): void {
    const { log, tags } = this.#parts;
    if (!this.#isRunning || this.#stopped !== undefined) return;
    // Dry-run balancers are not advertised, so that draining members do not wait for them.
    tags.cover(new Map([[balancerTag, this.names.join(",")]])).catch((thrown: unknown) => {
      const reason = errorMessage(thrown);
      log.warn({ reason }, "tag balancer cannot be set, drains do not wait for us");
    });
  }

  #claim(text: string): void {
    const { log, tags } = this.#parts;
    tags.cover(new Map([["vip", text]])).catch((thrown: unknown) => {
      log.error(
        { reason: errorMessage(thrown) },
        "tag vip cannot be set, others may take the address",
      );
    });
  }

  #tick(): void {
    this.#cancelTick = this.#parts.schedule(healthInterval, () => {
      if (this.#open !== undefined && this.#health() !== this.#toldHealth) this.noteChange();
      this.#tick();
    });
  }

  #health(): string {
    const { now, serf } = this.#parts;
    return JSON.stringify(serf.health(now()));
  }

  #show(): void {
    this.#isDirty = false;
    if (this.#open === undefined || !this.#isRunning || this.#stopped !== undefined) return;
    this.#toldHealth = this.#health();
    const { loadBalancer } = this.#open;
    const { isJoined, now, serf } = this.#parts;
    const members = lbMembers(serf);
    // A lone member may be joined to a cluster later, so keep the existing servers until then. The
    // exception is a member that balances to itself.
    const joined = (members.length > 1 || loadBalancer.includesSelf) && isJoined();
    loadBalancer.update({ self: serf.local.name, members, health: serf.health(now()), joined });
  }
}
