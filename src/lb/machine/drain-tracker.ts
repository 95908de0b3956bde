import type { DrainResponse } from "../host.js";
import { type DesiredState, type ProxyObservation, receivesTraffic } from "../model.js";
import type { Coroutine } from "./coroutine.js";

/**
 * Tracks which nodes may still receive requests, so that no node stops with requests in flight.
 *
 * The latest observation of the proxy is not sufficient for this. A change takes effect before it
 * is observed, and after a reload the old workers keep using the previous servers without reporting
 * which ones.
 */
export class DrainTracker {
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
  #unobservedChanges: { readonly nodes: readonly string[]; after: number }[] = [];
  /**
   * Nodes that old workers may still send requests to. Cleared whenever no old workers remain,
   * which bounds its size.
   */
  readonly #oldWorkerNodes = new Set<string>();
  /**
   * The nodes assumed to be in rotation if the proxy cannot list its servers. `loaded` are those in
   * the last confirmed config, and `tried` are those in reloads attempted since.
   */
  #assumed: { readonly loaded: readonly string[]; readonly tried: Set<string> } | undefined;

  /** Whether the proxy has been changed since its servers were last observed. */
  get hasUnobservedChanges(): boolean {
    return this.#unobservedChanges.length > 0;
  }

  /**
   * Runs `operation`, which moves the proxy towards `goal`, and tracks the change. A failed
   * operation may have been applied in part.
   */
  *trackChange(goal: DesiredState, operation: Coroutine<unknown>): Coroutine<void> {
    const change = { nodes: listServingNodes(goal), after: Number.POSITIVE_INFINITY };
    this.#unobservedChanges.push(change);
    for (const node of change.nodes) this.#assumed?.tried.add(node);
    try {
      yield* operation;
    } finally {
      change.after = this.#lastSeq;
    }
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
    if (this.#last !== undefined && this.#last.process !== observed.process) {
      for (const { node, state, inUse } of this.#last.servers) {
        if (node !== undefined && (state !== "maint" || inUse > 0)) this.#oldWorkerNodes.add(node);
      }
    }
    // Do not clear the set while a change is unobserved. During a reload, the proxy may report the
    // new worker before it counts the previous one as old.
    if (observed.oldWorkers === 0 && !this.hasUnobservedChanges) this.#oldWorkerNodes.clear();
    this.#last = observed;
  }

  /** Records that the observed process has loaded the file written for `desired`. */
  confirm(desired: DesiredState, { cannotListServers, oldWorkers }: ProxyObservation): void {
    const { loaded = [], tried = [] } = this.#assumed ?? {};
    if (oldWorkers > 0) for (const node of [...loaded, ...tried]) this.#oldWorkerNodes.add(node);
    this.#assumed = cannotListServers
      ? { loaded: listServingNodes(desired), tried: new Set() }
      : undefined;
  }

  /** Returns the drain state of `node` and its number of in-flight requests. */
  drainStatus(node: string): Pick<DrainResponse, "state" | "inUse"> {
    const observed = this.#last;
    if (observed === undefined || !this.#isKnown) return { state: "unknown", inUse: 0 };
    if (observed.cannotListServers) {
      if (this.#assumed === undefined) return { state: "unknown", inUse: 0 };
      if (this.#assumed.loaded.includes(node)) return { state: "serving", inUse: 0 };
      if (this.#assumed.tried.has(node)) return { state: "draining", inUse: 0 };
    }
    const nodeServers = observed.servers.filter((server) => server.node === node);
    const oldWorkerCount = this.#oldWorkerNodes.has(node) ? observed.oldWorkers : 0;
    // Take the maximum, because a driver that can inspect old workers has already included their
    // sessions.
    const inUse = Math.max(
      oldWorkerCount,
      nodeServers.reduce((sum, server) => sum + server.inUse, 0),
    );
    if (nodeServers.some(({ state }) => state === "ready")) return { state: "serving", inUse };
    const isOut = inUse === 0 && nodeServers.every(({ state }) => state === "maint");
    const canReceiveMore =
      this.#oldWorkerNodes.has(node) ||
      this.#unobservedChanges.some(({ nodes }) => nodes.includes(node));
    return { state: isOut && !canReceiveMore ? "out" : "draining", inUse };
  }
}

function listServingNodes({ pools }: DesiredState): readonly string[] {
  return pools.flatMap(({ servers }) => servers.filter(receivesTraffic)).map(({ node }) => node);
}
