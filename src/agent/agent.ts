import { hostname } from "node:os";
import { type Address, formatAddress } from "../base/address.js";
import { OperatorError } from "../base/errors.js";
import { stateTag } from "../base/member-state.js";
import { type Millis, seconds } from "../base/units.js";
import { inheritedEnvironment } from "../handler/handler-input.js";
import type { Resolution } from "../observe/resolution.js";
import type { RpcApi, RpcMember } from "../rpc/api.js";
import { RpcServer } from "../rpc/server.js";
import type { Member } from "../serf/events.js";
import { Serf } from "../serf/serf.js";
import type { JoinResult, JoinTarget } from "../swim/join.js";
import { Insight } from "./answers/insight.js";
import { rpcMember } from "./answers/member-list.js";
import { OwnAnswers } from "./answers/own-answers.js";
import { AgentApi } from "./answers/rpc-api.js";
import { RpcListener } from "./answers/rpc-listener.js";
import { Arrival } from "./arrival.js";
import { Balancing } from "./balancing.js";
import type { Companion } from "./companion.js";
import type { Config } from "./config/config.js";
import { lbConfigOf } from "./config/lb-config.js";
import { LiveSettings } from "./config/live-settings.js";
import type { AgentPlan } from "./config/plan.js";
import { serfConfig } from "./config/serf-config.js";
import type { Settings } from "./config/settings.js";
import type { AgentFiles } from "./disk/agent-files.js";
import { saveKeyring } from "./disk/keyring-file.js";
import { type RecoveredSnapshot, recoverSnapshot } from "./disk/snapshot-recovery.js";
import { Drain } from "./drain.js";
import { EventHub } from "./handlers/event-hub.js";
import { HealthFile } from "./health-file.js";
import { openJournal } from "./journal/open-journal.js";
import { Leave } from "./leave.js";
import type { Logs } from "./log/logs.js";
import { MemoryRelease, processMemory } from "./memory-release.js";
import { MetricPoll } from "./metrics/metric-poll.js";
import { openSinks } from "./metrics/metric-servers.js";
import { Metrics } from "./metrics/metrics.js";
import { Names } from "./names.js";
import { advertisedAddress } from "./net/addresses.js";
import { Driver, now } from "./net/driver.js";
import { NonceSource } from "./net/entropy.js";
import { isPublic } from "./net/ip-ranges.js";
import { Joiner, type JoinOutcome } from "./net/joiner.js";
import { LocalNetwork } from "./net/local-network.js";
import { OwnAddress } from "./net/own-address.js";
import { seedsOf } from "./net/seed-sources.js";
import { closeSockets, openSockets, type Sockets } from "./net/sockets.js";
import { Observability } from "./observability.js";
import type { AgentPart } from "./part.js";
import { TagKeeper, toldTags } from "./tag-keeper.js";
import { schedule, within } from "./timers.js";

/** What an agent gets of the program that starts it. */
export interface AgentHost {
  readonly plan: AgentPlan;
  readonly files: AgentFiles;
  readonly logs: Logs;
  /** How the program calls itself in its log. */
  readonly title: string;
  /** Called when the program should stop the agent; `reason` says why. */
  readonly exit: (code: number, reason: string) => void;
  /** Called when clients may command the agent by RPC; undefined: they may not. */
  readonly rpcServed?: () => void;
  /** What lives and ends with the agent; undefined without one. */
  readonly companion?: Companion | undefined;
  /** The process is the agent's alone, and may stand still for a collection of garbage. */
  readonly hasProcess?: boolean;
}

/** What is open before there is a member. */
interface Opened {
  readonly sockets: Sockets;
  readonly metrics: Metrics;
  readonly snapshot: RecoveredSnapshot | undefined;
}

/** Until the application is known to be ready. */
const startingTags: ReadonlyMap<string, string> = new Map([[stateTag, "starting"]]);

/** So long a join may end before the leave of an agent whose application has ended: a seed may be silent for longer. */
const joinGrace: Millis = seconds(1);

/**
 * One member of a cluster as a process: sockets, handlers, RPC and what an operator configured. All programs
 * start one in the same way: {@link start}, {@link serve}, {@link enter}.
 */
export class Agent {
  /** What can be asked of the agent. */
  readonly api: RpcApi;
  readonly #host: AgentHost;
  readonly #serf: Serf;
  readonly #driver: Driver;
  readonly #joiner: Joiner;
  readonly #live: LiveSettings;
  readonly #metrics: Metrics;
  readonly #tags: TagKeeper;
  readonly #arrival: Arrival;
  readonly #balancing: Balancing;
  readonly #names: Names;
  readonly #observability: Observability;
  readonly #address: OwnAddress;
  readonly #network: LocalNetwork;
  readonly #rpc: RpcListener;
  readonly #leave: Leave;
  /** In the order in which they begin. */
  readonly #parts: readonly AgentPart[];
  /** Those that have not heard yet that the agent goes, the last first. */
  readonly #staying: AgentPart[];
  #joining: Promise<unknown> = Promise.resolve();
  #stopped: Promise<void> | undefined;

  /** Opens the gossip sockets and begins to be a member. Throws {@link OperatorError}; nothing is left open then. */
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

  private constructor(host: AgentHost, { metrics, snapshot, sockets }: Opened) {
    const { companion, files, logs, plan } = host;
    const { handlers, settings } = plan.config;
    const { protocol, tagsFile: file } = settings;
    const bound = { ip: plan.bind.ip, port: sockets.tcp.bound.port };
    const advertised = advertisedAddress(plan.advertise, bound);
    const log = logs.of("agent");
    const swimLog = logs.of("memberlist");
    if (isPublic(advertised.ip) && files.keyring === undefined) {
      swimLog.warn({}, "Binding to public address without encryption!");
    }
    const insight = new Insight();
    const { chronicle, peers, topics } = insight;
    const beneath = companion === undefined ? new Map<string, string>() : startingTags;
    const told = toldTags({ beneath, kept: files.tags, passing: new Map() });
    const nonces = new NonceSource();
    const memory =
      host.hasProcess === true ? new MemoryRelease({ ...processMemory, now, schedule }) : undefined;
    const serf = new Serf(
      { ...serfConfig(plan, files, advertised, bound.port, told), snapshot: snapshot?.state },
      {
        random: { next: Math.random },
        logs: { serf: logs.of("serf"), swim: swimLog },
        nonce: () => nonces.next(),
        meter: metrics,
        observe: (observation) => {
          chronicle.observe(observation);
          if (observation.kind === "acked") memory?.noteAck();
        },
        noteChange: () => this.#noteChange(),
        saveKeyring: (keys) => {
          if (settings.keyringFile !== "") saveKeyring(settings.keyringFile, keys);
        },
      },
    );
    const arrival = new Arrival(serf, settings, snapshot?.state.alive.keys() ?? []);
    const members = (): readonly Member[] | undefined =>
      arrival.isComplete ? serf.members() : undefined;
    const hub = new EventHub({
      log,
      now,
      self: () => serf.local,
      members,
      note: (deed) => chronicle.note(deed),
      journal: openJournal({ log, settings, files, chronicle }),
      respond: (...answer) => this.api.respond(...answer),
      handlerTimeout: settings.handlerTimeout,
      meter: metrics,
      environment: () => this.#environment(),
    });
    hub.setHandlers(handlers);
    const driver = new Driver(serf, {
      ...sockets,
      onEvent: (event) => {
        if (event.kind !== "query" || !answers.take(event)) hub.handle(event);
      },
      onRecord: (record) => {
        const begun = performance.now();
        snapshot?.file?.append(record);
        metrics.sample("serf.snapshot.appendLine", performance.now() - begun);
      },
      onStop: (reason) => {
        log.error({}, `Agent has to stop: ${reason}`);
        host.exit(1, reason);
      },
    });
    const joiner = new Joiner({
      log,
      bindPort: bound.port,
      contact: (targets, replay) => this.#contact(targets, replay),
    });
    const { tags: configured } = settings;
    const initial = files.tags;
    const tags = new TagKeeper({ serf, driver, protocol, file, configured, beneath, initial });
    const answers = new OwnAnswers({
      log,
      self: settings.nodeName,
      tags,
      respond: (...answer) => this.api.respond(...answer),
      peers,
      askBalancers: (...question) => balancing.answer(...question),
    });
    const balancing = new Balancing({
      log: logs.of("agent.lb"),
      now,
      schedule,
      serf,
      isJoined: () => arrival.isComplete,
      tags,
      noteRound: (round) => chronicle.note(round),
    });
    const names = new Names({
      log: logs.of("agent.dns"),
      now,
      schedule,
      serf,
      isJoined: () => arrival.isComplete,
      plan: plan.dns,
    });
    topics.on("resolve", ({ name }) => {
      if (typeof name !== "string") throw new OperatorError("name is no name");
      return this.resolve(name);
    });
    const api = new AgentApi({
      serf,
      driver,
      hub,
      logs,
      log,
      joiner,
      tags,
      coordinates: !settings.disableCoordinates,
      topics,
      lbStatusFile: () => balancing.statusFile,
      leave: async () => void (await this.leave()),
    });
    const rpc = new RpcServer(api, {
      authKey: settings.rpcAuth,
      log: logs.of("agent.ipc"),
      limits: { connections: plan.connections.rpc },
      onLeft: () => host.exit(0, "left the cluster as an RPC client asked"),
    });
    const drain = new Drain({
      log,
      now,
      serf,
      tags,
      query: (...question) => api.query(...question),
      servesItself: () => balancing.servesItself,
      tellsState: companion !== undefined,
      schedule,
    });
    this.api = api;
    this.#host = host;
    this.#serf = serf;
    this.#driver = driver;
    this.#joiner = joiner;
    this.#live = new LiveSettings(settings, { hub, log, logs, tags });
    this.#metrics = metrics;
    this.#tags = tags;
    this.#arrival = arrival;
    this.#balancing = balancing;
    this.#names = names;
    this.#rpc = new RpcListener(rpc, settings, log);
    this.#leave = new Leave({
      now,
      drain,
      drainTimeout: () => this.settings.drainTimeout,
      companion,
      withdraw: () => this.#withdraw(),
      log,
      chronicle,
      serf,
      driver,
    });
    this.#observability = new Observability({
      agent: this,
      plan,
      files,
      logs,
      serf,
      arrival,
      hub,
      insight,
      balancing,
      names,
      api,
      rpc,
      members,
      isLeaving: () => this.isLeaving,
      sendErrors: () => driver.sendErrors,
      application: companion && (() => companion.state),
    });
    this.#network = new LocalNetwork({
      logs,
      settings: () => this.settings,
      advertised: () => this.advertised,
    });
    const address = new OwnAddress({
      log,
      plan,
      bound,
      seeds: () => [...this.settings.startJoin, ...this.settings.retryJoin],
      self: () => serf.local,
      members: () => serf.members(),
      move: (to) => {
        driver.feed((at) => serf.move(at, to));
        this.#network.move();
      },
      listen: async (to) =>
        await driver.replaceSockets(await openSockets(to, plan.connections, swimLog)),
      noteLoss: (from, to) => {
        const [held, seen] = [formatAddress(from), formatAddress(to)];
        chronicle.note({ kind: "strayed", node: serf.local.name, held, seen });
      },
    });
    this.#address = address;
    const health = HealthFile.of(process.env, {
      address: () => this.rpcAddress,
      standing: () => {
        const { name, tags: own } = serf.local;
        return { name, state: own.get(stateTag) ?? "", self: this.#observability.self };
      },
    });
    this.#parts = [
      { stop: () => metrics.close() },
      new MetricPoll({ serf, rpc: rpc.counters, metrics }),
      { stop: () => snapshot?.file?.close() },
      // What cannot be balanced is refused before another member hears of this one.
      { begin: () => balancing.open(plan.lb) },
      { begin: () => driver.start(), stop: () => driver.stop() },
      this.#observability,
      arrival,
      ...(host.rpcServed === undefined ? [] : [this.#rpc, { serve: host.rpcServed }]),
      this.#observability.http,
      names,
      ...[health, memory].filter((part) => part !== undefined),
      // After all that handlers may ask: those that are under way end first.
      { changed: () => hub.noteChange(), stop: () => hub.stop() },
      {
        begin: () => balancing.start(),
        changed: () => balancing.noteChange(),
        leaving: () => void balancing.stop(),
        stop: () => balancing.stop(),
      },
      { begin: () => address.begin(), leaving: () => address.stop() },
      this.#network,
    ];
    this.#staying = this.#parts.toReversed();
  }

  /** Where the agent listens. */
  get bound(): Address {
    return this.#address.bound;
  }

  /** Where others are told to reach the agent. */
  get advertised(): Address {
    return this.#address.advertised;
  }

  /** As in {@link OwnAddress}. */
  get successor(): Address | undefined {
    return this.#address.successor;
  }

  /** As they are now; a reload changes some. */
  get settings(): Settings {
    return this.#live.settings;
  }

  /** Whether the agent was told to leave, by a signal, a client or the end of its application. */
  get isLeaving(): boolean {
    return this.#leave.hasBegun;
  }

  get encrypted(): boolean {
    return this.#host.files.keyring !== undefined;
  }

  /** The agent's own member as RPC clients are told of it. */
  get self(): RpcMember {
    return rpcMember(this.#serf.local);
  }

  /** Where RPC clients on this host reach the agent; empty until they are served. */
  get rpcAddress(): string {
    return this.#rpc.address;
  }

  /** Where HTTP clients reach the agent; empty while none are served. */
  get httpAddresses(): readonly string[] {
    return this.#observability.http.addresses;
  }

  /** Where the agent answers DNS; empty for nowhere. */
  get dnsAddresses(): readonly string[] {
    return this.#names.addresses;
  }

  /** What DNS says of a name, and why. Rejects with {@link OperatorError}. */
  resolve(name: string): Promise<Resolution> {
    return this.#names.resolve(name, this.settings);
  }

  /** What was measured lately, as text; the last seconds are left out. */
  dumpMetrics(): string {
    return this.#metrics.dump();
  }

  /** Begins to serve clients and to be found by other hosts. Throws {@link OperatorError}. */
  async serve(): Promise<void> {
    for (const part of this.#parts) {
      if (this.isLeaving || this.#stopped !== undefined) return;
      await part.serve?.();
    }
  }

  /**
   * Begins the application, joins `start_join` once, and then looks for the members that `retry_join`, `start_join`
   * and `discover` lead to, and stays with them. Resolves with how the join went; undefined if there is nothing to
   * join. `ended` is called when the application has ended.
   */
  async enter(ended: () => void = () => {}): Promise<JoinOutcome | undefined> {
    if (this.isLeaving) return undefined;
    this.#beginCompanion(ended);
    const { replayOnJoin, startJoin } = this.settings;
    const joining = startJoin.length === 0 ? undefined : this.#joiner.join(startJoin, replayOnJoin);
    this.#joining = Promise.resolve(joining);
    const outcome = await joining;
    if (!this.isLeaving && this.#stopped === undefined && outcome?.contacted !== 0) this.#seek();
    return outcome;
  }

  /** See {@link Leave.begin}; resolves with whether the others know. The agent goes on answering until {@link stop}. */
  leave(limit?: Millis): Promise<boolean> {
    return this.#leave.begin({ limit });
  }

  /** Leaves without waiting for balancers, as the application has ended. */
  leaveAtOnce(limit: Millis): Promise<boolean> {
    // A member that is just being joined would hear of this one after its leave, and see it fail.
    return this.#leave.begin({ limit, after: within(joinGrace, this.#joining) });
  }

  /** See {@link LiveSettings.reload}. */
  reload(config: Config): string | undefined {
    const fault = this.#live.reload(config);
    void this.#balancing.reload(() => lbConfigOf(config));
    void this.#names.reload(config.settings);
    return fault;
  }

  /** Ends everything. Without a leave before, the others will see this member fail. Later calls wait for the first. */
  stop(): Promise<void> {
    this.#stopped ??= this.#end();
    return this.#stopped;
  }

  async #end(): Promise<void> {
    const { companion, logs } = this.#host;
    // Where there was a leave it has ended before.
    await companion?.end(undefined);
    const log = logs.of("agent");
    log.info({}, "requesting serf shutdown");
    this.#leave.stop();
    this.#withdraw();
    if (this.#serf.state !== "left") {
      logs.of("serf").warn({}, "Shutdown without a Leave");
      // The others should notice at once, however long handlers take.
      await this.#driver.stop();
    }
    await stopAll(this.#parts);
    log.info({}, "shutdown complete");
  }

  #withdraw(): void {
    for (const part of this.#staying.splice(0)) part.leaving?.();
  }

  #beginCompanion(ended: () => void): void {
    const log = this.#host.logs.of("agent");
    this.#host.companion?.begin({
      log,
      environment: this.#environment(),
      tell: (state) => {
        this.#tags.underlie(new Map([[stateTag, state]])).catch((thrown: unknown) => {
          log.warn({ state, reason: String(thrown) }, "tag state could not be set");
        });
      },
      ended,
    });
  }

  /** What scripts and the application inherit. */
  #environment(): Readonly<Record<string, string | undefined>> {
    return inheritedEnvironment(process.env, this.rpcAddress);
  }

  #seek(): void {
    const { replayOnJoin: replay, retryInterval, retryMaxAttempts, ...settings } = this.settings;
    const seeds = seedsOf(settings, this.bound.port, this.#network.source, this.#driver);
    if (seeds === undefined) return;
    const plan = {
      ...seeds,
      replay,
      interval: retryInterval,
      maxRetries: retryMaxAttempts,
      log: this.#host.logs.of("agent"),
      onContact: () => this.#noteContact(),
      onGiveUp: () => this.#host.exit(1, "none of the members to join could be reached"),
    };
    this.#driver.feed((at) => this.#serf.joinSeeds(at, plan));
  }

  #contact(targets: readonly JoinTarget[], replay: boolean): Promise<JoinResult> {
    return new Promise((resolve) => {
      const done = (result: JoinResult): void => {
        if (result.contacted > 0) this.#noteContact();
        resolve(result);
      };
      this.#driver.feed((at) => this.#serf.join(at, targets, replay, done));
    });
  }

  #noteContact(): void {
    if (this.#arrival.noteContact()) this.#noteChange();
  }

  /** What can be read of the members has changed, or that it may be believed. */
  #noteChange(): void {
    for (const part of this.#parts) part.changed?.();
  }
}

/** In reverse: what a part needs stays until it has ended. */
async function stopAll(parts: readonly AgentPart[]): Promise<void> {
  for (const part of parts.toReversed()) await part.stop?.();
}
