import type { Instant, Millis } from "../../base/units.js";
import type { LbConfig } from "../config/config.js";
import type { LbHost } from "../host.js";
import { type Desired, getsLess, serverKey, serversIn } from "../model.js";
import type { Decision } from "../policy/decision.js";
import type { Audit } from "../report/audit.js";
import type { BalancerStatus } from "../report/status.js";
import { type Agenda, never } from "./agenda.js";
import { BalancerReport } from "./balancer-report.js";
import { Round, type RoundResult, rounded, type SyncParts } from "./round.js";
import { Sync } from "./sync.js";
import { begin, type CarryOut, type Work } from "./work.js";

/** Lower bound on the recheck delay that a driver can request. */
const shortestLook: Millis = 20;

/** Recheck delay for pending operations if the driver requests none. */
const usualLook: Millis = 500;

/** Dependencies that all balancers in a process share. */
export interface Shared {
  readonly config: LbConfig;
  readonly host: Pick<LbHost, "after" | "log" | "noteRound" | "now" | "wallClock">;
  /** "keep" manages the proxy. "look" is read-only and starts no jobs by itself. */
  readonly purpose: "keep" | "look";
  readonly audit: Pick<Audit, "add">;
  /** Called when the balancer's status changes. */
  readonly changed: () => void;
}

/** State and dependencies that all components of one balancer share. */
export interface BalancerParts extends SyncParts {
  readonly carryOut: CarryOut;
}

/**
 * The kinds of job: reconciliation ("round"), dead server eviction ("rescue") and drift check
 * ("watch"). Jobs of different kinds may overlap, but two of the same kind never do.
 */
type ProxyVisit = "round" | "rescue" | "watch";

/**
 * Schedules a balancer's reconciliations, the evictions that run alongside them, and the drift
 * checks between them.
 */
export class Rounds {
  readonly sync: Sync;
  readonly running = new Set<ProxyVisit>();
  isPaused: boolean;
  readonly #parts: BalancerParts;
  readonly #shared: Shared;
  readonly #agenda: Agenda;
  readonly #report: BalancerReport;
  readonly #ended: () => void;
  /** The cause to record for the next reconciliation. */
  #cause = "start";
  #isRescueWanted = false;
  /** When to recheck pending operations, such as drains. */
  #lookAt = never;
  /** When to check for drift. */
  #watchAt: Instant;
  /** When to run the next periodic reconciliation. */
  #reconcileAt: Instant;

  /** `onRunEnd` is called after each reconciliation. */
  constructor(parts: BalancerParts, shared: Shared, agenda: Agenda, ended: () => void) {
    const { audit, host, purpose } = shared;
    this.#parts = parts;
    this.#shared = shared;
    this.#agenda = agenda;
    this.#ended = ended;
    this.sync = new Sync(parts);
    this.#report = new BalancerReport(parts, this.sync, audit);
    this.isPaused = purpose === "look";
    this.#watchAt = this.isPaused ? never : host.now();
    this.#reconcileAt = this.#watchAt;
    agenda.add({ due: (now) => this.#due(now), run: (now) => this.#beginDue(now) });
  }

  /** The result of the last reconciliation. */
  get result(): RoundResult | undefined {
    return this.#report.result;
  }

  /**
   * Applies a policy decision. Servers that lose traffic are evicted immediately, without waiting
   * for the reconciliation.
   */
  want(now: Instant, decision: Decision, cause: string): void {
    const before = this.#parts.desired;
    const { desired } = decision;
    this.#parts.desired = desired;
    this.#report.decided(decision);
    if (workOf(before) === workOf(desired)) return;
    const { servers, lessens } = serverChanges(before, desired);
    this.#parts.governor.changed(now, servers);
    this.#cause = cause;
    if (lessens && !desired.frozen) this.#rescue();
  }

  /** Requests a reconciliation, subject to the throttle's debounce. */
  hasten(cause: string): void {
    this.#cause = cause;
    this.#parts.governor.changed(this.#shared.host.now(), 0);
    this.#agenda.arm();
  }

  /** Starts a reconciliation unless one is already running. */
  pass(cause = this.#cause): void {
    if (this.running.has("round")) return;
    const { config, host } = this.#shared;
    const round = new Round(cause);
    const began = host.now();
    this.#parts.governor.begin();
    // Keep drains progressing even if config validation is slow.
    this.#lookAt = began + usualLook;
    const carryOut: CarryOut = (task, done) => {
      const start = host.now();
      this.#parts.carryOut(task, (outcome) => {
        round.noteSpent(task.do, host.now() - start);
        done(outcome);
      });
    };
    const end = (result: RoundResult): void => {
      const now = host.now();
      round.took = rounded(now - began);
      this.#parts.governor.end(now, result.kind !== "failed");
      this.#reconcileAt = now + config.interval;
      this.#watchAt = now + config.watchInterval;
      this.#lookAt = this.#nextLook(now, result);
      this.#report.end(round, result);
      this.#ended();
      this.#shared.changed();
    };
    this.#start("round", this.sync.pass(round), end, carryOut);
  }

  status(): BalancerStatus {
    return this.#report.status({
      isPaused: this.isPaused,
      isRunning: this.running.has("round"),
      lookAt: this.#lookAt,
      reconcileAt: this.#reconcileAt,
    });
  }

  #due(now: Instant): Instant {
    if (this.running.has("round")) return this.#lookAt;
    if (this.isPaused) return this.#watchAt;
    const round = this.#parts.governor.next(now) ?? never;
    return Math.min(round, this.#lookAt, this.#reconcileAt, this.#watchAt);
  }

  /** Starts the most urgent job that is due. */
  #beginDue(now: Instant): void {
    const isDue = (at = never): boolean => !this.isPaused && at <= now;
    const last = this.result?.kind;
    if (this.running.has("round")) {
      this.#lookAt = now + usualLook;
      if (this.sync.isBusy) this.#rescue();
    } else if (isDue(this.#parts.governor.next(now))) this.pass();
    else if (isDue(this.#lookAt) && last === "failed") {
      // Retries back off, but drains must not wait for them.
      this.#lookAt = never;
      this.#rescue();
    } else if (isDue(this.#lookAt)) {
      this.pass(last === "waiting" ? this.#cause : "something was under way");
    } else if (isDue(this.#reconcileAt)) {
      this.pass(this.#parts.desired.version === "" ? "start" : "steady look");
    } else this.#watch(now);
  }

  /**
   * Starts an eviction. Requests that arrive while one is running are coalesced into a single
   * rerun.
   */
  #rescue(): void {
    if (this.isPaused || this.#agenda.isStopped) return;
    this.#isRescueWanted = this.running.has("rescue");
    if (this.#isRescueWanted) return;
    this.#start("rescue", this.sync.steering.rescue(), () => {
      if (this.#isRescueWanted) this.#rescue();
      else if (this.running.has("round")) this.#lookAt = this.#soon() ?? this.#lookAt;
      else if (this.result?.kind === "failed") this.#lookAt = this.#soon() ?? never;
    });
  }

  /** Checks for drift and requests a reconciliation if there is any. */
  #watch(now: Instant): void {
    this.#watchAt = now + this.#shared.config.watchInterval;
    if (this.running.has("watch")) return;
    const before = this.sync.steering.observed;
    this.#start("watch", this.sync.look(), (drift) => {
      const { observed } = this.sync.steering;
      const isBack = before?.trouble !== undefined && observed?.trouble === undefined;
      if (isBack) this.hasten("the proxy answers again");
      else if (drift !== undefined && this.result?.kind !== "failed")
        this.hasten(`drift: ${drift}`);
      if (drift !== undefined || observed !== before) this.#shared.changed();
    });
  }

  #start<T>(
    job: ProxyVisit,
    work: Work<T>,
    end: (result: T) => void,
    carryOut = this.#parts.carryOut,
  ): void {
    this.running.add(job);
    begin(work, carryOut, (result) => {
      this.running.delete(job);
      end(result);
      this.#agenda.arm();
    });
  }

  /** Returns when to recheck the drains that continue outside a reconciliation. */
  #soon(): Instant | undefined {
    const { lookAgain } = this.sync.steering;
    if (lookAgain === undefined) return undefined;
    return this.#shared.host.now() + Math.max(shortestLook, lookAgain);
  }

  #nextLook(now: Instant, result: RoundResult): Instant {
    const soon = this.#soon() ?? never;
    if (result.kind === "waiting") return Math.min(result.at, soon);
    if (result.kind === "failed") return soon;
    if (result.kind !== "confirmed") return never;
    if (result.lookAgain === undefined && result.waits.length === 0) return never;
    return now + Math.max(shortestLook, result.lookAgain ?? usualLook);
  }
}

/**
 * Returns a key that is equal for two desired states if switching between them requires no work.
 */
function workOf({ frozen, pools, version }: Desired): string {
  return [version, frozen, ...pools.map(({ awaited }) => awaited)].join();
}

/**
 * Counts the servers that differ between two desired states, and reports whether any was removed or
 * restricted.
 */
function serverChanges(before: Desired, after: Desired) {
  let servers = 0;
  let lessens = false;
  for (const pool of after.pools) {
    const old = serversIn(before, pool.name);
    for (const server of pool.servers) {
      const key = serverKey(server);
      const was = old.get(key);
      old.delete(key);
      if (was?.weight !== server.weight || was.admission !== server.admission) servers += 1;
      if (was !== undefined && getsLess(server, was)) lessens = true;
    }
    servers += old.size;
    if (old.size > 0) lessens = true;
  }
  return { servers, lessens };
}
