import type { Millis } from "../../base/units.js";
import { getAddressKey, getServerKey, type ProxyPlan } from "../model.js";
import { type HaproxyServer, isIdle } from "./haproxy-server.js";
import type { PoolPlanInput } from "./runtime-slot.js";
import type { ServerLine } from "./server-lines.js";
import { describeInFlight } from "./slot-action.js";

export interface ReloadHandover {
  readonly commands: readonly string[];
  readonly undo: readonly string[];
}

/** Polling interval while waiting for in-flight requests to finish. */
const drainPollInterval: Millis = 100;

/**
 * Returns the plan for pools that are updated only through the config file, where any difference
 * needs a reload. `servers` are those of the current worker.
 */
export function planReloadOnlyUpdate(
  pools: readonly PoolPlanInput[],
  servers: readonly HaproxyServer[],
): ProxyPlan {
  const names = new Set(pools.map(({ pool }) => pool));
  const own = servers.filter(({ pool }) => names.has(pool));
  const served = new Map(own.map((server) => [`${server.pool}/${server.name}`, server]));
  const [reload] = pools.flatMap(({ pool, lines }) =>
    lines.flatMap((line) => {
      const server = served.get(`${pool}/${line.name}`);
      const difference = server === undefined ? undefined : describeDifference(line, server);
      return difference === undefined ? [] : [`${pool}/${line.name} ${difference}`];
    }),
  );
  const waits = own
    .filter((server) => server.state !== "ready" && !isIdle(server))
    .map((server) => `${server.pool}/${server.name}: ${describeInFlight(server)}`);
  return {
    steps: [],
    reload,
    waits,
    recheckAfter: waits.length > 0 ? drainPollInterval : undefined,
  };
}

/**
 * Returns the commands that take a pool's leaving servers out of rotation in the worker that a
 * reload is about to replace, and those that undo this if the reload fails. Once the worker is old,
 * it refuses such commands, but it can still receive requests on the connections that it has.
 */
export function planReloadHandover(
  { pool, backend, lines, desired, exclusive, behavior }: PoolPlanInput,
  servers: readonly HaproxyServer[],
): ReloadHandover {
  const enabled = lines.filter(({ disabled }) => !disabled);
  const staying = new Set(enabled.map((line) => getAddressKey({ ...line, pool })));
  const ready = servers.filter((server) => server.pool === pool && server.state === "ready");
  const stays = (server: HaproxyServer): boolean => staying.has(getAddressKey(server));
  const isFailover = exclusive && enabled.length > 0;
  // The worker accepts connections until the new one is ready, so it needs a server for them.
  if (!isFailover && !ready.some((server) => stays(server) && server.up && server.weight > 0))
    return { commands: [], undo: [] };
  const out = new Set(
    desired.servers.filter(({ admission }) => admission === "out").map(getServerKey),
  );
  const commands: string[] = [];
  const undo: string[] = [];
  for (const server of ready) {
    if (server.node === undefined || stays(server)) continue;
    const name = `${backend}/${server.name}`;
    if (server.agent !== undefined) commands.push(`disable agent ${name}`);
    if (isFailover || out.has(getServerKey(server))) {
      commands.push(`set server ${name} state maint`, `shutdown sessions server ${name}`);
      continue;
    }
    const state = behavior?.closesSessionsInMaintenance ? "drain" : "maint";
    commands.push(`set server ${name} state ${state}`);
    undo.push(`set server ${name} state ready`);
    if (server.agent !== undefined) undo.push(`enable agent ${name}`);
  }
  return { commands, undo };
}

function describeDifference(line: ServerLine, server: HaproxyServer): string | undefined {
  if (server.ip !== line.ip || server.port !== line.port) {
    return `is ${server.ip}:${server.port} in HAProxy but ${line.ip}:${line.port} in the config file`;
  }
  // A disabled server must not be left in `drain`, where sticky clients still reach it.
  if (server.state !== (line.disabled ? "maint" : "ready")) {
    return `is ${server.state} in HAProxy but ${line.disabled ? "disabled" : "enabled"} in the config file`;
  }
  if (line.weight === undefined || line.weight === server.weight) return undefined;
  return `has weight ${server.weight} in HAProxy but ${line.weight} in the config file`;
}
