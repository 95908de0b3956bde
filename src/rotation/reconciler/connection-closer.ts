import { formatHostPort } from "../../base/cluster/address.ts";
import { type Instant, type Millis, seconds } from "../../base/units.ts";
import { findPoolConfig } from "../config/service-pools.ts";
import type { DesiredState } from "../model/desired-state.ts";
import type { CloseResult } from "../model/live-state.ts";
import { getAddressKey, type ProxyObservation, type ProxyPlan } from "../model/live-state.ts";
import { formatErrorLine } from "../model/validation.ts";
import { type Coroutine, runBalancerTask } from "./coroutine.ts";
import type { DrainTracker } from "./drain-tracker.ts";
import type { BalancerContext } from "./reconcile-run.ts";
import { listRemovals, type Removal } from "./removals.ts";

/** Maximum interval between checks of a drain. A new deadline takes effect within this time. */
const pollInterval: Millis = 250;

/** Delay between closing a server's connections and checking that they are gone. */
const verifyDelay: Millis = 20;

/** Delay before closing the connections again if some remain. */
const repeatDelay: Millis = seconds(1);

/** Delay before the next attempt if the connections could not be closed. */
const retryDelay: Millis = seconds(5);

/** A server that is out of rotation but still has connections. */
interface ServerDrain {
  readonly removal: Removal;
  readonly removedAt: Instant;
  nextAttemptAt: Instant;
  /** When closing the connections was first attempted. */
  firstAttemptAt?: Instant;
  wasClosed: boolean;
  /** Whether the driver has postponed the last attempt. */
  isPostponed?: boolean;
  /** The error of the last attempt to close the connections, if it failed. */
  error: string | undefined;
}

/** Enforces drain deadlines by closing the connections that are still open when one passes. */
export class ConnectionCloser {
  readonly #ctx: BalancerContext;
  readonly #tracker: DrainTracker;
  /** The drains in progress, at most one per live server. */
  #drains: ReadonlyMap<string, ServerDrain> = new Map();

  constructor(ctx: BalancerContext, tracker: DrainTracker) {
    this.#ctx = ctx;
    this.#tracker = tracker;
  }

  /** Starts and ends drains according to a new observation. */
  track(desired: DesiredState, { servers }: ProxyObservation): void {
    const now = this.#ctx.host.now();
    const started = { removedAt: now, nextAttemptAt: now, wasClosed: false, error: undefined };
    const drains = new Map<string, ServerDrain>();
    const outOfRotation = servers.filter(({ state }) => state !== "ready");
    for (const removal of listRemovals(desired, outOfRotation)) {
      const { live } = removal;
      const key = `${live.pool} ${getAddressKey(live)} ${live.name}`;
      const previous = this.#drains.get(key);
      // A member that has left is no longer in the file, but its deadline still applies.
      const node = removal.node ?? previous?.removal.node;
      const drain = { ...started, ...previous, removal: { ...removal, node } };
      // The connections that made the last attempt fail have ended, so the next one need not wait.
      const wasBlocked = previous?.error !== undefined && previous.removal.live.inUse > 0;
      if (wasBlocked && live.inUse === 0) drain.nextAttemptAt = now;
      drains.set(key, drain);
    }
    this.#drains = drains;
  }

  /**
   * Closes the connections of the servers whose deadline has passed. Returns the driver's plan with
   * the drains in progress, so that they are checked again in time. Never throws.
   */
  *closeOverdue(plan: ProxyPlan): Coroutine<ProxyPlan> {
    if (this.#drains.size === 0) return plan;
    let interval = pollInterval;
    for (const drain of this.#drains.values()) {
      if (this.#dueAt(drain) > this.#ctx.host.now()) continue;
      const isClosed = yield* this.#close(drain);
      if (isClosed) interval = verifyDelay;
    }
    const now = this.#ctx.host.now();
    const waits = [...plan.waits];
    let delay = Math.max(Math.min(plan.recheckAfter ?? interval, interval), this.#backoff(now));
    for (const drain of this.#drains.values()) {
      const { pool, name } = drain.removal.live;
      if (drain.error !== undefined)
        waits.push(`${pool}/${name}: cannot close connections: ${drain.error}`);
      delay = Math.min(delay, Math.max(0, this.#dueAt(drain) - now));
    }
    const awaitsOnlyPostponedCloses = [...this.#drains.values()].every((it) => it.isPostponed);
    return { ...plan, waits, awaitsOnlyPostponedCloses, recheckAfter: delay };
  }

  /**
   * Returns the minimum delay between checks, which grows while the only remaining connections are
   * those that could not be closed. They can stay open for hours. The delay never extends past the
   * next attempt.
   */
  #backoff(now: Instant): Millis {
    const attempts = [...this.#drains.values()].map(({ firstAttemptAt = now }) => firstAttemptAt);
    return (now - attempts.reduce((a, b) => Math.max(a, b))) / 4;
  }

  #dueAt({ removal, removedAt, nextAttemptAt }: ServerDrain): Instant {
    const { config, deadlines } = this.#ctx;
    const pool = findPoolConfig(config, removal.pool.name);
    if (pool === undefined) return Number.POSITIVE_INFINITY;
    // Writes to a former primary are lost, so its connections must be closed at failover.
    const hasSuccessor =
      pool.exclusive !== undefined &&
      removal.pool.servers.some(({ admission }) => admission === "ready");
    if (hasSuccessor || removal.desired?.admission === "out") return nextAttemptAt;
    const { inUse, isOnlyInOldWorkers = false } = removal.live;
    const hasOnlyClients = isOnlyInOldWorkers && inUse === 0 && pool.exclusive === undefined;
    return Math.max(
      nextAttemptAt,
      deadlines.closeAt(removal.node, removedAt, pool, hasOnlyClients),
    );
  }

  /** Returns false if the attempt has failed, or the driver has postponed it. */
  *#close(drain: ServerDrain): Coroutine<boolean> {
    const { config, deadlines, desired, host } = this.#ctx;
    const { live, node } = drain.removal;
    const address = formatHostPort(live.ip, live.port);
    const fields = { balancer: config.name, pool: live.pool, member: node, address };
    const startedAt = host.now();
    let result: CloseResult;
    try {
      result = yield* this.#tracker.trackChange(desired, runBalancerTask("close", live));
    } catch (cause) {
      result = { closed: 0, failure: formatErrorLine(cause) };
    }
    drain.isPostponed = result.isPostponed === true;
    if (drain.isPostponed) {
      drain.nextAttemptAt = host.now() + pollInterval;
      return false;
    }
    drain.firstAttemptAt ??= startedAt;
    const { failure: error, warning } = result;
    // A connection that is slow to disappear must not be counted again when the close is repeated.
    const connections = result.closed ?? (drain.wasClosed ? 0 : live.inUse);
    if (error !== undefined && drain.error === undefined)
      host.log.warn({ ...fields, error }, "failed to close connections to removed server");
    if (error !== undefined && node !== undefined) deadlines.recordFailure(node, error);
    if (warning !== undefined) {
      host.log.warn({ ...fields, reason: warning }, "removed server may still receive requests");
      if (node !== undefined) deadlines.recordWarning(node, warning);
    }
    drain.wasClosed ||= error === undefined;
    drain.error = error;
    drain.nextAttemptAt = host.now() + (error === undefined ? repeatDelay : retryDelay);
    if (connections > 0) {
      if (node !== undefined) deadlines.recordClosed(node, connections);
      host.log.info({ ...fields, connections }, "closed connections to removed server");
    }
    return error === undefined;
  }
}
