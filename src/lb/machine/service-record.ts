import type { DrainAnswer } from "../host.js";
import { type Desired, getsRequests, type ProxyObservation } from "../model.js";
import type { Work } from "./work.js";

/**
 * Which nodes may get requests, so that no node stops under its last ones.
 *
 * The last observation is not enough. A change takes effect before it is observed. And after a reload the old process
 * goes on with its connections by its own old idea of the pool, and does not say which servers it uses.
 */
export class ServiceRecord {
  /** The newest observation in which the proxy said what it serves, and whether that is the newest of all. */
  #last: ProxyObservation | undefined;
  #isKnown = false;
  /** Observations are numbered as they begin, since a slow one may end after a later one. */
  #begun = 0;
  #newest = 0;
  /** Changes that only an observation with a number above `after` shows. */
  #unseen: { readonly nodes: readonly string[]; after: number }[] = [];
  /** At most as many as the pools had servers since the last time without old workers. */
  readonly #oldOnes = new Set<string>();
  /** For a proxy that lists no servers: the nodes of the file that it loaded, and of those it was told to load since. */
  #assumed: { readonly loaded: readonly string[]; readonly tried: Set<string> } | undefined;

  /** Whether the proxy was changed since its servers were observed. */
  get isBehind(): boolean {
    return this.#unseen.length > 0;
  }

  /** Does `work`, which changes the proxy towards `goal`: wholly, or in part if it fails. */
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

  /** An observation begins; gives the number for {@link note}. */
  begin(): number {
    this.#begun += 1;
    return this.#begun;
  }

  note(number: number, observed: ProxyObservation): void {
    if (number < this.#newest) return;
    this.#newest = number;
    this.#unseen = this.#unseen.filter(({ after }) => after >= number);
    // A program that is being reloaded says nothing: what it served before still counts.
    if (this.isBehind && observed.trouble === undefined && observed.process === "") return;
    this.#isKnown = observed.trouble === undefined && observed.process !== "";
    if (!this.#isKnown) return;
    if (this.#last !== undefined && this.#last.process !== observed.process) {
      for (const { node, state, inUse } of this.#last.servers) {
        if (node !== undefined && (state !== "maint" || inUse > 0)) this.#oldOnes.add(node);
      }
    }
    // In the middle of a reload the new process may be seen before the old one is counted.
    if (observed.lingering === 0 && !this.isBehind) this.#oldOnes.clear();
    this.#last = observed;
  }

  /** The process that was observed has loaded the file that was written for `desired`. */
  confirm(desired: Desired, { isBlind, lingering }: ProxyObservation): void {
    const { loaded = [], tried = [] } = this.#assumed ?? {};
    if (lingering > 0) for (const node of [...loaded, ...tried]) this.#oldOnes.add(node);
    this.#assumed = isBlind ? { loaded: admittedBy(desired), tried: new Set() } : undefined;
  }

  /** Whether `node` may stop. */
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
    // A proxy that knows which old workers use it has counted them already.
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
