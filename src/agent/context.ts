import type { Address } from "../base/cluster/address.js";
import { isPublicIp } from "../base/cluster/ip-ranges.js";
import { type Member, stateTagName } from "../base/cluster/member.js";
import type { StructuredLogger } from "../base/log.js";
import { encodeBase64 } from "../base/text/base64.js";
import { ClusterEventDispatcher } from "../handlers/dispatch/event-hub.js";
import { HandlerJournal } from "../handlers/journal/handler-journal.js";
import { getInheritedEnvironment } from "../handlers/script/handler-input.js";
import type { RpcApi } from "../rpc/api.js";
import { Serf } from "../serf/serf.js";
import type { JoinResult } from "../swim/join.js";
import type { Environment } from "../system/process-group.js";
import { scheduleTimeout } from "../system/timers.js";
import type { SupervisedApp } from "./component.js";
import { DnsComponent } from "./components/dns-component.js";
import { IdleGcScheduler, v8GcHooks } from "./components/idle-gc.js";
import { LbComponent } from "./components/lb-component.js";
import { ReloadableSettings } from "./config/reloadable-settings.js";
import type { InitialTagsAndKeyring } from "./disk/agent-files.js";
import { saveKeyring } from "./disk/keyring-file.js";
import type { RecoveredSnapshot } from "./disk/snapshot-recovery.js";
import type { LogRouter } from "./log/log-router.js";
import { InitialJoinTracker } from "./member/initial-join-tracker.js";
import { LocalTagStore, mergeTagLayers } from "./member/local-tags.js";
import { MaintenanceMarker } from "./member/maintenance-marker.js";
import type { MetricsAggregator } from "./metrics/metrics.js";
import { AddressMonitor } from "./net/address-monitor.js";
import { type ListenAddresses, resolveAdvertisedAddress } from "./net/addresses.js";
import { monotonicNow, SerfDriver } from "./net/driver.js";
import { createJoinFunction, type JoinOutcome } from "./net/join-targets.js";
import { MdnsComponent } from "./net/mdns-component.js";
import { generateNonce } from "./net/nonce.js";
import { type GossipSockets, openGossipSockets } from "./net/sockets.js";
import { type AgentStartupConfig, buildSerfConfig } from "./preflight/startup-config.js";
import { createBuiltinQueryHandler } from "./queries/builtin-queries.js";
import {
  createIntrospectionServices,
  type IntrospectionServices,
} from "./queries/introspection.js";

/** Configuration and callbacks provided by the program that embeds the agent. */
export interface AgentEmbeddingOptions {
  readonly plan: AgentStartupConfig;
  readonly files: InitialTagsAndKeyring;
  readonly logs: LogRouter;
  /** The program name used in log messages. */
  readonly title: string;
  /** Called when the program should stop the agent. */
  readonly exit: (outcome: "left" | "failed", reason: string) => void;
  /** Called once the RPC server is listening. If undefined, the agent does not serve RPC. */
  readonly onRpcListening?: () => void;
  /** The application supervised by `gossipd run`, if any. */
  readonly app?: SupervisedApp | undefined;
  /** Whether the agent has the process to itself, which is not the case if it is embedded. */
  readonly ownsProcess?: boolean;
}

/** Resources that are opened before the local node is created. */
export interface AgentResources {
  readonly sockets: GossipSockets;
  readonly metrics: MetricsAggregator;
  readonly snapshot: RecoveredSnapshot | undefined;
}

/** State and services shared by all agent components. */
export interface AgentContext extends AgentEmbeddingOptions, AgentResources, IntrospectionServices {
  /** The logger of the `agent` component. */
  readonly log: StructuredLogger;
  /**
   * The Serf state machine. Components may read its state directly, but must send input through
   * `driver`.
   */
  readonly serf: Serf;
  /** Runs `serf` on the real sockets and clock. */
  readonly driver: SerfDriver;
  /** Whether network coordinates are enabled. */
  readonly coordinates: boolean;
  /** The current settings. Unlike `plan.config.settings`, they reflect configuration reloads. */
  readonly liveSettings: ReloadableSettings;
  /** The RPC and HTTP listen addresses, set by the listeners once they are bound. */
  readonly listeners: ListenAddresses;
  /** The current bind and advertise addresses, which can change when the host's address does. */
  readonly addressMonitor: AddressMonitor;
  /** mDNS discovery. It is inactive unless `discover` is set. */
  readonly mdns: MdnsComponent;

  /** Tracks whether the initial join has completed. */
  readonly joinState: InitialJoinTracker;
  /** Resolves the addresses and joins the cluster through them. */
  readonly join: (addresses: readonly string[], replay: boolean) => Promise<JoinOutcome>;
  /** Records that a seed has responded, which marks the initial join as complete. */
  readonly recordContact: () => void;
  /** Returns the member list, or undefined until the initial join has completed. */
  readonly members: () => readonly Member[] | undefined;
  /** Updates the local member's tags and the tags file. */
  readonly tags: LocalTagStore;

  /** Dispatches Serf events to the log, RPC streams and event handlers. */
  readonly hub: ClusterEventDispatcher;
  /** Returns the environment that event handlers and the supervised application inherit. */
  readonly environment: () => Environment;
  /** The DNS server. It is inactive unless `dns_addr` is set. */
  readonly dns: DnsComponent;
  /** The load balancer integration. It is inactive unless a load balancer is configured. */
  readonly lbComponent: LbComponent;
  /** Runs garbage collection while the agent is idle. Undefined if the agent is embedded in another program. */
  readonly idleGc: IdleGcScheduler | undefined;
}

/** The first stage of construction: the state machine exists, but is not attached to the sockets. */
interface MemberStage
  extends IntrospectionServices,
    Pick<AgentContext, "joinState" | "coordinates" | "log" | "idleGc" | "serf"> {
  /** The gossip address at start-up, with the port that the system assigned. */
  readonly bound: Address;
  /** The default tags, which the configured tags override. */
  readonly defaultTags: ReadonlyMap<string, string>;
  /** The configured or stored tags at start-up. */
  readonly initialTags: ReadonlyMap<string, string>;
  readonly maintenance: MaintenanceMarker;
}

/** The second stage of construction: the state machine is attached to the sockets and the event consumers. */
interface ConnectedStage
  extends UnwiredMember,
    Pick<
      AgentContext,
      "lbComponent" | "driver" | "environment" | "hub" | "members" | "dns" | "listeners" | "tags"
    > {}

/**
 * Creates and wires up the local node without starting it. `onMembersChanged` is called when the
 * member list changes and when the initial join completes. Throws `OperatorError`.
 */
export function createAgentContext(
  host: AgentEmbeddingOptions,
  resources: AgentResources,
  onMembersChanged: () => void,
): AgentContext {
  const member = wireMember({
    ...host,
    ...resources,
    ...createMember(host, resources, onMembersChanged),
  });
  const { joinState, bound, driver, log, logs, plan, serf } = member;
  const { settings } = plan.config;
  const liveSettings = new ReloadableSettings(settings, member);
  const mdns = new MdnsComponent({ live: liveSettings, logs, serf });
  const addressMonitor = new AddressMonitor({
    ...member,
    seeds: [...settings.startJoin, ...settings.retryJoin],
    move: (to) => {
      driver.dispatch((at) => serf.move(at, to));
      mdns.onAddressChanged();
    },
    listen: async (to) =>
      await driver.replaceSockets(
        await openGossipSockets(to, plan.connections, logs.forComponent("memberlist")),
      ),
  });
  const recordContact = (): void => {
    if (joinState.recordContact()) onMembersChanged();
  };
  const contact = (targets: readonly Address[], replay: boolean): Promise<JoinResult> =>
    new Promise((resolve) => {
      driver.dispatch((at) => serf.join(at, targets, replay, resolve));
    });
  const join = createJoinFunction({ log, bindPort: bound.port, contact });
  return { ...member, liveSettings, mdns, addressMonitor, join, recordContact };
}

/** Creates the Serf state machine and its observers. */
function createMember(
  host: AgentEmbeddingOptions,
  { metrics, snapshot, sockets }: AgentResources,
  onMembersChanged: () => void,
): MemberStage {
  const { app, files, logs, plan } = host;
  const { settings } = plan.config;
  const log = logs.forComponent("agent");
  const swimLog = logs.forComponent("memberlist");
  const bound = { ip: plan.bind.ip, port: sockets.tcp.bound.port };
  const advertised = resolveAdvertisedAddress(plan.advertise, bound);
  if (isPublicIp(advertised.ip) && files.keyring === undefined) {
    swimLog.warn({}, "Binding to public address without encryption!");
  }
  const introspection = createIntrospectionServices();
  // A member with a supervised application advertises `starting` until the application is ready.
  const defaultTags = new Map<string, string>(
    app === undefined ? [] : [[stateTagName, "starting"]],
  );
  const maintenance = new MaintenanceMarker(settings, plan.lb?.stateDir || undefined, log);
  const initialTags = maintenance.restore(files.tags);
  const tags = mergeTagLayers({
    defaults: defaultTags,
    persistent: initialTags,
    transient: new Map(),
  });
  const localConfig = { advertise: advertised, bindPort: bound.port, keyring: files.keyring, tags };
  const idleGc =
    host.ownsProcess === true
      ? new IdleGcScheduler({ ...v8GcHooks, now: monotonicNow, schedule: scheduleTimeout })
      : undefined;
  const serf = new Serf(buildSerfConfig(plan, { ...localConfig, snapshot: snapshot?.state }), {
    random: { next: Math.random },
    logs: { serf: logs.forComponent("serf"), swim: swimLog },
    nonce: generateNonce,
    meter: metrics,
    observe: (observation) => {
      introspection.history.observe(observation);
      if (observation.kind === "acked") idleGc?.onAck();
    },
    onMembersChanged,
    saveKeyring: (keys) => {
      if (settings.keyringFile !== "") saveKeyring(settings.keyringFile, keys);
    },
  });
  const joinState = new InitialJoinTracker(
    serf,
    settings,
    snapshot?.state.alive.keys() ?? [],
    monotonicNow,
  );
  const coordinates = !settings.disableCoordinates;
  const tagSources = { defaultTags, initialTags, maintenance };
  return { ...introspection, ...tagSources, log, serf, joinState, bound, idleGc, coordinates };
}

type UnwiredMember = AgentEmbeddingOptions & AgentResources & MemberStage;

/**
 * Connects the Serf state machine to its sockets. Queries go to the built-in query handler first,
 * and all remaining events go to the event handlers.
 */
function wireMember(member: UnwiredMember): ConnectedStage {
  const { joinState, defaultTags, history, log, logs, maintenance, metrics, plan, serf } = member;
  const { handlers, settings } = plan.config;
  /** Addresses of the client listeners. Empty until they are listening. */
  const listeners: ListenAddresses = { rpc: "", http: [] };
  /** Returns the environment that handlers and the supervised application inherit. */
  const environment = () => getInheritedEnvironment(process.env, listeners.rpc);
  /** Returns all members, or undefined while the member list may be incomplete. */
  const members = () => (joinState.hasJoined ? serf.members() : undefined);
  const respond: RpcApi["respond"] = (id, payload) =>
    driver.dispatch((at) => serf.respond(at, id, payload));
  const hub = new ClusterEventDispatcher({
    log,
    now: monotonicNow,
    self: () => serf.local,
    // State handlers learn of a failure no sooner than event handlers do.
    members: () =>
      members()?.map((each) =>
        serf.isFailureWithheld(each.name) ? { ...each, status: "alive" } : each,
      ),
    record: (event) => history.record(event),
    journal: openJournal(member),
    respond,
    handlerTimeout: settings.handlerTimeout,
    hasPool: settings.handlerPool !== "",
    ownsProcess: member.ownsProcess,
    meter: metrics,
    environment,
  });
  hub.setHandlers(handlers);
  const driver = new SerfDriver(serf, {
    ...member.sockets,
    onEvent: (event) => {
      if (event.kind !== "query" || !handleBuiltinQuery(event)) hub.dispatch(event);
    },
    onRecord: (record) => {
      const startedAt = performance.now();
      member.snapshot?.file?.append(record);
      metrics.sample("serf.snapshot.appendLine", performance.now() - startedAt);
    },
    onStop: (reason) => {
      log.error({}, `Agent is stopping: ${reason}`);
      member.exit("failed", reason);
    },
  });
  const { nodeName: self, tags: configured, tagsFile: file } = settings;
  const tags = new LocalTagStore({
    serf,
    driver,
    file,
    configured,
    defaults: defaultTags,
    initial: member.initialTags,
    onUpdate: (persistent, configuredNow) => maintenance.update(persistent, configuredNow),
  });
  const view = {
    now: monotonicNow,
    schedule: scheduleTimeout,
    serf,
    isJoined: () => joinState.hasJoined,
  };
  const dns = new DnsComponent({ ...view, log: logs.forComponent("agent.dns"), plan: plan.dns });
  const lbComponent = new LbComponent({
    ...view,
    log: logs.forComponent("agent.lb"),
    tags,
    watcher: {
      watch: (names, onChange) => driver.dispatch((at) => serf.watchMembers(at, names, onChange)),
      isSuspected: (name) => serf.isLocallySuspected(name),
    },
    poolHandlers: hub.pool,
    onReconciled: (round) => history.record(round),
  });
  const handleBuiltinQuery = createBuiltinQueryHandler({
    log,
    self,
    tags,
    respond,
    isMaintenanceStored: () => maintenance.isStored,
    lbComponent,
    peerQueries: member.peerQueries,
  });
  return { ...member, listeners, environment, members, hub, driver, tags, dns, lbComponent };
}

/** Opens the handler journal according to the settings. Throws `OperatorError`. */
function openJournal({ history, files, log, plan }: UnwiredMember): HandlerJournal {
  const { encryptKey, handlerJournal, httpToken, rpcAuth } = plan.config.settings;
  return new HandlerJournal({
    log,
    now: monotonicNow,
    wallClock: () => Date.now(),
    path: handlerJournal === "" ? undefined : handlerJournal,
    // Evaluated on each use, because keys can be installed and removed at runtime.
    secrets: () => [
      encryptKey,
      rpcAuth,
      httpToken,
      ...(files.keyring?.keys().map(encodeBase64) ?? []),
    ],
    onRunFinished: (event) => history.record(event),
  });
}
