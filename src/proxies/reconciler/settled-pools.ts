import type {
  DesiredPool,
  DesiredServer,
  DesiredState,
} from "../../rotation/model/desired-state.ts";
import type { LiveServer, ProxyObservation, ProxyPlan } from "../../rotation/model/live-state.ts";
import { isActive } from "../../rotation/model/verdict.ts";

/**
 * The pools in which nothing is going on: the proxy was confirmed to serve them, they have not
 * changed since, and none of their servers is on its way out.
 *
 * A change to one pool takes several observations and plans. They may skip the settled pools, whose
 * drift is left to the periodic check. Only a confirmation adds pools, so a pool that changes and
 * changes back is observed again.
 */
export class SettledPools {
  /** The pools as they were confirmed, by name. */
  #pools = new Map<string, DesiredPool>();

  /** Records that `plan` has found nothing to change between `observed` and `desired`. */
  recordConfirmation(desired: DesiredState, observed: ProxyObservation, plan: ProxyPlan): void {
    // A plan does not say which pools it is waiting for.
    if (plan.waits.length > 0) return;
    this.#pools = new Map(desired.pools.map((pool) => [pool.name, pool]));
    for (const server of observed.servers) if (!isAtRest(server)) this.#pools.delete(server.pool);
  }

  /** Drops the pools that `plan` changes. */
  recordPlan({ reload, steps }: ProxyPlan): void {
    if (reload !== undefined) this.clear();
    for (const { pool } of steps) if (pool !== undefined) this.#pools.delete(pool);
  }

  /** Drops the pools that differ in `desired`, and returns the names of the rest. */
  retainUnchanged({ pools }: DesiredState): ReadonlySet<string> {
    const unchanged = pools.filter((pool) => isSamePool(pool, this.#pools.get(pool.name)));
    this.#pools = new Map(unchanged.map((pool) => [pool.name, pool]));
    return new Set(this.#pools.keys());
  }

  clear(): void {
    this.#pools.clear();
  }
}

function isSamePool(a: DesiredPool, b: DesiredPool | undefined): boolean {
  return (
    a.servers.length === b?.servers.length &&
    a.servers.every((server, index) => isSameServer(server, b.servers[index])) &&
    JSON.stringify({ ...a, servers: [] }) === JSON.stringify({ ...b, servers: [] })
  );
}

/** An unchanged server keeps its identity, unless adoption has added inherited options to it. */
function isSameServer(a: DesiredServer, b: DesiredServer | undefined): boolean {
  return a === b || (a.tags === b?.tags && JSON.stringify(a) === JSON.stringify(b));
}

/** A member whose server is out of rotation may ask about its drain, which needs a fresh observation. */
function isAtRest(server: LiveServer): boolean {
  return server.state === "ready" || (server.node === undefined && !isActive(server));
}
