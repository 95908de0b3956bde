import { basename } from "node:path";
import type { Instant, Millis } from "../../../base/units.js";
import { hasListeningSocket } from "../../../system/listening-sockets.js";
import { listProcesses, type ProcessEntry, readProcessArgs } from "../../../system/processes.js";
import { readSocketInodes, type SocketTableRow } from "../../../system/socket-table.js";
import { filterConnectionsTo, listNamespaceConnections } from "../../../system/tcp-connections.js";
import type {
  BalancerConfig,
  GenericProxyConfig,
  HandlerProxyConfig,
} from "../../config/config.js";
import { getPoolAddressKey, type LiveServer } from "../../model/live-state.js";
import { IncompleteCloseError } from "../proxy-driver.js";
import { closeWorkerConnections } from "../shared/old-worker.js";
import { selectCountedServers } from "../shared/removed-servers.js";
import { type ClientRules, openSocketWorkers } from "../shared/socket-workers.js";

/**
 * How long a proxy may still open connections to a removed server after its reload command has
 * returned, because many proxies reload in the background.
 */
const reloadDelay: Millis = 500;

/** Maximum number of removed servers to track. The oldest are dropped first. */
const maxRemovedServers = 10_000;

/** A generic proxy's clients are unknown, so only its connections to servers are considered. */
const rules: ClientRules = {
  isMultiplexed: () => false,
  isPersistent: () => false,
  canCloseClients: false,
};

const remedies = {
  command:
    "run the agent with CAP_NET_ADMIN and permission to inspect the proxy's processes and install ss (iproute2)",
  handlers: "close them in the leave handler",
};

export interface MonitoredServer extends LiveServer {
  /** True if `port` is not the service's port, so that its connections cannot be counted. */
  readonly isPortUnknown?: boolean;
}

type MonitoredProxy = GenericProxyConfig | HandlerProxyConfig;

interface Removal {
  readonly removedAt: Instant;
  /** Whether a connection to it was seen, which shows that the proxy's connections are visible. */
  wasSeen: boolean;
}

/**
 * Tracks the servers that a reload has removed from a generic proxy, which cannot be queried.
 *
 * A server is in use while another process in the agent's network namespace is connected to it. If
 * no connection is ever seen, the server may be idle or the proxy may run elsewhere, so the server
 * is assumed to be in use for `linger`.
 */
export class CommandDrainMonitor {
  readonly #config: BalancerConfig;
  readonly #command: MonitoredProxy;
  readonly #now: () => Instant;
  #removed = new Map<LiveServer, Removal>();

  constructor(config: BalancerConfig, command: MonitoredProxy, now: () => Instant) {
    this.#config = config;
    this.#command = command;
    this.#now = now;
  }

  /** The servers that are being tracked. */
  get servers(): readonly LiveServer[] {
    return [...this.#removed.keys()];
  }

  /** Records that the proxy has switched from the servers `before` to the servers `after`. */
  recordReload(before: readonly LiveServer[], after: readonly LiveServer[]): void {
    const served = new Set(after.map(getPoolAddressKey));
    const removed = [...before, ...this.servers].filter((it) => !served.has(getPoolAddressKey(it)));
    const counted = selectCountedServers(removed, after, this.#config).slice(0, maxRemovedServers);
    const getRemoval = (server: LiveServer): Removal =>
      this.#removed.get(server) ?? { removedAt: this.#now(), wasSeen: false };
    this.#removed = new Map(counted.map((server) => [server, getRemoval(server)]));
  }

  /** Returns the removed servers that may still be in use. Reads nothing if there are none. */
  async observe(): Promise<readonly LiveServer[]> {
    const removed = [...this.#removed];
    if (removed.length === 0) return [];
    const now = this.#now();
    const connections = await listForeignConnections();
    const { kind, linger } = this.#command;
    return removed.flatMap(([server, removal]): LiveServer[] => {
      const inUse = countConnections(connections ?? [], server);
      removal.wasSeen ||= inUse > 0;
      // A handler may only have scheduled the reload, so it always gets the full time.
      const wait = removal.wasSeen && kind === "command" ? Math.min(linger, reloadDelay) : linger;
      const hasUncountedConnections =
        now < removal.removedAt + wait || (removal.wasSeen && connections === undefined);
      if (inUse > 0 || hasUncountedConnections)
        return [{ ...server, state: "drain", inUse, hasUncountedConnections }];
      this.#removed.delete(server);
      return [];
    });
  }

  /**
   * Resets the proxy's connections to a server, stops tracking the server
   * and returns how many were closed. The connections of any other program are left open.
   *
   * Throws OperatorError, and keeps tracking the server, if the proxy may still be connected to it,
   * unless `mayStayOpen` is set.
   */
  async closeConnections(server: LiveServer, mayStayOpen: boolean): Promise<number> {
    const { closed, failure } = await this.#resetConnections(server);
    if (failure !== undefined && !mayStayOpen)
      throw new IncompleteCloseError(
        `connections to ${server.name} are still open: ${failure}; ${remedies[this.#command.kind]}, or shorten the proxy's timeouts`,
        closed,
      );
    // Until the proxy has had time to reload, it may open new connections.
    const settledAt = this.#now() - Math.min(this.#command.linger, reloadDelay);
    for (const [known, { removedAt }] of this.#removed) {
      if (known.name === server.name && (mayStayOpen || removedAt <= settledAt))
        this.#removed.delete(known);
    }
    return closed;
  }

  async #resetConnections(server: LiveServer): ReturnType<typeof closeWorkerConnections> {
    const connections = await listForeignConnections();
    const wasSeen = [...this.#removed].some(([{ name }, it]) => name === server.name && it.wasSeen);
    if (connections === undefined && wasSeen)
      return { closed: 0, failure: "cannot read the socket table" };
    if (countConnections(connections ?? [], server) === 0) return { closed: 0, failure: undefined };
    const workers = openSocketWorkers(
      (await this.#findProxyProcesses()).map((process) => {
        const label = `process ${process.pid}`;
        // Such a proxy may reload in place, so any of its processes counts as an old worker.
        return { id: process.id, label, process, rules, isServing: async () => false };
      }),
    );
    if (workers.length === 0) return { closed: 0, failure: "cannot find the proxy's process" };
    const targets = workers.map((worker) => ({ worker, server }));
    return closeWorkerConnections(targets, "connections");
  }

  /**
   * Returns the processes that are assumed to be the proxy: those that listen on a port and either
   * have the config file on their command line or are named in the balancer's commands, and their
   * workers.
   */
  async #findProxyProcesses(): Promise<readonly ProcessEntry[]> {
    if (this.#command.kind === "handlers") return [];
    const { check = [], reload } = this.#command;
    const names = [...check, ...reload].map((word) => basename(word));
    const isProxy = async ({ name, pid }: ProcessEntry): Promise<boolean> => {
      const args = (await readProcessArgs(pid)) ?? [];
      const isNamed = names.includes(name) || args.some((arg) => arg.includes(this.#config.file));
      return isNamed && pid !== process.pid && (await hasListeningSocket(pid)) === true;
    };
    const processes = await listProcesses();
    const proxies: ProcessEntry[] = [];
    for (const entry of processes) if (await isProxy(entry)) proxies.push(entry);
    const workers = processes.filter(({ name, ppid }) =>
      proxies.some((proxy) => proxy.pid === ppid && proxy.name === name),
    );
    return [...proxies, ...workers].filter(({ pid }) => pid !== process.pid);
  }
}

function countConnections(connections: readonly SocketTableRow[], server: MonitoredServer): number {
  return server.isPortUnknown ? 0 : filterConnectionsTo(connections, server).length;
}

/**
 * Returns the connections in this network namespace, except for the agent's own health checks, or
 * undefined if the system does not show them.
 */
async function listForeignConnections(): Promise<readonly SocketTableRow[] | undefined> {
  // A check may end while the table is being read, or start just before it.
  const before = await readSocketInodes(process.pid);
  const connections = await listNamespaceConnections("self");
  const after = await readSocketInodes(process.pid);
  return connections?.filter(({ inode }) => !before?.has(inode) && !after?.has(inode));
}
