import { hostname } from "node:os";
import { stateTag } from "../base/member.js";
import type { Warn } from "../base/trailing-data.js";
import { type Millis, seconds } from "../base/units.js";
import type { RpcApi } from "../rpc/api.js";
import { resolvesWithin } from "../system/timers.js";
import { agentApi } from "./api/rpc-api.js";
import type { Config } from "./config/config.js";
import { lbConfigOf } from "./config/lb-config.js";
import { type AgentContext, type AgentHost, contextOf, type Opened } from "./context.js";
import { recoverSnapshot } from "./disk/snapshot-recovery.js";
import { openSinks } from "./metrics/metric-servers.js";
import { Metrics } from "./metrics/metrics.js";
import { now } from "./net/driver.js";
import type { JoinOutcome } from "./net/join-targets.js";
import { seekSeeds } from "./net/seed-sources.js";
import { closeSockets, openSockets } from "./net/sockets.js";
import type { AgentPart } from "./part.js";
import { partsOf } from "./part-list.js";
import { Drain } from "./services/drain.js";

/**
 * Maximum time to wait for an in-flight join before leaving after the application exits. An
 * unresponsive seed can block the join for much longer.
 */
const joinGrace: Millis = seconds(1);

/**
 * Manages the lifecycle of one cluster member. Callers invoke {@link start}, {@link listen}, {@link
 * startAndJoin}, optionally {@link leave}, and {@link stop}, in that order.
 */
export class Agent {
  readonly context: AgentContext;
  /** The operations that the agent exposes to clients. */
  readonly api: RpcApi;
  readonly #drain: Drain;
  readonly #parts: readonly AgentPart[];
  /** Components whose `onLeave` hook has not been called yet, in reverse start order. */
  readonly #notWithdrawn: AgentPart[];
  #joining: Promise<unknown> = Promise.resolve();
  /** Set when a leave starts. Resolves when the only remaining step is to broadcast the leave. */
  #readyToLeave: Promise<void> | undefined;
  #othersTold: Promise<void> | undefined;
  #giveUpLeave: () => void = () => {};
  #isStopping = false;
  #stopped: Promise<void> | undefined;

  /**
   * Opens the gossip sockets and starts the components. On failure, closes everything it opened and
   * throws `OperatorError`.
   */
  static async start(host: AgentHost): Promise<Agent> {
    const { logs, plan, title } = host;
    logs.of("agent").info({}, `${title} agent starting`);
    const sockets = await openSockets(plan.bind, plan.connections, logs.of("memberlist"));
    const metrics = new Metrics({
      sinks: openSinks(plan.metricServers, logs.of("agent")),
      hostName: hostname(),
      clock: () => performance.timeOrigin + performance.now(),
      startedAt: performance.timeOrigin,
    });
    let open: AgentPart[] = [
      { stop: () => metrics.close() },
      { stop: () => closeSockets(sockets) },
    ];
    try {
      // Bind the sockets first. That fails if another agent with the same settings is already using
      // the snapshot file.
      const snapshot = recoverSnapshot(plan.config.settings, logs.of("serf"), metrics);
      open.push({ stop: () => snapshot?.file?.close() });
      const agent = new Agent(host, { sockets, metrics, snapshot });
      open = [...agent.#parts];
      for (const part of agent.#parts) await part.begin?.();
      agent.#noteChange();
      return agent;
    } catch (error) {
      await stopAll(open);
      throw error;
    }
  }

  private constructor(host: AgentHost, opened: Opened) {
    this.context = contextOf(host, opened, () => this.#noteChange());
    this.api = agentApi(this.context, () => this.leave());
    this.#drain = new Drain(this.context, this.api);
    this.#parts = partsOf(this.context, this.api, () => this.isLeaving);
    this.#notWithdrawn = this.#parts.toReversed();
  }

  /**
   * Whether a leave has been triggered by a signal, a client or the exit of the supervised
   * application.
   */
  get isLeaving(): boolean {
    return this.#readyToLeave !== undefined;
  }

  get #stays(): boolean {
    return !this.isLeaving && !this.#isStopping;
  }

  /** Starts the client listeners and mDNS discovery. Throws `OperatorError` on failure. */
  async serve(): Promise<void> {
    for (const part of this.#parts) if (this.#stays) await part.serve?.();
  }

  /**
   * Starts the supervised application, joins `start_join` once, and then keeps rejoining the seeds
   * from `retry_join`, `start_join` and `discover` in the background.
   *
   * Resolves with the outcome of the initial join, or undefined if there is nothing to join. If the
   * application exits on its own, a leave starts and `onLeave` is called.
   */
  async enter(onLeave: () => void = () => {}): Promise<JoinOutcome | undefined> {
    if (this.isLeaving) return undefined;
    this.#beginCompanion(onLeave);
    const { join, live } = this.context;
    const { replayOnJoin, startJoin } = live.settings;
    const joining = startJoin.length === 0 ? undefined : join(startJoin, replayOnJoin);
    this.#joining = Promise.resolve(joining);
    const outcome = await joining;
    if (this.#stays && outcome?.contacted !== 0) seekSeeds(this.context);
    return outcome;
  }

  #beginCompanion(onLeave: () => void): void {
    const { companion, environment, log, tags } = this.context;
    const tell = (state: string): void => {
      tags.underlie(new Map([[stateTag, state]])).catch((thrown: unknown) => {
        log.warn({ state, reason: String(thrown) }, "tag state could not be set");
      });
    };
    const ended = (): void => {
      if (!this.#stays) return;
      // Skip the drain, but wait for the join. A peer that learns of this member only after its
      // leave would mark it as failed.
      this.#readyToLeave = resolvesWithin(joinGrace, this.#joining).then(() => this.#withdraw());
      onLeave();
    };
    companion?.begin({ log, environment: environment(), tell, ended });
  }

  #noteChange(): void {
    for (const part of this.#parts) part.changed?.();
  }

  /** Applies a reloaded configuration. See `LiveSettings.reload` for the return value. */
  reload(config: Config, warn: Warn): string | undefined {
    const { balancing, live, names } = this.context;
    const fault = live.reload(config);
    void balancing.reload(() => lbConfigOf(config, warn));
    void names.reload(config.settings);
    return fault;
  }

  /**
   * Leaves the cluster gracefully: drains the member from the balancers, stops the supervised
   * application and broadcasts the leave. Concurrent calls share one leave.
   *
   * Resolves with true when the leave has been broadcast or the agent has stopped, and with false
   * if the broadcast takes longer than `timeout`. The agent keeps serving clients until {@link
   * stop}.
   */
  async leave(limit?: Millis): Promise<boolean> {
    this.#readyToLeave ??= this.#drainAndEndCompanion();
    await this.#readyToLeave;
    this.#othersTold ??= this.#tellOthers();
    if (limit !== undefined) return await resolvesWithin(limit, this.#othersTold);
    await this.#othersTold;
    return true;
  }

  async #drainAndEndCompanion(): Promise<void> {
    const began = now();
    await this.#drain.begin();
    this.#withdraw();
    await this.context.companion?.end(now() - began);
  }

  #withdraw(): void {
    for (const part of this.#notWithdrawn.splice(0)) part.leaving?.();
  }

  #tellOthers(): Promise<void> {
    const { chronicle, driver, log, serf } = this.context;
    log.info({}, "requesting graceful leave from Serf");
    chronicle.record({ kind: "leaving", node: serf.local.name });
    return new Promise((resolve) => {
      this.#giveUpLeave = resolve;
      driver.feed((at) => serf.leave(at, resolve));
    });
  }

  /**
   * Shuts down the agent. Without a prior leave, peers will detect this member as failed.
   * Idempotent.
   */
  stop(): Promise<void> {
    // Set this first, because an application in restart backoff reports its exit synchronously from
    // within `#shutdown`.
    this.#isStopping = true;
    this.#stopped ??= this.#end();
    return this.#stopped;
  }

  async #end(): Promise<void> {
    const { companion, driver, log, logs, serf } = this.context;
    // This is a no-op after a leave, which has already stopped the application.
    await companion?.end(undefined);
    log.info({}, "requesting serf shutdown");
    // Abort any leave that is in progress.
    this.#othersTold ??= Promise.resolve();
    this.#drain.stop();
    this.#giveUpLeave();
    this.#withdraw();
    if (serf.state !== "left") {
      logs.of("serf").warn({}, "Shutdown without a Leave");
      // Stop gossiping before waiting for handlers, so that peers detect the failure without delay.
      await driver.stop();
    }
    await stopAll(this.#parts);
    log.info({}, "shutdown complete");
  }
}

/** Stops the components in reverse order, so that each one stops before its dependencies. */
async function stopAll(parts: readonly AgentPart[]): Promise<void> {
  for (const part of parts.toReversed()) await part.stop?.();
}
