import { hostname } from "node:os";
import { stateTag } from "../base/member.js";
import type { Warn } from "../base/trailing-data.js";
import { type Millis, seconds } from "../base/units.js";
import type { RpcApi } from "../rpc/api.js";
import { within } from "../system/timers.js";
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

/** When the application has ended, the leave waits this long for a join: a seed may be silent for longer. */
const joinGrace: Millis = seconds(1);

/**
 * The life of one member of a cluster. All programs lead it in the same way: {@link start}, {@link serve},
 * {@link enter}, perhaps {@link leave}, and {@link stop}.
 */
export class Agent {
  readonly context: AgentContext;
  /** What can be asked of the agent. */
  readonly api: RpcApi;
  readonly #drain: Drain;
  readonly #parts: readonly AgentPart[];
  /** The parts that have not heard yet that the agent goes, the last first. */
  readonly #notWithdrawn: AgentPart[];
  #joining: Promise<unknown> = Promise.resolve();
  /** Set when the leave begins, and resolves when only the others are left to tell; undefined: the agent stays. */
  #readyToLeave: Promise<void> | undefined;
  #othersTold: Promise<void> | undefined;
  #giveUpLeave: () => void = () => {};
  #isStopping = false;
  #stopped: Promise<void> | undefined;

  /** Opens the gossip sockets and begins to be a member. Throws OperatorError; nothing is left open then. */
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
      // Not before the sockets: they tell whether another agent runs with the same settings and file.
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

  /** Whether the agent was told to leave, by a signal, a client or the end of its application. */
  get isLeaving(): boolean {
    return this.#readyToLeave !== undefined;
  }

  get #stays(): boolean {
    return !this.isLeaving && !this.#isStopping;
  }

  /** Begins to serve clients and to be found by other hosts. Throws OperatorError. */
  async serve(): Promise<void> {
    for (const part of this.#parts) if (this.#stays) await part.serve?.();
  }

  /**
   * Begins the application, joins `start_join` once, and then looks for the members that `retry_join`, `start_join`
   * and `discover` lead to, and stays with them. Resolves with how the join went; undefined if there is nothing to
   * join. An application that ends by itself begins the leave, and `onLeave` is called then.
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
      // No balancer is waited for, but the join is: a member that hears of this one after its leave sees it fail.
      this.#readyToLeave = within(joinGrace, this.#joining).then(() => this.#withdraw());
      onLeave();
    };
    companion?.begin({ log, environment: environment(), tell, ended });
  }

  #noteChange(): void {
    for (const part of this.#parts) part.changed?.();
  }

  /** See `LiveSettings.reload`. */
  reload(config: Config, warn: Warn): string | undefined {
    const { balancing, live, names } = this.context;
    const fault = live.reload(config);
    void balancing.reload(() => lbConfigOf(config, warn));
    void names.reload(config.settings);
    return fault;
  }

  /**
   * Leaves once, and in the same way for a signal, an RPC client and a program: balancers take the member out, its
   * application ends, the other members are told. Resolves when they know or the agent has stopped; with false if
   * telling them takes longer than `limit`. The agent goes on answering until {@link stop}.
   */
  async leave(limit?: Millis): Promise<boolean> {
    this.#readyToLeave ??= this.#drainAndEndCompanion();
    await this.#readyToLeave;
    this.#othersTold ??= this.#tellOthers();
    if (limit !== undefined) return await within(limit, this.#othersTold);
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
    chronicle.note({ kind: "leaving", node: serf.local.name });
    return new Promise((resolve) => {
      this.#giveUpLeave = resolve;
      driver.feed((at) => serf.leave(at, resolve));
    });
  }

  /** Ends everything. Without a leave before, the others will see this member fail. Later calls wait for the first. */
  stop(): Promise<void> {
    // First of all: an application that rests reports its end before `#end` has returned its promise.
    this.#isStopping = true;
    this.#stopped ??= this.#end();
    return this.#stopped;
  }

  async #end(): Promise<void> {
    const { companion, driver, log, logs, serf } = this.context;
    // After a leave the companion has ended already.
    await companion?.end(undefined);
    log.info({}, "requesting serf shutdown");
    // A leave that is under way is cut off, at whichever step it is.
    this.#othersTold ??= Promise.resolve();
    this.#drain.stop();
    this.#giveUpLeave();
    this.#withdraw();
    if (serf.state !== "left") {
      logs.of("serf").warn({}, "Shutdown without a Leave");
      // The others should notice at once, however long handlers take.
      await driver.stop();
    }
    await stopAll(this.#parts);
    log.info({}, "shutdown complete");
  }
}

/** In reverse: what a part needs stays until it has ended. */
async function stopAll(parts: readonly AgentPart[]): Promise<void> {
  for (const part of parts.toReversed()) await part.stop?.();
}
