/**
 * Works around a starvation in HAProxy's `roundrobin` scheduler.
 *
 * The scheduler keeps its position in the current round while a backend is empty. The first servers
 * that are enabled afterwards may be queued for the next round. If more servers are enabled before
 * a request arrives, those are queued for the current round and get all traffic until it ends. A
 * round has 16 requests per unit of weight, so this can last for thousands of requests.
 *
 * A weight change requeues a server, so the weight is lowered by one and restored.
 */
import type { HaproxyServer } from "./live-server.ts";
import type { PoolPlanInput, ServerSlot } from "./server-slots.ts";
import type { SlotAction } from "./slot-action.ts";

/**
 * Maximum number of servers to requeue per plan. On a standby balancer no server is ever used, so
 * every admission requeues. The servers that were enabled first are the ones at risk.
 */
const maxRequeuedServers = 100;

/** Returns `actions`, with the commands that requeue the other servers after the last admission. */
export function addRequeueCommands(
  { backend, behavior }: PoolPlanInput,
  slots: readonly ServerSlot[],
  actions: readonly SlotAction[],
): readonly SlotAction[] {
  const admissions = actions.filter(({ kind }) => kind === "admit");
  const last = admissions.at(-1);
  if (last === undefined || behavior?.algorithm !== "roundrobin") return actions;
  const ready = slots.filter(({ live }) => live.state === "ready");
  if (ready.some(({ live }) => hasBeenUsed(live))) return actions;
  const changed = new Set(actions.map(({ slot }) => slot));
  const earlier = [
    ...ready
      .filter((slot) => !changed.has(slot))
      .sort((a, b) => (b.live.unchangedFor ?? 0) - (a.live.unchangedFor ?? 0)),
    ...admissions.slice(0, -1).map(({ slot }) => slot),
  ];
  const commands = earlier.slice(0, maxRequeuedServers).flatMap(({ live, target }) => {
    // An agent check may have set the weight, and a weight of 0 would stop the server's traffic.
    if (target.kind !== "ready" || live.agent !== undefined || target.weight < 2) return [];
    const setWeight = `set server ${backend}/${live.name} weight`;
    return [`${setWeight} ${target.weight - 1}`, `${setWeight} ${target.weight}`];
  });
  return actions.map((action) =>
    action === last ? { ...action, commands: [...action.commands, ...commands] } : action,
  );
}

/** Returns true if the server has certainly had a request since it was enabled. */
function hasBeenUsed({ unchangedFor = 0, unusedFor }: HaproxyServer): boolean {
  return unusedFor !== undefined && unusedFor < unchangedFor;
}
