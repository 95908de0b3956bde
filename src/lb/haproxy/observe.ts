import { normalizeIp } from "../../base/address.js";
import { asOperatorErrorOrRethrow, ignoreOperatorError } from "../../base/errors.js";
import {
  compareByPoolAndName,
  createFailedObservation,
  type LiveServer,
  type ProxyObservation,
} from "../model.js";
import { classifyHaproxyReply } from "./replies.js";
import {
  drainStateMask,
  maintenanceStateMask,
  parseHaproxyProcessId,
  parseServerAddresses,
  parseServerStateRows,
  parseStatRows,
} from "./responses.js";
import type { ServerLine } from "./server-lines.js";
import type { MasterSocket, RuntimeSocket } from "./sockets.js";

/** The backend and server lines of a pool in the HAProxy config. */
export interface HaproxyPoolLayout {
  readonly pool: string;
  /** Name of the `backend` or `listen` section that contains the pool's markers. */
  readonly backend: string;
  /** The pool's server lines in the file, which record the owner of each slot. */
  readonly lines: readonly ServerLine[];
  /** Names of the backend's unmanaged servers, which are outside the pool's markers. */
  readonly unmanaged?: ReadonlySet<string>;
}

/**
 * Reads the live state of `pools` from the runtime API in one batch. Socket and parse errors are
 * returned in the observation instead of being thrown.
 */
export async function observeHaproxy(
  socket: RuntimeSocket,
  pools: readonly HaproxyPoolLayout[],
): Promise<ProxyObservation> {
  try {
    return parseHaproxyObservation(pools, await socket.send(buildObservationCommands(pools)));
  } catch (error) {
    return createFailedObservation(asOperatorErrorOrRethrow(error).message);
  }
}

/** Returns the runtime API commands whose responses {@link parseHaproxyObservation} expects. */
export function buildObservationCommands(pools: readonly HaproxyPoolLayout[]): readonly string[] {
  const backendCommands = (name: string) => [
    `show servers state ${name}`,
    `show stat ${name} 4 -1`,
  ];
  return ["show info", ...listBackends(pools).flatMap(backendCommands)];
}

/** Builds an observation from runtime API responses. Throws OperatorError if they are malformed. */
export function parseHaproxyObservation(
  pools: readonly HaproxyPoolLayout[],
  responses: readonly string[],
): ProxyObservation {
  const backends = listBackends(pools);
  const byBackend = new Map(
    backends.map((name, index) => [
      name,
      parseBackendServers(name, responses[1 + 2 * index] ?? "", responses[2 + 2 * index] ?? ""),
    ]),
  );
  const servers = pools.flatMap((pool) => {
    const lines = new Map(pool.lines.map((line) => [line.name, line]));
    const otherPoolServers = new Set(
      pools
        .filter((sibling) => sibling !== pool && sibling.backend === pool.backend)
        .flatMap((sibling) => sibling.lines.map((line) => line.name)),
    );
    return (byBackend.get(pool.backend) ?? [])
      .filter(({ name }) => !otherPoolServers.has(name) && pool.unmanaged?.has(name) !== true)
      .map((server) => {
        // The file determines a slot's owner, unless the live address differs from the file's.
        const line = lines.get(server.name);
        const node = line?.ip === server.ip && line.port === server.port ? line.node : undefined;
        return { ...server, pool: pool.pool, node };
      });
  });
  const process = parseHaproxyProcessId(responses[0] ?? "");
  return { error: undefined, process, servers: servers.sort(compareByPoolAndName), oldWorkers: 0 };
}

/**
 * Cache of canonical IP addresses, which rarely change between polls. Bounded by {@link
 * maxCachedAddresses}.
 */
const addressCache = new Map<string, string | undefined>();
const maxCachedAddresses = 10_000;

function cachedIp(text: string): string | undefined {
  if (addressCache.has(text)) return addressCache.get(text);
  if (addressCache.size >= maxCachedAddresses) addressCache.clear();
  const ip = normalizeIp(text);
  addressCache.set(text, ip);
  return ip;
}

const stateColumns = [
  "srv_name",
  "srv_addr",
  "srv_op_state",
  "srv_admin_state",
  "srv_uweight",
  "srv_time_since_last_change",
  "srv_port",
] as const;

const statColumns = ["svname", "scur", "qcur", "used_conn_cur", "srv_icur"] as const;

/**
 * Parses a backend's servers from `show servers state` and `show stat`. Returns none if the backend
 * does not exist.
 */
function parseBackendServers(backend: string, state: string, stat: string): readonly LiveServer[] {
  if (classifyHaproxyReply(state) === "backend-not-found") return [];
  const stats = new Map(parseStatRows(stat, statColumns).map((row) => [row.svname, row]));
  return parseServerStateRows(state, stateColumns).flatMap((row): LiveServer | [] => {
    const name = row.srv_name;
    const ip = cachedIp(row.srv_addr);
    if (name === "" || ip === undefined) return [];
    const numbers = stats.get(name);
    const stat = (column: (typeof statColumns)[number]): number => Number(numbers?.[column] || 0);
    const admin = Number(row.srv_admin_state);
    const inService = (admin & drainStateMask) === 0 ? "ready" : "drain";
    return {
      pool: backend,
      name,
      node: undefined,
      ip,
      port: Number(row.srv_port),
      weight: Number(row.srv_uweight),
      state: (admin & maintenanceStateMask) === 0 ? inService : "maint",
      up: row.srv_op_state !== "0",
      // `scur` counts sessions in every mode, whereas `used_conn_cur` stays at 0 in TCP mode and
      // with `http-reuse never`. Take the maximum, because one counter drops slightly before the
      // other.
      inUse: Math.max(stat("scur"), stat("used_conn_cur")) + stat("qcur"),
      idle: stat("srv_icur"),
      unchangedFor: 1_000 * Number(row.srv_time_since_last_change),
    };
  });
}

function listBackends(pools: readonly HaproxyPoolLayout[]): readonly string[] {
  return [...new Set(pools.map(({ backend }) => backend))];
}

/**
 * Maximum number of old workers to query, newest first. The reload throttle normally keeps their
 * number below this.
 */
const maxQueriedWorkers = 8;

/**
 * Adds the sessions that old workers still have to the in-flight counts of servers that are not
 * ready. The old workers are queried through the master, because the current worker cannot see
 * their sessions. Without this, a member could stop during a download that started before a reload.
 *
 * Old workers cannot be told to drain a server: HAProxy 2.6 replies `Proxy is disabled.`
 */
export async function addOldWorkerSessions(
  observation: ProxyObservation,
  master: MasterSocket,
  pids: readonly number[],
  backends: ReadonlyMap<string, string>,
): Promise<ProxyObservation> {
  const isLeaving = ({ state }: LiveServer): boolean => state !== "ready";
  if (pids.length === 0 || !observation.servers.some(isLeaving)) return observation;
  const counts = new Map<string, number>();
  for (const pid of pids.slice(-maxQueriedWorkers)) {
    // The worker may have exited since the master listed it.
    const keys = (await listWorkerSessions(master, pid).catch(ignoreOperatorError)) ?? [];
    for (const key of keys) counts.set(key, (counts.get(key) ?? 0) + 1);
  }
  if (counts.size === 0) return observation;
  const servers = observation.servers.map((server) => {
    const backend = backends.get(server.pool) ?? server.pool;
    const oldSessions = counts.get(sessionKey(backend, server.ip, server.port)) ?? 0;
    return isLeaving(server) && oldSessions > 0
      ? { ...server, inUse: server.inUse + oldSessions }
      : server;
  });
  return { ...observation, servers };
}

/**
 * Returns the backend and server address of each session in a worker. Server names are not used,
 * because they can differ between workers.
 */
async function listWorkerSessions(master: MasterSocket, pid: number): Promise<readonly string[]> {
  const sessions = await master.send(`@!${pid} show sess`);
  const busy = [...sessions.matchAll(/ be=(\S+) srv=(?!<none> )(\S+) /g)];
  if (busy.length === 0) return [];
  const servers = parseServerAddresses(await master.send(`@!${pid} show servers state`));
  const keys = new Map(
    servers.map((server) => [server.name, sessionKey(server.backend, server.ip, server.port)]),
  );
  return busy.flatMap(([, backend, name]) => keys.get(`${backend}/${name}`) ?? []);
}

function sessionKey(backend: string, ip: string, port: number): string {
  return `${backend} ${ip} ${port}`;
}
