import { type Instant, seconds } from "../../base/units.ts";
import { isSameServerList, type ProxyObservation } from "../model/live-state.ts";
import { type Coroutine, runBalancerTask } from "./coroutine.ts";
import { DrainTracker } from "./drain-tracker.ts";
import type { BalancerContext } from "./reconcile-run.ts";

/**
 * Average number of servers per second that drift checks may fetch from the proxy. For example, a
 * pool of 1,000 servers is fetched every ten seconds.
 */
const serversPerSecond = 100;

/** Observes the running proxy, and holds what the verdicts need to know about it. */
export class ProxyObserver {
  /**
   * The live state, or undefined before the first observation. The object is replaced only when the
   * state changes.
   */
  observed: ProxyObservation | undefined;
  readonly drainTracker: DrainTracker;
  readonly #ctx: BalancerContext;
  /** When all pools were last read. */
  #observedAt: Instant = 0;

  constructor(ctx: BalancerContext) {
    this.#ctx = ctx;
    this.drainTracker = new DrainTracker(ctx.stateStore);
  }

  /**
   * Observes the proxy for a drift check. For large pools, this usually only checks that the
   * process is unchanged.
   */
  *poll(): Coroutine<ProxyObservation> {
    if (this.#needsFullObservation()) return yield* this.observe();
    const seq = this.drainTracker.startObservation();
    const observation = yield* runBalancerTask("observe", "process");
    if (observation.servers.length > 0) return this.#recordObservation(seq, observation);
    const merged = { ...observation, servers: this.observed?.servers ?? [] };
    return this.isLatest(merged) ? merged : yield* this.observe();
  }

  #needsFullObservation(): boolean {
    if (this.isFullObservationDue || this.drainTracker.hasUnobservedChanges) return true;
    // Fetch the server list while any server is not ready, because a draining member may query its
    // drain state and must not get a stale response.
    const servers = this.observed?.servers ?? [];
    return servers.some(({ node, state }) => node !== undefined && state !== "ready");
  }

  /** Whether it is time to read all pools again. */
  get isFullObservationDue(): boolean {
    const interval = seconds(this.#serverCount / serversPerSecond);
    return this.#isSmall || this.#ctx.host.now() >= this.#observedAt + interval;
  }

  /** The driver may skip the `settled` pools. */
  *observe(settled?: ReadonlySet<string>): Coroutine<ProxyObservation> {
    const seq = this.drainTracker.startObservation();
    const skippable = this.#isSmall ? undefined : settled;
    return this.#recordObservation(seq, yield* runBalancerTask("observe", undefined, skippable));
  }

  /** A small proxy is always read in full. */
  get #isSmall(): boolean {
    return this.#serverCount <= serversPerSecond;
  }

  get #serverCount(): number {
    return this.observed?.servers.length ?? 0;
  }

  /** Returns true if `observation` shows the same live state as the most recent one. */
  isLatest(observation: ProxyObservation): boolean {
    return this.observed !== undefined && isSameLiveState(this.observed, observation);
  }

  #recordObservation(seq: number, observation: ProxyObservation): ProxyObservation {
    if (observation.skippedPools === undefined) this.#observedAt = this.#ctx.host.now();
    this.#ctx.deadlines.expireWarnings(observation);
    if (this.observed === undefined || !this.isLatest(observation)) this.observed = observation;
    // An unchanged list keeps its identity, which saves the tracker from comparing it again.
    this.drainTracker.recordObservation(seq, { ...observation, servers: this.observed.servers });
    return observation;
  }
}

/** Returns true if two observations are equal in all fields that the status shows. */
function isSameLiveState(a: ProxyObservation, b: ProxyObservation): boolean {
  return (
    a.error === b.error &&
    a.process === b.process &&
    a.awaiting === b.awaiting &&
    a.isUnseen === b.isUnseen &&
    a.oldWorkers === b.oldWorkers &&
    JSON.stringify(a.reloadFallbacks) === JSON.stringify(b.reloadFallbacks) &&
    isSameServerList(a.servers, b.servers)
  );
}
