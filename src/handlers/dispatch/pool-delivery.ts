import type { MemberEventKind } from "../../base/cluster/member.js";
import type { PoolServer, TargetServer } from "../../base/cluster/pool-handlers.js";
import type { HandlerEvent } from "../script/handler-input.js";
import { type AppliedServers, getPoolServerKey, type PoolChange } from "./applied-servers.js";
import { matchesStateFilter, type StateHandlerSpec } from "./handler-spec.js";
import { type DepartureKind, toMembers } from "./pool-target.js";

/** An event handler with all of its member filters, or a state handler. */
export interface PoolScript {
  readonly script: string;
  /** Empty for a state handler. */
  events: ReadonlySet<MemberEventKind>;
  readonly state: StateHandlerSpec | undefined;
  readonly applied: AppliedServers;
  hasSucceeded: boolean;
  /** Whether its last failure was a timeout. */
  hasTimedOut: boolean;
}

/** The inputs of one attempt to bring the scripts up to date. */
export interface Delivery {
  readonly wanted: readonly TargetServer[];
  getDepartureKind(server: PoolServer): DepartureKind;
  /** Whether a newer target is waiting, which takes precedence over retries. */
  isSuperseded(): boolean;
  /** Resolves with true if the script succeeded. */
  run(script: PoolScript, event: HandlerEvent, attempt: number): Promise<boolean>;
}

const deliveryOrder = ["member-failed", "member-leave", "member-join", "member-update"] as const;

const statusByEvent = {
  "member-failed": "failed",
  "member-leave": "left",
  "member-join": "alive",
  "member-update": "alive",
} as const;

/** Returns those of `servers` that pass a state handler's filter, or all for an event handler. */
export function selectServers<Server extends PoolServer>(
  { state }: PoolScript,
  servers: readonly Server[],
): readonly Server[] {
  return state ? servers.filter(({ tags }) => matchesStateFilter(state, tags)) : servers;
}

export function listChanges(script: PoolScript, wanted: readonly TargetServer[]): PoolChange[] {
  return script.applied.listChanges(selectServers(script, wanted));
}

/**
 * Returns the whole pool for a script that rewrites its list on every event. A server whose join has
 * failed is included only in its own retries, so that it cannot make every other change fail.
 */
export function listPoolForRun(
  group: readonly PoolScript[],
  wanted: readonly TargetServer[],
  event: HandlerEvent,
): readonly TargetServer[] {
  const names = new Set("members" in event ? event.members.map(({ name }) => name) : []);
  const pool = wanted.filter(
    (server) =>
      names.has(server.node) ||
      group.every(({ applied }) => applied.countAttempts({ kind: "join", server }) === 0),
  );
  // If every join has failed, the servers are not the cause.
  return pool.length > 0 ? pool : wanted;
}

/** Runs a group of scripts that maintain the same list, one at a time. */
export async function deliverToGroup(
  group: readonly PoolScript[],
  delivery: Delivery,
): Promise<void> {
  if (group[0]?.state !== undefined) return await deliverState(group[0], delivery);
  const handlesFailures = group.some(({ events }) => events.has("member-failed"));
  const getEventKind = ({ kind, server }: PoolChange): MemberEventKind => {
    if (kind !== "departure") return `member-${kind}`;
    return handlesFailures ? delivery.getDepartureKind(server) : "member-leave";
  };
  for (const kind of deliveryOrder) {
    const isBlocked = createJoinBlocker(group.flatMap((it) => listChanges(it, delivery.wanted)));
    for (const script of group) {
      const changes = listChanges(script, delivery.wanted).filter(
        (change) => getEventKind(change) === kind && !isBlocked(change),
      );
      await applyInBatches(script, changes, delivery, (batch) => {
        const servers = batch.map(({ server }) => server);
        const event = { kind, members: toMembers(servers, statusByEvent[kind]) };
        return applyChanges(script, batch, script.events.has(kind) ? event : undefined, delivery);
      });
    }
  }
}

/** A script removes a server by name or by address, so a late departure would undo such a join. */
function createJoinBlocker(pending: readonly PoolChange[]): (change: PoolChange) => boolean {
  const listIds = ({ server }: PoolChange) => [server.node, `${server.ip} ${server.port}`];
  const departing = new Set(pending.filter(({ kind }) => kind === "departure").flatMap(listIds));
  return (change) => change.kind === "join" && listIds(change).some((id) => departing.has(id));
}

/** Runs a state handler with the wanted servers, apart from the changes that make it fail. */
async function deliverState(script: PoolScript, delivery: Delivery): Promise<void> {
  const wanted = selectServers(script, delivery.wanted);
  const apply = async (batch: readonly PoolChange[]): Promise<boolean> => {
    const keys = new Set(batch.map(({ server }) => getPoolServerKey(server)));
    const list = new Map<string, PoolServer>(wanted.map((it) => [getPoolServerKey(it), it]));
    const included: PoolChange[] = [];
    for (const change of script.applied.listChanges(wanted)) {
      const key = getPoolServerKey(change.server);
      if (change.kind === "departure" || keys.has(key)) included.push(change);
      else if (change.kind === "join") list.delete(key);
      else list.set(key, script.applied.get(change.server) ?? change.server);
    }
    if (included.length === 0) return true;
    // The script may still have the servers from before a restart, and must not lose them all.
    if (!script.hasSucceeded && list.size === 0 && wanted.length > 0) return false;
    const members = toMembers([...list.values()]);
    const event = { kind: "state", members, json: script.state?.json === true } as const;
    return await applyChanges(script, included, event, delivery);
  };
  await applyInBatches(script, script.applied.listChanges(wanted), delivery, apply);
}

/**
 * Applies the new changes together, and then those that have failed before. A batch that fails is
 * bisected, so that a member that makes the script fail does not hold back the others.
 */
async function applyInBatches(
  { applied }: PoolScript,
  changes: readonly PoolChange[],
  { isSuperseded }: Delivery,
  apply: (batch: readonly PoolChange[]) => Promise<boolean>,
): Promise<void> {
  const isRetry = (change: PoolChange): boolean => applied.countAttempts(change) > 0;
  const batches = [changes.filter((change) => !isRetry(change)), changes.filter(isRetry)];
  for (const batch of batches) {
    if (batch.length === 0 || (batch.some(isRetry) && isSuperseded())) continue;
    if ((await apply(batch)) || batch.length === 1) continue;
    const middle = Math.ceil(batch.length / 2);
    batches.push(batch.slice(0, middle), batch.slice(middle));
  }
}

/** Runs the script and records the result. Without an `event`, the script has nothing to do. */
async function applyChanges(
  script: PoolScript,
  changes: readonly PoolChange[],
  event: HandlerEvent | undefined,
  delivery: Delivery,
): Promise<boolean> {
  const { applied } = script;
  for (const change of changes) applied.recordStart(change);
  const attempt = Math.max(1, ...changes.map((change) => applied.countAttempts(change)));
  if (event !== undefined && !(await delivery.run(script, event, attempt))) return false;
  for (const change of changes) applied.recordSuccess(change);
  script.hasSucceeded = true;
  return true;
}
