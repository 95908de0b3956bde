import { normalizeIp } from "../../../../base/cluster/address.js";
import { groupBy } from "../../../../base/collections.js";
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
  /** Names of the backend's unmanaged servers, which are outside the pool's markers. */
  readonly unmanaged?: ReadonlySet<string>;
  /** Names of the static servers, which are inside the markers but belong to no member. */
  readonly statics?: ReadonlySet<string>;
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
  const backends = states.flatMap((state) => {
    const rows = isMissing(state) ? [] : parseServerStateRows(state, stateColumns);
    const [first] = rows;
    return first === undefined ? [] : { id: first.be_id, name: first.be_name, rows };
  });
  // `show stat` needs the backend's ID, because a name selects the frontend if both have the same
  // name.
  const commands = backends.map(({ id }) => `show stat ${id} 4 -1`);
  const [laterInfo = info, ...stats] =
    commands.length === 0 ? [] : await socket.send(["show info", ...commands]);
  if (parseHaproxyProcessId(laterInfo) !== process) stats.length = 0;
  const byBackend = new Map(
    backends.map(({ name, rows }, index) => [name, parseServers(name, rows, stats[index] ?? "")]),
  );
  const poolsByBackend = groupBy(pools, ({ backend }) => backend);
  const servers = pools.flatMap((pool) => {
    const lines = new Map(pool.lines.map((line) => [line.name, line]));
    const otherPoolServers = new Set(
      poolsByBackend
        .get(pool.backend)
        ?.filter((sibling) => sibling !== pool)
        .flatMap((sibling) => sibling.lines.map((line) => line.name)),
    );
    return (byBackend.get(pool.backend) ?? [])
      .filter(({ name }) => !otherPoolServers.has(name) && pool.unmanaged?.has(name) !== true)
      .map((server) => {
        // The file determines a slot's owner, unless the live address differs from the file's.
        const line = lines.get(server.name);
        const node = line?.ip === server.ip && line.port === server.port ? line.node : undefined;
        const isStatic = pool.statics?.has(server.name) === true;
        return { ...server, pool: pool.pool, node, ...(isStatic && { isStatic }) };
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

/** Combines a backend's rows from `show servers state` with the output of `show stat`. */
function parseServers(
  backend: string,
  rows: readonly StateRow[],
  stat: string,
): readonly HaproxyServer[] {
  const statRows = parseStatRows(stat, statColumns).filter(({ pxname }) => pxname === backend);
  const stats = new Map(statRows.map((row) => [row.svname, row]));
  return rows.flatMap((row): HaproxyServer | [] => {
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
      pool: backend,
      name,
      id: Number(row.srv_id),
      node: undefined,
      ip,
      port: Number(row.srv_port),
      weight: Number(row.srv_uweight),
      state: (admin & adminStateBits.forcedMaintenance) === 0 ? inService : "maint",
      up: row.srv_op_state !== "0" && !isHeldDown,
      // The value 3 is CHK_RES_PASSED.
      ...(row.srv_check_result === "3" && { passesCheck: true }),
      unchangedFor: seconds(Number(row.srv_time_since_last_change)),
      ...parseUsage(stats.get(name)),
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
