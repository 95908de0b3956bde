import { getServerKey } from "../../../base/cluster/pool-handlers.ts";
import { diffByIdentity, groupBy, indexBy } from "../../../base/collections.ts";
import type { DesiredPool, DesiredServer, DesiredState } from "../../model/desired-state.ts";
import type { LiveServer } from "../../model/live-state.ts";
import { isActive } from "../../model/verdict.ts";
import type { ServerIdentity } from "../drain-tracker.ts";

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

interface PoolRecord {
  readonly desired: DesiredPool | undefined;
  readonly slots: readonly LiveServer[];
  /** By server key. */
  readonly servers: Map<string, ServerState>;
}

/**
 * Records when each server's desired or live state last changed. This is the only part of a server's
 * status that cannot be computed when a client asks for it.
 */
export class ServerChangeTimes {
  #recorded: BalancerState | undefined;
  /** The pools of the last recorded state, by name. */
  readonly #pools = new Map<string, PoolRecord>();

  /** Dates the differences from the previous state to the wall-clock time `at`. */
  record(at: string, state: BalancerState): void {
    const { desired, isKnown, reported } = state;
    const before = this.#recorded;
    this.#recorded = state;
    if (isKnown !== before?.isKnown) this.#pools.clear();
    else if (desired === before.desired && reported === before.reported) return;
    const live = groupBy(reported ?? [], ({ pool }) => pool);
    const pools = indexBy(desired.pools, ({ name }) => name);
    for (const name of new Set([...this.#pools.keys(), ...live.keys(), ...pools.keys()]))
      this.#recordPool(at, name, pools.get(name), live.get(name) ?? []);
  }

  /** Returns undefined if the last recorded state does not have the server. */
  get(server: ServerIdentity): string | undefined {
    return this.#pools.get(server.pool)?.servers.get(getServerKey(server))?.since;
  }

  #recordPool(
    at: string,
    name: string,
    pool: DesiredPool | undefined,
    slots: readonly LiveServer[],
  ): void {
    const before = this.#pools.get(name);
    const servers = before?.servers ?? new Map<string, ServerState>();
    const wanted = pool?.servers ?? [];
    const diffs = [
      diffByIdentity(before?.desired?.servers ?? [], wanted),
      diffByIdentity(before?.slots ?? [], slots),
    ];
    const replaced = [
      ...diffs.flatMap(({ added, removed }) => [...removed, ...added]),
      ...(pool?.isUnverified === before?.desired?.isUnverified ? [] : wanted),
    ];
    const nodes = new Set(replaced.map(({ node }) => node));
    const desiredByKey = indexBy(
      wanted.filter(({ node }) => nodes.has(node)),
      getServerKey,
    );
    const liveByKey = indexBy(
      slots.filter(({ node }) => nodes.has(node)),
      getServerKey,
    );
    for (const key of replaced.map(getServerKey)) {
      const desired = desiredByKey.get(key);
      const live = liveByKey.get(key);
      const isUnverified = pool?.isUnverified === true && desired?.admission === "ready";
      const known = servers.get(key);
      const isUnchanged =
        known?.isUnverified === isUnverified &&
        isSameDesiredState(known.desired, desired) &&
        isSameLiveState(known.live, live);
      if (desired === undefined && live === undefined) servers.delete(key);
      else if (!isUnchanged) servers.set(key, { desired, live, isUnverified, since: at });
    }
    if (servers.size > 0) this.#pools.set(name, { desired: pool, slots, servers });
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
