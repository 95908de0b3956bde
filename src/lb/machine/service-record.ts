import type { DrainAnswer } from "../host.js";
import { type Desired, getsRequests, type ProxyObservation } from "../model.js";
import type { Work } from "./work.js";

/**
 * Tracks which nodes may still receive requests, so that no node stops with requests in flight.
 *
 * The latest observation is not sufficient. A change takes effect before it is observed, and after
 * a reload the old workers keep serving their connections with the old pool, without reporting
 * which servers they use.
 */
export class ServiceRecord {
  /** The latest successful observation. `#isKnown` is false if a later observation failed. */
  #last: ProxyObservation | undefined;
  #isKnown = false;
  /** Observations get a sequence number when they start, because they can complete out of order. */
  #begun = 0;
  #newest = 0;
  /** Changes that are reflected only by observations with a sequence number above `after`. */
  #unseen: { readonly nodes: readonly string[]; after: number }[] = [];
  /**
   * Nodes that old workers may still use. Bounded by the servers that the pools have had since
   * there were last no old workers.
   */
  readonly #oldOnes = new Set<string>();
  /**
   * For a proxy that cannot list its servers, the nodes in the file that it loaded and in any
   * reloads attempted since.
   */
  #assumed: { readonly loaded: readonly string[]; readonly tried: Set<string> } | undefined;

  /** Whether the proxy has been changed since its servers were last observed. */
  get isBehind(): boolean {
    return this.#unseen.length > 0;
  }

  /**
   * Runs `operation`, which moves the proxy towards `goal`, and tracks the change. A failed
   * operation may have been applied in part.
   */
  *change(goal: Desired, work: Work<unknown>): Work<void> {
    const change = { nodes: admittedBy(goal), after: Number.POSITIVE_INFINITY };
    this.#unseen.push(change);
    for (const node of change.nodes) this.#assumed?.tried.add(node);
    try {
      yield* work;
    } finally {
      change.after = this.#begun;
    }
  }

  /**
   * Returns the sequence number for a new observation, to be passed to {@link recordObservation}.
   */
  begin(): number {
    this.#begun += 1;
    return this.#begun;
  }

  note(number: number, observed: ProxyObservation): void {
    if (number < this.#newest) return;
    this.#newest = number;
    this.#unseen = this.#unseen.filter(({ after }) => after >= number);
    // A command driver reports no process during a reload, so keep the previous observation.
    if (this.isBehind && observed.trouble === undefined && observed.process === "") return;
    this.#isKnown = observed.trouble === undefined && observed.process !== "";
    if (!this.#isKnown) return;
    if (this.#last !== undefined && this.#last.process !== observed.process) {
      for (const { node, state, inUse } of this.#last.servers) {
        if (node !== undefined && (state !== "maint" || inUse > 0)) this.#oldOnes.add(node);
      }
    }
    // During a reload, the new worker may be observed before the previous one is counted as old.
    if (observed.lingering === 0 && !this.isBehind) this.#oldOnes.clear();
    this.#last = observed;
  }

  /** Records that the observed process has loaded the file written for `desired`. */
  confirm(desired: Desired, { isBlind, lingering }: ProxyObservation): void {
    const { loaded = [], tried = [] } = this.#assumed ?? {};
    if (lingering > 0) for (const node of [...loaded, ...tried]) this.#oldOnes.add(node);
    this.#assumed = isBlind ? { loaded: admittedBy(desired), tried: new Set() } : undefined;
  }

  /** Returns the drain state of `node` and its number of in-flight requests. */
  drained(node: string): Pick<DrainAnswer, "state" | "inUse"> {
    const observed = this.#last;
    if (observed === undefined || !this.#isKnown) return { state: "unknown", inUse: 0 };
    if (observed.isBlind) {
      if (this.#assumed === undefined) return { state: "unknown", inUse: 0 };
      if (this.#assumed.loaded.includes(node)) return { state: "serving", inUse: 0 };
      if (this.#assumed.tried.has(node)) return { state: "draining", inUse: 0 };
    }
    const own = observed.servers.filter((server) => server.node === node);
    const old = this.#oldOnes.has(node) ? observed.lingering : 0;
    // Take the maximum, because a driver that can inspect old workers has already included their
    // sessions.
    const inUse = Math.max(
      old,
      own.reduce((sum, server) => sum + server.inUse, 0),
    );
    if (own.some(({ state }) => state === "ready")) return { state: "serving", inUse };
    const isOut = inUse === 0 && own.every(({ state }) => state === "maint");
    const mayGetMore =
      this.#oldOnes.has(node) || this.#unseen.some(({ nodes }) => nodes.includes(node));
    return { state: isOut && !mayGetMore ? "out" : "draining", inUse };
  }
}

function admittedBy({ pools }: Desired): readonly string[] {
  return pools.flatMap(({ servers }) => servers.filter(getsRequests)).map(({ node }) => node);
}
