import { setLruEntry } from "../../base/collections.ts";
import { type Instant, type Millis, seconds } from "../../base/units.ts";
import { getDrainLimit, type PoolConfig } from "../config/config.ts";
import type { DrainRequest } from "../host.ts";
import { type DesiredState, receivesTraffic } from "../model/desired-state.ts";
import type { ProxyObservation } from "../model/live-state.ts";
import type { TrafficState } from "../model/verdict.ts";

/**
 * Maximum number of nodes whose drain is remembered, because a peer can name any node in a request.
 * The least recently updated are dropped first.
 */
const maxDrains = 10_000;

/**
 * The share of a drain's time that may be spent waiting for a reload. The rest is reserved for the
 * requests in flight.
 */
const reloadWaitShare = 0.1;

/** Bounds the requests that a drain leaves open, in case the application never ends them. */
const keptRequestsLimit: Millis = seconds(3_600);

/** Stores the deadline that was requested for each node's drain, and the result of enforcing it. */
export class DrainDeadlines {
  /** The requests by node. A server whose owner is unknown has none. */
  readonly #requests = new Map<string | undefined, DrainRequest & { removeBy: Instant }>();
  /** Number of connections that were closed since each node was last in rotation. */
  readonly #closed = new Map<string, number>();
  /** Why an old worker may still send requests to each node whose drain has ended. */
  readonly #warnings = new Map<string, string>();
  /** Why each node's drain could not be ended at its deadline. */
  readonly #failures = new Map<string, string>();

  /** Sets the deadline of a node's drain. The latest request replaces any earlier one. */
  request(now: Instant, request: DrainRequest): void {
    const removeBy = now + (request.deadline - now) * reloadWaitShare;
    setLruEntry(this.#requests, request.node, { ...request, removeBy }, maxDrains);
  }

  hasDeadline(node: string): boolean {
    return this.#requests.has(node);
  }

  /** Whether a node's drain has been requested, and its deadline has not passed. */
  isAwaited(now: Instant, node: string): boolean {
    return Number.isFinite(this.removeBy(now, [node]));
  }

  /** Returns the time by which the first of `nodes` must be out of rotation to meet its deadline. */
  removeBy(now: Instant, nodes: readonly (string | undefined)[]): Instant {
    return nodes.reduce((earliest, node) => {
      const request = this.#requests.get(node);
      const isCurrent = request !== undefined && now <= request.deadline;
      return isCurrent ? Math.min(earliest, request.removeBy) : earliest;
    }, Number.POSITIVE_INFINITY);
  }

  /**
   * Returns when to close the connections of a server that left the rotation at `removedAt`.
   *
   * A configured `drain_limit` takes precedence, also if it is longer: the operator has stated that
   * the pool's requests may need that time, so a shorter drain fails rather than cutting them off.
   * That does not apply if the server `hasOnlyClients`, that is, old workers' clients but no request.
   * A deadline that had already passed at `removedAt` is ignored. Its command has failed, and
   * enforcing it would close requests that have only just started. A drain that `keepsRequests` acts
   * as a long `drain_limit`.
   */
  closeAt(
    node: string | undefined,
    removedAt: Instant,
    pool: PoolConfig,
    hasOnlyClients: boolean,
  ): Instant {
    const { deadline, keepsRequests } = this.#requests.get(node) ?? {};
    if (keepsRequests && pool.drainLimit === undefined && !hasOnlyClients)
      return removedAt + keptRequestsLimit;
    const limit = removedAt + getDrainLimit(pool);
    if (deadline === undefined || deadline < removedAt) return limit;
    if (pool.drainLimit === undefined) return deadline;
    return hasOnlyClients ? Math.min(deadline, limit) : limit;
  }

  recordClosed(node: string, count: number): void {
    setLruEntry(this.#closed, node, this.countClosed(node) + count, maxDrains);
  }

  countClosed(node: string): number {
    return this.#closed.get(node) ?? 0;
  }

  recordWarning(node: string, warning: string): void {
    setLruEntry(this.#warnings, node, warning, maxDrains);
  }

  recordFailure(node: string, failure: string): void {
    setLruEntry(this.#failures, node, failure, maxDrains);
  }

  /** Describes what was left at the deadline of a node's drain, if that applies to its `state`. */
  getWarning(node: string, state: TrafficState): string | undefined {
    if (state === "draining") return this.#failures.get(node);
    return state === "out" ? this.#warnings.get(node) : undefined;
  }

  /** Drops the warnings once an observation shows that no old worker is left. */
  expireWarnings({ error, oldWorkers }: ProxyObservation): void {
    if (error === undefined && oldWorkers === 0) this.#warnings.clear();
  }

  /** Clears the drain records of the nodes that return to rotation between two desired states. */
  forgetReadmitted(before: DesiredState, after: DesiredState): void {
    const records = [this.#requests, this.#closed, this.#warnings, this.#failures];
    if (records.every(({ size }) => size === 0)) return;
    const wasServing = listServingNodes(before);
    for (const node of listServingNodes(after)) {
      if (wasServing.has(node)) continue;
      for (const byNode of records) byNode.delete(node);
    }
  }
}

/** Returns the nodes that receive traffic in at least one pool of a desired state. */
function listServingNodes({ pools }: DesiredState): ReadonlySet<string> {
  const serving = pools.flatMap(({ servers }) => servers.filter(receivesTraffic));
  return new Set(serving.map(({ node }) => node));
}
