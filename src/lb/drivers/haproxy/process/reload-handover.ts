import { getPoolAddressKey, getServerKey } from "../../../model/state.js";
import type { HaproxyServer } from "../runtime/live-server.js";
import type { PoolPlanInput } from "../runtime/server-slots.js";

export interface ReloadHandover {
  readonly commands: readonly string[];
  readonly undo: readonly string[];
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
  const staying = new Set(enabled.map((line) => getPoolAddressKey({ ...line, pool })));
  const ready = servers.filter((server) => server.pool === pool && server.state === "ready");
  const stays = (server: HaproxyServer): boolean => staying.has(getPoolAddressKey(server));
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
