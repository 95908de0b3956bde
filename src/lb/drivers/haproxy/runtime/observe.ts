import { normalizeIp } from "../../../../base/cluster/address.js";
import { seconds } from "../../../../base/units.js";
import { compareByPoolAndName } from "../../../model/state.js";
import type { ServerLine } from "../config/server-lines.js";
import type { HaproxyObservation, HaproxyServer } from "./live-server.js";
import {
  adminStateBits,
  agentStateBits,
  drainStateMask,
  failureReplies,
  getShowInfoField,
  maintenanceStateMask,
  parseHaproxyProcessId,
  parseServerStateRows,
  parseStatRows,
} from "./responses.js";
import type { RuntimeSocket } from "./sockets.js";

/** The backend and server lines of a pool in the HAProxy config. */
export interface HaproxyPoolLayout {
  readonly pool: string;
  /** Name of the `backend` or `listen` section that contains the pool's markers. */
  readonly backend: string;
  /** The pool's server lines in the file, which record the owner of each slot. */
  readonly lines: readonly ServerLine[];
  /** Names of the servers outside the pool's markers, including those of other pools. */
  readonly unmanaged?: ReadonlySet<string>;
  /** Names of the static servers, which are inside the markers but belong to no member. */
  readonly statics?: ReadonlySet<string>;
}

/** A row of `show servers state`. */
export interface BackendServer extends Omit<HaproxyServer, "pool" | "node" | "inUse"> {
  readonly backend: string;
  readonly backendId: string;
  /** Unlike `state`, this includes maintenance that is inherited from a tracked server. */
  readonly isInMaintenance: boolean;
}

/** Reads the live state of `pools` from the runtime API. Throws OperatorError. */
export async function observeHaproxy(
  socket: Pick<RuntimeSocket, "send">,
  pools: readonly HaproxyPoolLayout[],
): Promise<HaproxyObservation> {
  const names = [...new Set(pools.map(({ backend }) => backend))];
  const [info = "", ...states] = await socket.send([
    "show info",
    ...names.map((name) => `show servers state ${name}`),
  ]);
  const process = parseHaproxyProcessId(info);
  const isMissing = (state = ""): boolean => failureReplies.backendNotFound.test(state);
  const missingBackends = names.filter((_, index) => isMissing(states[index]));
  const listed = states.map((state) => (isMissing(state) ? [] : parseServerStates(state)));
  // `show stat` needs the backend's ID, because a name selects the frontend if both have the same
  // name.
  const commands = listed.flatMap(([first]) => (first ? `show stat ${first.backendId} 4 -1` : []));
  const [laterInfo = info, ...stats] =
    commands.length === 0 ? [] : await socket.send(["show info", ...commands]);
  const isSameProcess = parseHaproxyProcessId(laterInfo) === process;
  const statRows = isSameProcess ? stats.flatMap((stat) => parseStatRows(stat, statColumns)) : [];
  const usage = new Map(statRows.map((row) => [`${row.pxname}/${row.svname}`, row]));
  const byBackend = new Map(names.map((name, index) => [name, listed[index] ?? []]));
  const servers = pools.flatMap(({ pool, backend, lines, statics, unmanaged }) => {
    const byName = new Map(lines.map((line) => [line.name, line]));
    return (byBackend.get(backend) ?? [])
      .filter(({ name }) => unmanaged?.has(name) !== true)
      .map(({ isInMaintenance: _, ...server }): HaproxyServer => {
        // The file determines a slot's owner, unless the live address differs from the file's.
        const line = byName.get(server.name);
        const node = line?.ip === server.ip && line.port === server.port ? line.node : undefined;
        const isStatic = statics?.has(server.name) === true;
        const load = parseUsage(usage.get(`${backend}/${server.name}`));
        return { ...server, ...load, pool, node, ...(isStatic && { isStatic }) };
      });
  });
  servers.sort(compareByPoolAndName);
  const version = getShowInfoField(info, "Version");
  return { error: undefined, process, version, servers, oldWorkers: 0, missingBackends };
}

const stateColumns = [
  "be_id",
  "be_name",
  "srv_id",
  "srv_name",
  "srv_addr",
  "srv_op_state",
  "srv_admin_state",
  "srv_uweight",
  "srv_iweight",
  "srv_time_since_last_change",
  "srv_check_result",
  "srv_agent_state",
  "srv_port",
] as const;

type StateRow = Readonly<Record<(typeof stateColumns)[number], string>>;

const statColumns = [
  "pxname",
  "svname",
  "scur",
  "qcur",
  "lastsess",
  "used_conn_cur",
  "srv_icur",
] as const;

type StatRow = Readonly<Record<(typeof statColumns)[number], string>>;

/** Parses `show servers state`, without the servers that have no address. Throws OperatorError. */
export function parseServerStates(response: string): readonly BackendServer[] {
  return parseServerStateRows(response, stateColumns).flatMap((row): BackendServer | [] => {
    const name = row.srv_name;
    const ip = normalizeIp(row.srv_addr);
    if (name === "" || ip === undefined) return [];
    const admin = Number(row.srv_admin_state);
    // No command can change a state that is inherited from a tracked server, so it is reported as a
    // health status.
    const forced = adminStateBits.forcedMaintenance | adminStateBits.forcedDrain;
    const isHeldDown = (admin & ~forced & (maintenanceStateMask | drainStateMask)) !== 0;
    const inService = (admin & adminStateBits.forcedDrain) === 0 ? "ready" : "drain";
    return {
      backend: row.be_name,
      backendId: row.be_id,
      name,
      id: Number(row.srv_id),
      ip,
      port: Number(row.srv_port),
      weight: Number(row.srv_uweight),
      state: (admin & adminStateBits.forcedMaintenance) === 0 ? inService : "maint",
      up: row.srv_op_state !== "0" && !isHeldDown,
      // The value 3 is CHK_RES_PASSED.
      ...(row.srv_check_result === "3" && { passesCheck: true }),
      unchangedFor: seconds(Number(row.srv_time_since_last_change)),
      isInMaintenance: (admin & maintenanceStateMask) !== 0,
      ...parseAgentCheck(row),
    };
  });
}

function parseUsage(
  row: StatRow | undefined,
): Pick<HaproxyServer, "inUse" | "hasUncountedConnections" | "idle" | "unusedFor"> {
  if (row === undefined || row.scur === "") return { inUse: 0, hasUncountedConnections: true };
  return {
    // `scur` counts sessions in every mode, whereas `used_conn_cur` stays at 0 in TCP mode and with
    // `http-reuse never`. Take the maximum, because one counter drops slightly before the other.
    inUse: Math.max(Number(row.scur), Number(row.used_conn_cur)) + Number(row.qcur),
    idle: Number(row.srv_icur),
    unusedFor: row.lastsess === "-1" ? Number.POSITIVE_INFINITY : seconds(Number(row.lastsess)),
  };
}

function parseAgentCheck(row: StateRow): Pick<HaproxyServer, "agent"> | undefined {
  const bits = Number(row.srv_agent_state);
  if ((bits & agentStateBits.configured) === 0) return undefined;
  return {
    agent: {
      isEnabled: (bits & agentStateBits.enabled) !== 0,
      wasLoadedDisabled: (Number(row.srv_admin_state) & adminStateBits.disabledInConfig) !== 0,
      initialWeight: Number(row.srv_iweight),
    },
  };
}
