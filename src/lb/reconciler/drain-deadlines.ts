import { setLruEntry } from "../../base/collections.js";
import type { Instant } from "../../base/units.js";
import { getDrainLimit, type PoolConfig } from "../config/config.js";
import { type DesiredState, receivesTraffic } from "../model/state.js";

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

interface NodeDrain {
  readonly request?: { readonly removeBy: Instant; readonly deadline: Instant };
  /** Number of connections that were closed since the node was last in rotation. */
  readonly closed: number;
}

/** Stores the deadline that was requested for each node's drain, and the result of enforcing it. */
export class DrainDeadlines {
  readonly #drains = new Map<string, NodeDrain>();

  /** Sets the deadline of a node's drain. The latest request replaces any earlier one. */
  request(now: Instant, node: string, deadline: Instant): void {
    const removeBy = now + (deadline - now) * reloadWaitShare;
    this.#update(node, { request: { removeBy, deadline } });
  }

  hasDeadline(node: string): boolean {
    return this.#drains.get(node)?.request !== undefined;
  }

  /** Returns the time by which the first of `nodes` must be out of rotation to meet its deadline. */
  removeBy(now: Instant, nodes: readonly (string | undefined)[]): Instant {
    return nodes.reduce((earliest, node) => {
      const request = this.#find(node)?.request;
      const isCurrent = request !== undefined && now <= request.deadline;
      return isCurrent ? Math.min(earliest, request.removeBy) : earliest;
    }, Number.POSITIVE_INFINITY);
  }

  /**
   * Returns when to close the connections of a server that left the rotation at `removedAt`.
   *
   * A configured `drain_limit` takes precedence, also if it is longer: the operator has stated that
   * the pool's requests may need that time, so a shorter drain fails rather than cutting them off.
   * A deadline that had already passed at `removedAt` is ignored. Its command has failed, and
   * enforcing it would close requests that have only just started.
   */
  closeAt(node: string | undefined, removedAt: Instant, pool: PoolConfig): Instant {
    const deadline = this.#find(node)?.request?.deadline;
    const applies =
      pool.drainLimit === undefined && deadline !== undefined && deadline >= removedAt;
    return applies ? deadline : removedAt + getDrainLimit(pool);
  }

  recordClosed(node: string, count: number): void {
    this.#update(node, { closed: this.countClosed(node) + count });
  }

  countClosed(node: string): number {
    return this.#drains.get(node)?.closed ?? 0;
  }

  /** Clears the drain records of the nodes that return to rotation between two desired states. */
  forgetReadmitted(before: DesiredState, after: DesiredState): void {
    if (this.#drains.size === 0) return;
    const wasServing = listServingNodes(before);
    for (const node of listServingNodes(after)) {
      if (!wasServing.has(node)) this.#drains.delete(node);
    }
  }

  #find(node: string | undefined): NodeDrain | undefined {
    return node === undefined ? undefined : this.#drains.get(node);
  }

  #update(node: string, changes: Partial<NodeDrain>): void {
    const drain = { closed: 0, ...this.#drains.get(node), ...changes };
    setLruEntry(this.#drains, node, drain, maxDrains);
  }
}

/** Returns the nodes that receive traffic in at least one pool of a desired state. */
function listServingNodes({ pools }: DesiredState): ReadonlySet<string> {
  const serving = pools.flatMap(({ servers }) => servers.filter(receivesTraffic));
  return new Set(serving.map(({ node }) => node));
}
