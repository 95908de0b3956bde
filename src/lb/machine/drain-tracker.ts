import type { DrainResponse } from "../host.js";
import type { DesiredState, LiveServer, ProxyObservation } from "../model.js";
import type { Coroutine } from "./coroutine.js";
import { listServingNodes } from "./drain-deadlines.js";
import { getAddress, isActive, listRemovals } from "./removals.js";

/**
 * Tracks which nodes may still receive requests, so that no node stops with requests in flight.
 *
 * The latest observation of the proxy is not sufficient for this. A change takes effect before it
 * is observed, and some proxies cannot list their servers at all.
 */
export class DrainTracker {
  /** The desired state that the running reconciliation applies, if one is running. */
  planned: DesiredState | undefined;
  /** The latest successful observation. `#isKnown` is false if a later observation failed. */
  #last: ProxyObservation | undefined;
  #isKnown = false;
  /** Observations get a sequence number when they start, because they can complete out of order. */
  #lastSeq = 0;
  #newestRecordedSeq = 0;
  /**
   * Changes sent to the proxy that no observation has confirmed yet. Only an observation with a
   * sequence number above `after` reflects a change.
   */
  #unobservedChanges: { readonly nodes: ReadonlySet<string>; after: number }[] = [];
  /**
   * Nodes that the config file puts in rotation but that the proxy has not been seen to serve. Any
   * reload adds them, including one that another program triggers.
   */
  #unloadedNodes = new Set<string>();
  /**
   * Nodes that old workers may still send requests to if the proxy cannot list its servers. Cleared
   * whenever no old workers remain, which bounds its size.
   */
  readonly #oldWorkerNodes = new Set<string>();
  /**
   * The nodes assumed to be in rotation if the proxy cannot list its servers. `loaded` are those in
   * the last confirmed config, and `tried` are those in reloads attempted since.
   */
  #assumed: { readonly loaded: ReadonlySet<string>; readonly tried: Set<string> } | undefined;

  /** Whether the proxy has been changed since its servers were last observed. */
  get hasUnobservedChanges(): boolean {
    return this.#unobservedChanges.length > 0;
  }

  /**
   * Runs `operation`, which moves the proxy towards `goal`, and tracks the change. A failed
   * operation may have been applied in part.
   */
  *trackChange<T>(goal: DesiredState, operation: Coroutine<T>): Coroutine<T> {
    const added = listServingNodes(goal);
    // During a reload, the proxy may report its new worker before it reports the previous one as
    // old, so the nodes of the previous worker count as in use until the reload has ended.
    const active = (this.#last?.servers ?? []).filter(isActive).flatMap(({ node }) => node ?? []);
    const change = { nodes: new Set([...added, ...active]), after: Number.POSITIVE_INFINITY };
    this.#unobservedChanges.push(change);
    for (const node of added) this.#assumed?.tried.add(node);
    try {
      return yield* operation;
    } finally {
      change.after = this.#lastSeq;
    }
  }

  /** Records that the config file has been written for `desired`. */
  recordWrite(desired: DesiredState): void {
    this.#unloadedNodes = new Set(listServingNodes(desired));
  }

  /**
   * Returns the sequence number for a new observation, to be passed to {@link recordObservation}.
   */
  startObservation(): number {
    this.#lastSeq += 1;
    return this.#lastSeq;
  }

  recordObservation(seq: number, observed: ProxyObservation): void {
    if (seq < this.#newestRecordedSeq) return;
    this.#newestRecordedSeq = seq;
    this.#unobservedChanges = this.#unobservedChanges.filter(({ after }) => after >= seq);
    // The driver for `command` proxies reports no process during a reload, so keep the previous
    // observation.
    if (this.hasUnobservedChanges && observed.error === undefined && observed.process === "")
      return;
    this.#isKnown = observed.error === undefined && observed.process !== "";
    if (!this.#isKnown) return;
    if (observed.oldWorkers === 0 && !this.hasUnobservedChanges) this.#oldWorkerNodes.clear();
    this.#last = observed;
    if (this.#unloadedNodes.size === 0) return;
    for (const { node, state } of observed.servers) {
      if (node !== undefined && state === "ready") this.#unloadedNodes.delete(node);
    }
  }

  /** Records that the observed process has loaded the file written for `desired`. */
  confirm(desired: DesiredState, { cannotListServers, oldWorkers }: ProxyObservation): void {
    this.#unloadedNodes.clear();
    const { loaded = [], tried = [] } = this.#assumed ?? {};
    if (oldWorkers > 0) for (const node of [...loaded, ...tried]) this.#oldWorkerNodes.add(node);
    this.#assumed = cannotListServers
      ? { loaded: listServingNodes(desired), tried: new Set() }
      : undefined;
  }

  /**
   * Returns the owner of each server that still receives new requests although `desired` takes it
   * out of rotation. An unknown owner is undefined. If `admitsSticky` is set, a server in the
   * `drain` state also counts, because sticky clients still reach it. A server that only old workers
   * use does not count, because no reload can remove it from them.
   */
  listPendingRemovals(
    desired: DesiredState,
    admitsSticky: boolean,
  ): readonly (string | undefined)[] {
    if (this.#last === undefined || !this.#isKnown) return [];
    if (this.#last.cannotListServers) {
      const serving = listServingNodes(desired);
      return [...(this.#assumed?.loaded ?? [])].filter((node) => !serving.has(node));
    }
    const removals = listRemovals(desired, this.#last.servers);
    return removals
      .filter(({ live }) => !live.isOnlyInOldWorkers)
      .filter(({ live }) => live.state === "ready" || (admitsSticky && live.state === "drain"))
      .map(({ node }) => node);
  }

  /** Returns the drain state of `node` and its number of in-flight requests. */
  drainStatus(node: string, desired: DesiredState): Pick<DrainResponse, "state" | "inUse"> {
    const observed = this.#last;
    if (observed === undefined || !this.#isKnown) return { state: "unknown", inUse: 0 };
    if (observed.cannotListServers) {
      if (this.#assumed === undefined) return { state: "unknown", inUse: 0 };
      if (this.#assumed.loaded.has(node)) return { state: "serving", inUse: 0 };
      if (this.#assumed.tried.has(node)) return { state: "draining", inUse: 0 };
      if (this.#oldWorkerNodes.has(node)) return { state: "draining", inUse: observed.oldWorkers };
    }
    const servers = findNodeServers(node, desired, observed.servers);
    const inUse = servers.reduce((sum, server) => sum + server.inUse, 0);
    if (servers.some(({ state }) => state === "ready")) return { state: "serving", inUse };
    const isOut = !servers.some(isActive) && !this.#mayBeAdded(node, desired);
    return { state: isOut ? "out" : "draining", inUse };
  }

  /** Returns true if a change that is due or in progress can put `node` in rotation. */
  #mayBeAdded(node: string, desired: DesiredState): boolean {
    return (
      this.#unloadedNodes.has(node) ||
      this.#unobservedChanges.some(({ nodes }) => nodes.has(node)) ||
      [desired, this.planned].some((state) => state && listServingNodes(state).has(node))
    );
  }
}

/** Returns the live servers of `node`, including the static servers that have its address. */
function findNodeServers(
  node: string,
  { pools }: DesiredState,
  servers: readonly LiveServer[],
): readonly LiveServer[] {
  const addresses = pools.flatMap((pool) =>
    pool.servers.flatMap((server) =>
      server.node === node ? `${pool.name} ${getAddress(server)}` : [],
    ),
  );
  return servers.filter((live) =>
    live.node === undefined
      ? addresses.includes(`${live.pool} ${getAddress(live)}`)
      : live.node === node,
  );
}
