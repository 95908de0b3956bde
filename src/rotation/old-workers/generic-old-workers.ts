import { groupBy } from "../../base/collections.ts";
import { ignoreOperatorError } from "../../base/errors.ts";
import { TokenBucket } from "../../base/time/token-bucket.ts";
import { type Instant, type Millis, seconds } from "../../base/units.ts";
import { isKnownProxy, isStillRunning, listPids } from "../../system/processes/processes.ts";
import type { BalancerConfig, GenericProxyConfig, HandlerProxyConfig } from "../config/config.ts";
import { getBalancerTraits } from "../model/balancer-traits.ts";
import type { CloseResult } from "../model/live-state.ts";
import { getPoolAddressKey, type LiveServer, type ProxyObservation } from "../model/live-state.ts";
import type { ProxyDeps } from "../observed-proxy.ts";
import {
  createProxyFilter,
  findProxyPids,
  openConnectedProcesses,
  type ProcessFilter,
} from "./connected-processes.ts";
import {
  endDrain,
  idleTimeouts,
  type OldWorker,
  poolDeadline,
  type WorkerServer,
} from "./old-worker.ts";
import { addUsage, type ServerUsage } from "./old-worker-tracker.ts";
import { ProcessTable } from "./process-table.ts";
import { ProxyVisibility } from "./proxy-visibility.ts";
import { createLocalProbe, findReloadEvidence, type Process } from "./reload-evidence.ts";
import { mayUseOtherPorts, selectCountedServers } from "./removed-servers.ts";
import { openSocketWorkers } from "./socket-workers.ts";

type GenericProxy = (GenericProxyConfig | HandlerProxyConfig) &
  Partial<Pick<HandlerProxyConfig, "hasOtherBalancers">>;

export type MonitoredServer = LiveServer & Pick<WorkerServer, "isPortUnknown">;

type ServerFilter = (server: LiveServer) => boolean;

export interface ChangeStart {
  readonly at: Instant;
  /** The PIDs that were in use, from which new workers can be told. */
  readonly pids: ReadonlySet<number>;
  /** Set once new workers have been found, even if they may stem from another change. */
  hasReloaded?: boolean;
}

/** One run of the scripts or of the reload command. */
interface Change {
  readonly endedAt: Instant;
  /** Undefined once the search for new workers is over, or if the start was not observed. */
  start: ChangeStart | undefined;
  /** Whether a new worker may instead stem from an earlier change or from another balancer. */
  readonly isAmbiguous: boolean;
  /** When a new worker was found that must have this change. */
  loadedAt: Instant | undefined;
  /** Whether a proxy was still loading its configuration at the last search. */
  isLoading: boolean;
  /** The replaced workers that are still running. */
  oldWorkers: readonly Process[];
}

interface Removal {
  readonly change: Change;
  /** Whether a connection to it was seen, which shows that the proxy's connections are visible. */
  wasSeen: boolean;
  /** The result of the last inspection, or undefined if the server is no longer in use. */
  use: Pick<LiveServer, "hasUncountedConnections" | "inUse" | "isOnlyInOldWorkers"> | undefined;
}

/** What is assumed of a removed server until it has been inspected. */
const unknownUse = { inUse: 0, hasUncountedConnections: true, isOnlyInOldWorkers: false };

/**
 * Inspections take at most one part in this many of the time, after a burst of {@link inspectionBurst}.
 * Their cost grows with the number of processes and sockets on the host. With tens of thousands of
 * sockets, a drain can therefore end up to 2.5 s later.
 */
const inspectionPeriod = 5;
const inspectionBurst: Millis = 500;

/** How long a proxy that reloads in the background may still open connections to a removed server. */
const reloadDelay: Millis = 500;

/** How long a master is believed to be loading. Some keep their signals blocked after a failure. */
const maxLoadTime: Millis = seconds(10);

/** Maximum number of removed servers to track. The oldest are dropped first. */
const maxRemovedServers = 10_000;

const remedies = {
  command: {
    deadline: poolDeadline,
    requests:
      "run the agent with CAP_NET_ADMIN, CAP_SYS_PTRACE and ss (iproute2), or shorten the proxy's timeouts",
  },
  handlers: {
    deadline: "the drain timeout",
    requests: "close it in the leave handler or shorten the proxy's timeouts",
  },
};

const remoteProxyRemedies = {
  command: 'if the proxy runs elsewhere, set "linger" above the duration of its longest request',
  handlers: "if the proxy runs elsewhere, make the leave handler wait for its requests",
};

/**
 * Tracks the servers that a `command` balancer or the handler pool has removed from a proxy that
 * cannot be queried.
 *
 * A server is in use while an old worker can send it a request, or another process in the agent's
 * network namespace is connected to it. If neither a new worker nor a connection is ever seen, the
 * proxy may have an admin API or run elsewhere, so the server is assumed to be in use for `linger`.
 *
 * The sockets do not show which servers an old worker has, so its stream to any server can delay a
 * drain until the deadline. For nginx, a client with a request to another server does not count.
 */
export class GenericOldWorkers {
  readonly #config: BalancerConfig;
  readonly #proxy: GenericProxy;
  readonly #now: () => Instant;
  readonly #isProxy: ProcessFilter | undefined;
  readonly #visibility: ProxyVisibility;
  readonly #connectedProcesses = openConnectedProcesses();
  #removed = new Map<MonitoredServer, Removal>();
  /** The listed servers that share an IP address with a removed one. */
  #neighbours: readonly LiveServer[] = [];
  #latest: Change | undefined;
  /** The old workers of all changes, by ID. Pruned when they exit. */
  readonly #running = new Map<string, Process>();
  /** Replaced after each change, because it must have been read since the latest one. */
  #processes = new ProcessTable();
  /** One token is a millisecond of inspection. Each inspection pays for the one before it. */
  readonly #budget = new TokenBucket(1, inspectionPeriod, inspectionBurst);
  #lastInspectionTime: Millis = 0;

  constructor(
    config: BalancerConfig,
    proxy: GenericProxy,
    { log, now }: Pick<ProxyDeps, "log" | "now">,
  ) {
    this.#config = config;
    this.#proxy = proxy;
    this.#now = now;
    this.#isProxy = proxy.kind === "command" ? createProxyFilter(config.file, proxy) : undefined;
    const fields = { balancer: config.name, remedy: remoteProxyRemedies[proxy.kind] };
    this.#visibility = new ProxyVisibility(log, fields, this.#isProxy);
  }

  /** The removed servers that are being tracked. */
  get servers(): readonly LiveServer[] {
    return [...this.#removed.keys()];
  }

  /** See {@link ProxyObservation.isUnseen}. */
  get isProxyUnseen(): boolean {
    return this.#visibility.isUnseen;
  }

  /** Call this before anything that may reload the proxy. Changes may overlap. */
  startChange(): ChangeStart {
    return { at: this.#now(), pids: listPids() };
  }

  /**
   * Records that the proxy has switched from the servers `before` to the servers `after`, in a
   * change that began at `start`. Without `start`, no workers are looked for. `before` may omit
   * the servers that remain.
   */
  recordChange(
    before: readonly MonitoredServer[],
    after: readonly LiveServer[],
    start?: ChangeStart,
  ): void {
    const previous = this.#latest;
    const quietAt = previous && (previous.loadedAt ?? previous.endedAt + this.#proxy.linger);
    const isTooSoon = start !== undefined && quietAt !== undefined && start.at < quietAt;
    const change: Change = {
      endedAt: this.#now(),
      start,
      isAmbiguous: isTooSoon || this.#proxy.hasOtherBalancers === true,
      loadedAt: undefined,
      isLoading: false,
      oldWorkers: [],
    };
    if (start !== undefined) {
      this.#latest = change;
      this.#processes = new ProcessTable();
    }
    const candidates = [...before, ...this.servers];
    const ips = new Set(candidates.map(({ ip }) => ip));
    const neighbours = after.filter(({ ip }) => ips.has(ip));
    this.#neighbours = neighbours;
    const served = new Set(neighbours.map(getPoolAddressKey));
    const removed = candidates.filter((it) => !served.has(getPoolAddressKey(it)));
    const counted = selectCountedServers(removed, neighbours, this.#config).slice(
      0,
      maxRemovedServers,
    );
    this.#removed = new Map(
      counted.map((server) => [
        server,
        this.#removed.get(server) ?? { change, wasSeen: false, use: unknownUse },
      ]),
    );
  }

  /**
   * Returns the removed servers that may still be in use, and the number of old workers. If inspections
   * have used up their share of the time, every drain continues as it was. `isAwaited` tells whether
   * anything may be waiting for a server's drain.
   */
  async observe(
    isAwaited: ServerFilter = () => true,
  ): Promise<Pick<ProxyObservation, "oldWorkers" | "servers">> {
    const removed = [...this.#removed];
    const startedAt = this.#now();
    if (this.#budget.tryConsume(startedAt, this.#lastInspectionTime)) {
      await this.#inspect(removed, isAwaited);
      this.#lastInspectionTime = Math.min(this.#now() - startedAt, inspectionBurst);
    }
    const servers = removed.flatMap(([server, { use }]): LiveServer[] =>
      use === undefined ? [] : [{ ...server, state: "drain", ...use }],
    );
    // A proxy that is loading still serves with a worker from its earlier configuration.
    return { servers, oldWorkers: this.#running.size + Number(this.#latest?.isLoading === true) };
  }

  /**
   * Ends a server's drain at its deadline, and stops tracking it unless that fails. Nobody waits for
   * a server that `hasFailed`. The handler pool closes only clients without a request.
   */
  async closeConnections(server: LiveServer, hasFailed: boolean): Promise<CloseResult> {
    const key = getPoolAddressKey(server);
    const [known, removal] = [...this.#removed].find(([it]) => getPoolAddressKey(it) === key) ?? [];
    if (known === undefined || removal === undefined) return { closed: 0 };
    const { change } = removal;
    // The last observation may have been made without an inspection.
    await this.#findWorkers([change]);
    // Once the proxy is identified, another program's connection to the server does not fail the drain.
    const connected = openConnectedProcesses(this.#isProxy && (await findProxyPids(this.#isProxy)));
    const targets = [connected, ...this.#openWorkers(change.oldWorkers, known.isPortUnknown)].map(
      (worker) => ({
        worker,
        server: known,
      }),
    );
    const name = change.oldWorkers[0]?.name ?? "";
    const result = await endDrain(targets, hasFailed ? "connections" : "clients", {
      ...remedies[this.#proxy.kind],
      idleTimeouts: isKnownProxy(name) ? idleTimeouts[name] : "the proxy's idle timeout",
    });
    // Until the proxy has had time to reload, it may open new connections.
    const mayBeReloading = change.loadedAt === undefined && this.#isWithin(change, reloadDelay);
    if (result.failure !== undefined || (mayBeReloading && !hasFailed)) return result;
    this.#removed.delete(known);
    if (hasFailed) return result;
    await this.#visibility.recordDrainEnd();
    if (!change.isLoading) return result;
    return {
      ...result,
      warning: "the proxy is still loading its configuration; raise the drain timeout",
    };
  }

  /** Updates the use of each server. All changes share one reading of the processes and sockets. */
  async #inspect(
    removed: readonly (readonly [MonitoredServer, Removal])[],
    isAwaited: ServerFilter,
  ): Promise<void> {
    const removals = groupBy(removed, ([, { change }]) => change);
    await this.#findWorkers([...removals.keys(), this.#latest ?? []].flat());
    const since = performance.now();
    const running = [...this.#running.values()];
    const [byPort, withoutPort] = [this.#openWorkers(running), this.#openWorkers(running, true)];
    for (const [change, entries] of removals) {
      const servers = entries.map(([server]) => server);
      // Reading the sockets is the most expensive part, and can wait until it may end the drain.
      const isOnlyLingering = entries.every(([, removal]) => this.#isOnlyLingering(removal));
      if (isOnlyLingering && !servers.some(isAwaited)) continue;
      const opened = servers.some((it) => it.isPortUnknown) ? withoutPort : byPort;
      const isOld = ({ id }: OldWorker): boolean => change.oldWorkers.some((it) => it.id === id);
      const workers = opened.filter(isOld);
      if (!servers.every((it) => it.isPortUnknown)) workers.push(this.#connectedProcesses);
      const usage = new Map<string, ServerUsage>();
      for (const worker of workers) {
        const activity = await worker.readActivity(since).catch(ignoreOperatorError);
        addUsage(usage, worker, activity, servers);
      }
      // A concurrent search may have found further old workers, which the next inspection covers.
      if (workers.filter(isOld).length < change.oldWorkers.length) continue;
      for (const [server, removal] of entries) {
        this.#recordUse(removal, usage.get(getPoolAddressKey(server)));
        if (removal.use === undefined) this.#removed.delete(server);
      }
    }
    if (removed.some(([, { use }]) => use === undefined)) await this.#visibility.recordDrainEnd();
  }

  #recordUse(removal: Removal, used: ServerUsage | undefined): void {
    const hasOldWorkers = removal.change.oldWorkers.length > 0;
    const inUse = used?.connections.size ?? 0;
    removal.wasSeen ||= inUse > 0;
    if (removal.wasSeen) this.#visibility.recordEvidence();
    // A system without a socket table must not make every drain last until its deadline.
    const isUnknown = used?.isUnknown === true && (removal.wasSeen || hasOldWorkers);
    const isSettling = this.#isSettling(removal);
    const hasUncountedConnections = used?.canSend === true || isUnknown || isSettling;
    const use = {
      inUse,
      hasUncountedConnections,
      isOnlyInOldWorkers: hasOldWorkers && !isSettling,
    };
    removal.use = inUse > 0 || hasUncountedConnections ? use : undefined;
  }

  /** Looks for the new workers of `changes` for as long as they may appear, and prunes the old ones. */
  async #findWorkers(changes: readonly Change[]): Promise<void> {
    const [first] = changes.flatMap(({ start }) => start ?? []).sort((a, b) => a.at - b.at);
    const processes = first === undefined ? [] : await this.#processes.list(first.pids);
    const probe = createLocalProbe(this.#isProxy);
    for (const change of new Set(changes)) {
      const { start } = change;
      if (start === undefined) continue;
      const evidence = await findReloadEvidence(processes, start.pids, probe);
      if (evidence.kind !== "none") this.#visibility.recordEvidence();
      change.isLoading = evidence.kind === "loading" && this.#now() < change.endedAt + maxLoadTime;
      if (evidence.kind === "reloaded") {
        start.hasReloaded = true;
        change.oldWorkers = evidence.oldWorkers;
        for (const worker of evidence.oldWorkers) this.#running.set(worker.id, worker);
        if (!change.isAmbiguous) change.loadedAt = this.#now();
      }
      const mayAppear = change.isLoading || this.#isWithin(change, this.#proxy.linger);
      if (change.loadedAt !== undefined || !mayAppear) change.start = undefined;
    }
    for (const [id, worker] of this.#running) if (!isStillRunning(worker)) this.#running.delete(id);
    for (const change of changes)
      change.oldWorkers = change.oldWorkers.filter(({ id }) => this.#running.has(id));
  }

  /** Without a server's port, any client may be waiting for its response. */
  #openWorkers(oldWorkers: readonly Process[], isPortUnknown = false): readonly OldWorker[] {
    const workers = openSocketWorkers(
      oldWorkers.map((process) => ({
        id: process.id,
        label: `old ${process.name} worker ${process.pid}`,
        process,
        rules: {
          // Only nginx is known to close its idle connections to servers, which look like requests.
          isMultiplexed: () => isPortUnknown || process.name !== "nginx",
          isPersistent: () => false,
          mayUseOtherPorts: (server) => mayUseOtherPorts(this.#config, server, this.#neighbours),
          canCloseClients: process.name === "haproxy",
        },
        isServing: async () => false,
      })),
    );
    // A process that was only inferred to be a worker is never signalled.
    const limits = {
      findProcess: async () => undefined,
      ...(!getBalancerTraits(this.#proxy.kind).closesRequests && { close: undefined }),
    };
    return workers.map((worker) => ({ ...worker, ...limits }));
  }

  /** Whether inspections have found no connection and no reload, so that only time keeps a drain open. */
  #isOnlyLingering(removal: Removal): boolean {
    const { change, use, wasSeen } = removal;
    const wasInspected = use !== unknownUse;
    const hasEvidence = wasSeen || change.isLoading || change.oldWorkers.length > 0;
    return wasInspected && !hasEvidence && this.#isSettling(removal);
  }

  /** Whether the proxy may still use a server in a way that cannot be observed. */
  #isSettling({ change, wasSeen }: Removal): boolean {
    const { kind, linger } = this.#proxy;
    if (change.isLoading) return true;
    // An old worker may know the server under another address, unless it was seen connected to this one.
    if (change.loadedAt !== undefined)
      return change.oldWorkers.length > 0 && !wasSeen && this.#isWithin(change, linger);
    // A handler may only have scheduled the reload, so it always gets the full time.
    return this.#isWithin(change, wasSeen && kind === "command" ? reloadDelay : linger);
  }

  /** Whether less than `time`, and less than `linger`, has passed since a change. */
  #isWithin({ endedAt }: Change, time: Millis): boolean {
    return this.#now() < endedAt + Math.min(time, this.#proxy.linger);
  }
}
