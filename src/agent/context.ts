import type { Address } from "../base/address.js";
import { encodeBase64 } from "../base/base64.js";
import type { Log } from "../base/log.js";
import { type Member, stateTag } from "../base/member.js";
import { EventHub } from "../handlers/dispatch/event-hub.js";
import { HandlerJournal } from "../handlers/journal/handler-journal.js";
import { inheritedEnvironment } from "../handlers/script/handler-input.js";
import type { RpcApi } from "../rpc/api.js";
import { Serf } from "../serf/serf.js";
import type { JoinResult } from "../swim/join.js";
import type { Environment } from "../system/process-group.js";
import { schedule } from "../system/timers.js";
import { LiveSettings } from "./config/live-settings.js";
import type { AgentFiles } from "./disk/agent-files.js";
import { saveKeyring } from "./disk/keyring-file.js";
import type { RecoveredSnapshot } from "./disk/snapshot-recovery.js";
import type { Logs } from "./log/logs.js";
import { Arrival } from "./member/arrival.js";
import { TagKeeper, toldTags } from "./member/tag-keeper.js";
import type { Metrics } from "./metrics/metrics.js";
import { advertisedAddress, type ListenAddresses } from "./net/addresses.js";
import { Driver, now } from "./net/driver.js";
import { nonce } from "./net/entropy.js";
import { isPublic } from "./net/ip-ranges.js";
import { type JoinOutcome, joiner } from "./net/join-targets.js";
import { LocalNetwork } from "./net/local-network.js";
import { OwnAddress } from "./net/own-address.js";
import { openSockets, type Sockets } from "./net/sockets.js";
import type { Companion } from "./part.js";
import { type AgentPlan, serfConfig } from "./preflight/plan.js";
import { type Insight, newInsight } from "./queries/insight.js";
import { ownAnswers } from "./queries/own-answers.js";
import { Balancing } from "./services/balancing.js";
import { MemoryRelease, processMemory } from "./services/memory-release.js";
import { Names } from "./services/names.js";

/** Configuration and callbacks provided by the program that embeds the agent. */
export interface AgentHost {
  readonly plan: AgentPlan;
  readonly files: AgentFiles;
  readonly logs: Logs;
  /** The program name used in log messages. */
  readonly title: string;
  /** Called when the program should stop the agent. */
  readonly exit: (outcome: "left" | "failed", reason: string) => void;
  /** Called once the RPC server is listening. If undefined, the agent does not serve RPC. */
  readonly rpcServed?: () => void;
  /** The application supervised by `gossipd run`, if any. */
  readonly companion?: Companion | undefined;
  /** Whether the agent has the process to itself and may pause it to force a garbage collection. */
  readonly hasProcess?: boolean;
}

/** Resources that are opened before the local node is created. */
export interface Opened {
  readonly sockets: Sockets;
  readonly metrics: Metrics;
  readonly snapshot: RecoveredSnapshot | undefined;
}

/** State and services shared by all agent components. */
export interface AgentContext extends AgentHost, Opened, Insight {
  /** The logger of the `agent` component. */
  readonly log: Log;
  /** The Serf state machine. Read it directly, but send it input only through `driver`. */
  readonly serf: Serf;
  /** Runs `serf` on the real sockets and clock. */
  readonly driver: Driver;
  /** Whether network coordinates are enabled. */
  readonly coordinates: boolean;
  /** The current settings. Unlike `plan.config.settings`, they reflect configuration reloads. */
  readonly live: LiveSettings;
  /** The RPC and HTTP listen addresses. The listeners fill them in when they start. */
  readonly served: ListenAddresses;
  /** The current bind and advertise addresses, which can change when the host's address does. */
  readonly address: OwnAddress;
  /** mDNS discovery. It is inactive unless `discover` is set. */
  readonly network: LocalNetwork;

  /** Tracks whether the initial join has completed. */
  readonly arrival: Arrival;
  /** Resolves the addresses and joins the cluster through them. */
  readonly join: (addresses: readonly string[], replay: boolean) => Promise<JoinOutcome>;
  /** Records that a seed has responded, which completes the initial join. */
  readonly noteContact: () => void;
  /** Returns the member list, or undefined until the initial join has completed. */
  readonly members: () => readonly Member[] | undefined;
  /** Updates the local member's tags and the tags file. */
  readonly tags: TagKeeper;

  /** Dispatches Serf events to the log, RPC streams and event handlers. */
  readonly hub: EventHub;
  /** Returns the environment that event handlers and the supervised application inherit. */
  readonly environment: () => Environment;
  /** The DNS server. It is inactive unless `dns_addr` is set. */
  readonly names: Names;
  /** The load balancer integration. It is inactive unless a load balancer is configured. */
  readonly balancing: Balancing;
  /** Runs garbage collection while the agent is idle. Undefined if the agent is embedded in another program. */
  readonly memory: MemoryRelease | undefined;
}

/** The first stage of construction: the state machine exists, but is not attached to the sockets. */
interface MemberStage
  extends Insight,
    Pick<AgentContext, "arrival" | "coordinates" | "log" | "memory" | "serf"> {
  /** The gossip address at start-up, with the port that the system assigned. */
  readonly bound: Address;
  /** The default tags, which the configured tags override. */
  readonly beneath: ReadonlyMap<string, string>;
}

/** The second stage of construction: the state machine is attached to the sockets and the event consumers. */
interface ConnectedStage
  extends Unconnected,
    Pick<
      AgentContext,
      "balancing" | "driver" | "environment" | "hub" | "members" | "names" | "served" | "tags"
    > {}

/**
 * Creates and wires up the local node without starting it. `onMembersChanged` is called when the
 * member list changes or becomes complete. Throws `OperatorError`.
 */
export function contextOf(host: AgentHost, opened: Opened, noteChange: () => void): AgentContext {
  const member = connect({ ...host, ...opened, ...makeMember(host, opened, noteChange) });
  const { arrival, bound, driver, log, logs, plan, serf } = member;
  const { settings } = plan.config;
  const live = new LiveSettings(settings, member);
  const network = new LocalNetwork({ live, logs, serf });
  const address = new OwnAddress({
    ...member,
    seeds: [...settings.startJoin, ...settings.retryJoin],
    move: (to) => {
      driver.feed((at) => serf.move(at, to));
      network.move();
    },
    listen: async (to) =>
      await driver.replaceSockets(await openSockets(to, plan.connections, logs.of("memberlist"))),
  });
  const noteContact = (): void => {
    if (arrival.noteContact()) noteChange();
  };
  const contact = (targets: readonly Address[], replay: boolean): Promise<JoinResult> =>
    new Promise((resolve) => {
      const done = (result: JoinResult): void => {
        if (result.contacted > 0) noteContact();
        resolve(result);
      };
      driver.feed((at) => serf.join(at, targets, replay, done));
    });
  const join = joiner({ log, bindPort: bound.port, contact });
  return { ...member, live, network, address, join, noteContact };
}

/** Creates the Serf state machine and its observers. */
function makeMember(
  host: AgentHost,
  { metrics, snapshot, sockets }: Opened,
  noteChange: () => void,
): MemberStage {
  const { companion, files, logs, plan } = host;
  const { settings } = plan.config;
  const log = logs.of("agent");
  const swimLog = logs.of("memberlist");
  const bound = { ip: plan.bind.ip, port: sockets.tcp.bound.port };
  const advertised = advertisedAddress(plan.advertise, bound);
  if (isPublic(advertised.ip) && files.keyring === undefined) {
    swimLog.warn({}, "Binding to public address without encryption!");
  }
  const insight = newInsight();
  // A member with a supervised application advertises `starting` until the application is ready.
  const beneath = new Map<string, string>(companion === undefined ? [] : [[stateTag, "starting"]]);
  const tags = toldTags({ beneath, kept: files.tags, passing: new Map() });
  const own = { advertise: advertised, bindPort: bound.port, keyring: files.keyring, tags };
  const memory =
    host.hasProcess === true ? new MemoryRelease({ ...processMemory, now, schedule }) : undefined;
  const serf = new Serf(serfConfig(plan, { ...own, snapshot: snapshot?.state }), {
    random: { next: Math.random },
    logs: { serf: logs.of("serf"), swim: swimLog },
    nonce,
    meter: metrics,
    observe: (observation) => {
      insight.chronicle.observe(observation);
      if (observation.kind === "acked") memory?.noteAck();
    },
    onMembersChanged: noteChange,
    saveKeyring: (keys) => {
      if (settings.keyringFile !== "") saveKeyring(settings.keyringFile, keys);
    },
  });
  const arrival = new Arrival(serf, settings, snapshot?.state.alive.keys() ?? [], now);
  const coordinates = !settings.disableCoordinates;
  return { ...insight, log, serf, arrival, bound, beneath, memory, coordinates };
}

type Unconnected = AgentHost & Opened & MemberStage;

/**
 * Connects the Serf state machine to its sockets. Queries go to the built-in query handler first,
 * and all remaining events go to the event handlers.
 */
function connect(member: Unconnected): ConnectedStage {
  const { arrival, beneath, chronicle, files, log, logs, metrics, plan, serf } = member;
  const { handlers, settings } = plan.config;
  /** Addresses of the client listeners. Empty until they are listening. */
  const served: ListenAddresses = { rpc: "", http: [] };
  /** Returns the environment that handlers and the supervised application inherit. */
  const environment = () => inheritedEnvironment(process.env, served.rpc);
  /** Returns all members, or undefined while the member list may be incomplete. */
  const members = () => (arrival.isComplete ? serf.members() : undefined);
  const respond: RpcApi["respond"] = (id, payload) =>
    driver.feed((at) => serf.respond(at, id, payload));
  const hub = new EventHub({
    log,
    now,
    self: () => serf.local,
    members,
    record: (deed) => chronicle.record(deed),
    journal: openJournal(member),
    respond,
    handlerTimeout: settings.handlerTimeout,
    meter: metrics,
    environment,
  });
  hub.setHandlers(handlers);
  const driver = new Driver(serf, {
    ...member.sockets,
    onEvent: (event) => {
      if (event.kind !== "query" || !takeQuery(event)) hub.dispatch(event);
    },
    onRecord: (record) => {
      const begun = performance.now();
      member.snapshot?.file?.append(record);
      metrics.sample("serf.snapshot.appendLine", performance.now() - begun);
    },
    onStop: (reason) => {
      log.error({}, `Agent has to stop: ${reason}`);
      member.exit("failed", reason);
    },
  });
  const { nodeName: self, protocol, tags: configured, tagsFile: file } = settings;
  const initial = files.tags;
  const tags = new TagKeeper({ serf, driver, protocol, file, configured, beneath, initial });
  const view = { now, schedule, serf, isJoined: () => arrival.isComplete };
  const names = new Names({ ...view, log: logs.of("agent.dns"), plan: plan.dns });
  const balancing = new Balancing({
    ...view,
    log: logs.of("agent.lb"),
    tags,
    onReconciled: (round) => chronicle.record(round),
  });
  const takeQuery = ownAnswers({ log, self, tags, respond, balancing, peers: member.peers });
  return { ...member, served, environment, members, hub, driver, tags, names, balancing };
}

/** Opens the handler journal according to the settings. Throws `OperatorError`. */
function openJournal({ chronicle, files, log, plan }: Unconnected): HandlerJournal {
  const { encryptKey, handlerJournal, httpToken, rpcAuth } = plan.config.settings;
  return new HandlerJournal({
    log,
    now,
    wallClock: () => Date.now(),
    path: handlerJournal === "" ? undefined : handlerJournal,
    // Evaluated on each use, because keys can be installed and removed at runtime.
    secrets: () => [
      encryptKey,
      rpcAuth,
      httpToken,
      ...(files.keyring?.keys().map(encodeBase64) ?? []),
    ],
    onRunFinished: (deed) => chronicle.record(deed),
  });
}
