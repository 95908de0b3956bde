import { getServerKey } from "../../base/cluster/pool-handlers.js";
import { groupBy, indexBy } from "../../base/collections.js";
import { type DesiredServer, type DesiredState, indexPoolServers } from "../model/desired-state.js";
import type { LiveServer } from "../model/live-state.js";
import { isActive } from "../model/verdict.js";
import type { ServerIdentity } from "./drain-tracker.js";

/** A balancer's desired and live state. Each value is replaced when it changes. */
interface BalancerState {
  readonly desired: DesiredState;
  readonly reported: readonly LiveServer[] | undefined;
  /** Whether the reported servers support a verdict. */
  readonly isKnown: boolean;
}

interface ServerState {
  readonly desired: DesiredServer | undefined;
  readonly live: LiveServer | undefined;
  /** Whether the server is in rotation only to avoid an empty pool. */
  readonly isUnverified: boolean;
  readonly since: string;
}

/**
 * Records when each server's desired or live state last changed. This is the only part of a server's
 * status that cannot be computed when a client asks for it.
 */
export class ServerChangeTimes {
  #recorded: BalancerState | undefined;
  /** By pool and server key. It holds the servers of the last recorded state. */
  readonly #pools = new Map<string, Map<string, ServerState>>();

  /** Dates the differences from the previous state to the wall-clock time `at`. */
  record(at: string, state: BalancerState): void {
    const { desired, isKnown, reported } = state;
    const before = this.#recorded;
    this.#recorded = state;
    if (isKnown !== before?.isKnown) this.#pools.clear();
    else if (desired === before.desired && reported === before.reported) return;
    const live = groupBy(reported ?? [], ({ pool }) => pool);
    const names = [...this.#pools.keys(), ...live.keys(), ...desired.pools.map(({ name }) => name)];
    for (const name of new Set(names)) this.#recordPool(at, name, desired, live.get(name) ?? []);
  }

  /** Returns undefined if the last recorded state does not have the server. */
  get(server: ServerIdentity): string | undefined {
    return this.#pools.get(server.pool)?.get(getServerKey(server))?.since;
  }

  #recordPool(at: string, name: string, state: DesiredState, slots: readonly LiveServer[]): void {
    const servers = this.#pools.get(name) ?? new Map<string, ServerState>();
    const desiredByKey = indexPoolServers(state, name);
    const liveByKey = indexBy(slots, getServerKey);
    const isPoolUnverified = state.pools.some((pool) => pool.name === name && pool.isUnverified);
    const update = (key: string): void => {
      const desired = desiredByKey.get(key);
      const live = liveByKey.get(key);
      const isUnverified = isPoolUnverified && desired?.admission === "ready";
      const known = servers.get(key);
      const isUnchanged =
        known?.isUnverified === isUnverified &&
        isSameDesiredState(known.desired, desired) &&
        isSameLiveState(known.live, live);
      if (!isUnchanged) servers.set(key, { desired, live, isUnverified, since: at });
    };
    for (const key of desiredByKey.keys()) update(key);
    for (const key of liveByKey.keys()) if (!desiredByKey.has(key)) update(key);
    for (const key of servers.keys())
      if (!desiredByKey.has(key) && !liveByKey.has(key)) servers.delete(key);
    if (servers.size > 0) this.#pools.set(name, servers);
    else this.#pools.delete(name);
  }
}

function isSameDesiredState(a: DesiredServer | undefined, b: DesiredServer | undefined): boolean {
  return a?.admission === b?.admission && a?.cause === b?.cause && a?.weight === b?.weight;
}

/** The number of requests changes all the time, so it counts only when it ends a drain. */
function isSameLiveState(a: LiveServer | undefined, b: LiveServer | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  return (
    a.name === b.name &&
    a.state === b.state &&
    a.weight === b.weight &&
    a.up === b.up &&
    a.isMissingInOldWorkers === b.isMissingInOldWorkers &&
    isActive(a) === isActive(b)
  );
}
