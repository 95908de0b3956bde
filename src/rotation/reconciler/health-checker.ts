import { type BackoffRange, computeBackoff } from "../../base/time/backoff.ts";
import type { TimerScheduler } from "../../base/time/timers.ts";
import { type Instant, type Millis, seconds } from "../../base/units.ts";
import { getMaxNetworkDelay } from "../check-timeouts.ts";
import type { HealthCheckConfig } from "../config/config.ts";
import type { LoadBalancerDeps } from "../host.ts";
import {
  getHealthCheckKey,
  type HealthCheckResult,
  type HealthCheckResults,
  type HealthCheckTarget,
} from "../policy/decision.ts";
import type { TaskExecutor } from "./coroutine.ts";

/**
 * Backoff range for rechecking a healthy service. It starts short, because the service of a member
 * that has just become suspect often stops a moment after its agent.
 */
const healthyBackoff: BackoffRange = [50, seconds(2)];

/** Backoff range for rechecking an unhealthy service; see {@link computeBackoff}. */
const unhealthyBackoff: BackoffRange = [250, seconds(1)];

/** Maximum age of a cached result that is reused when a target is watched again. */
const maxResultAge: Millis = 500;

/** Time after which the result for an unwatched target is evicted. */
const resultRetention: Millis = seconds(10);

/** Maximum number of concurrent checks in each {@link Lane}. Additional checks are queued. */
const maxConcurrentChecks = 50;

/**
 * Maximum delay in reporting that new services have passed, while other new ones are queued. Each report
 * causes a decision about the whole pool, which would otherwise be repeated for every few servers.
 */
const maxReportDelay: Millis = seconds(1);

/** Maximum number of tracked services. The result for any further service stays "unknown". */
const maxServices = 10_000;

/** Checks that share a concurrency limit. */
interface Lane {
  readonly queued: Set<CheckedService>;
  readonly running: Set<CheckedService>;
}

interface CheckedService {
  target: HealthCheckTarget;
  readonly lane: Lane;
  /** Time after which a missing result no longer counts as pending. */
  expectedBy?: Instant;
  /** Ends an extended check, whose open request would hold up the service's graceful shutdown. */
  abort?: AbortController | undefined;
  result: HealthCheckResult;
  /** Fingerprint from the last successful check. */
  fingerprint: string;
  checkedAt: Instant;
  /** Number of consecutive checks with the current result since the service became watched. */
  streak: number;
  /** Time at which the next check is due. */
  nextCheckAt: Instant;
}

const initialCheckState = { result: "unknown", fingerprint: "", streak: 0 } as const;

export interface HealthCheckerDeps extends Pick<LoadBalancerDeps, "getRoundTripTime"> {
  now(): Instant;
  readonly timers: TimerScheduler;
  readonly execute: TaskExecutor;
  /** Returns false if the services of a pool cannot be checked, as with UDP. */
  readonly canCheck: (pool: string) => boolean;
  /** Called when a service's result changes. */
  readonly onChange: () => void;
}

/** Periodically health-checks the services that the policy requests. */
export class HealthChecker implements HealthCheckResults {
  readonly canCheck: HealthCheckerDeps["canCheck"];
  readonly #deps: HealthCheckerDeps;
  /** Tracked services by health check key, at most {@link maxServices}. */
  readonly #services = new Map<string, CheckedService>();
  readonly #watched = new Set<CheckedService>();
  /**
   * The lane of the regular checks, and one for each of the few timeouts of extended checks. Those can
   * take many seconds, and must not delay the checks of a suspect.
   */
  readonly #lanes = new Map<Millis | "regular", Lane>();
  /** The services whose first check has passed since the last report. They are not checked meanwhile. */
  #unreported: CheckedService[] = [];

  constructor(deps: HealthCheckerDeps) {
    this.#deps = deps;
    this.canCheck = deps.canCheck;
  }

  result(target: HealthCheckTarget): HealthCheckResult {
    const service = this.#services.get(getHealthCheckKey(target));
    return service !== undefined && this.#isResultValid(service) ? service.result : "unknown";
  }

  fingerprint(target: HealthCheckTarget): string | undefined {
    return this.#services.get(getHealthCheckKey(target))?.fingerprint;
  }

  getMaxNetworkDelay(probe: HealthCheckConfig): Millis {
    return this.#deps.getRoundTripTime === undefined ? 0 : getMaxNetworkDelay(probe);
  }

  /** Whether any watched service has no result yet, or one that has not been reported. */
  get hasPendingChecks(): boolean {
    const isPending = ({ expectedBy, result }: CheckedService): boolean =>
      result === "unknown" && (expectedBy === undefined || this.#deps.now() < expectedBy);
    return this.#unreported.length > 0 || [...this.#watched].some(isPending);
  }

  /** When the next check is due. Infinite if no service is watched. */
  get nextCheckAt(): Instant {
    return Math.min(...Array.from(this.#watched, ({ nextCheckAt }) => nextCheckAt));
  }

  /**
   * Replaces the set of watched services. Services that are not in `targets` are no longer checked,
   * and their extended checks are aborted.
   */
  setTargets(targets: readonly HealthCheckTarget[]): void {
    const now = this.#deps.now();
    const keys = new Set(targets.map(getHealthCheckKey));
    for (const [key, service] of this.#services) {
      if (keys.has(key)) continue;
      this.#watched.delete(service);
      service.abort?.abort();
      if (!service.lane.running.has(service) && now - service.checkedAt > resultRetention)
        this.#services.delete(key);
    }
    for (const target of targets) this.#watch(now, target);
  }

  stop(): void {
    this.setTargets([]);
  }

  #watch(now: Instant, target: HealthCheckTarget): void {
    const key = getHealthCheckKey(target);
    let service = this.#services.get(key);
    if (service === undefined) {
      if (this.#services.size >= maxServices) return;
      const lane = this.#getLane(target);
      service = { ...initialCheckState, target, lane, checkedAt: now, nextCheckAt: now };
      this.#services.set(key, service);
    }
    // Another member may have taken over the address.
    service.target = target;
    if (this.#watched.has(service)) return;
    if (!this.#isResultValid(service)) service.result = "unknown";
    this.#watched.add(service);
    service.streak = 0;
    if (target.extended !== undefined) service.expectedBy = now + target.extended.expectedWithin;
    this.#startCheck(service);
  }

  #getLane({ extended, probe }: HealthCheckTarget): Lane {
    const key = extended === undefined ? "regular" : probe.timeout;
    return this.#lanes.getOrInsertComputed(key, () => ({ queued: new Set(), running: new Set() }));
  }

  /** Returns true if the service's result is recent enough to use. */
  #isResultValid(service: CheckedService): boolean {
    return this.#watched.has(service) || this.#deps.now() - service.checkedAt <= maxResultAge;
  }

  #startCheck(service: CheckedService): void {
    const { queued, running } = service.lane;
    if (running.has(service) || !this.#watched.has(service)) return;
    if (running.size >= maxConcurrentChecks) {
      queued.add(service);
      return;
    }
    running.add(service);
    if (service.target.extended !== undefined) service.abort = new AbortController();
    this.#deps.execute({ do: "probe", args: [this.#createRequest(service)] }, (outcome) =>
      this.#finishCheck(service, "value" in outcome ? outcome.value : undefined),
    );
  }

  #createRequest({ abort, target }: CheckedService): HealthCheckTarget {
    const { getRoundTripTime } = this.#deps;
    const { node } = target;
    const request = abort === undefined ? target : { ...target, signal: abort.signal };
    if (getRoundTripTime === undefined || node === undefined) return request;
    return { ...request, getRoundTripTime: () => getRoundTripTime(node) };
  }

  #finishCheck(service: CheckedService, fingerprint: unknown): void {
    const { queued, running } = service.lane;
    const wasAborted = service.abort?.signal.aborted === true;
    service.abort = undefined;
    running.delete(service);
    // Start queued checks up to the concurrency limit, skipping services that are no longer
    // watched.
    for (const next of queued) {
      if (running.size >= maxConcurrentChecks) break;
      queued.delete(next);
      this.#startCheck(next);
    }
    // An aborted check says nothing about the service, which may be watched again by now.
    if (wasAborted) this.#startCheck(service);
    else this.#recordResult(service, fingerprint);
  }

  #recordResult(service: CheckedService, fingerprint: unknown): void {
    const isHealthy = typeof fingerprint === "string";
    if (isHealthy) service.fingerprint = fingerprint;
    service.checkedAt = this.#deps.now();
    const before = service.result;
    service.result = isHealthy ? "yes" : "no";
    if (!this.#watched.has(service)) return;
    if (service.result !== before) service.streak = 0;
    const backoff = isHealthy ? healthyBackoff : unhealthyBackoff;
    service.nextCheckAt = service.checkedAt + computeBackoff(backoff, service.streak);
    service.streak += 1;
    const isFirstPass = before === "unknown" && isHealthy;
    if (isFirstPass && this.#hasQueuedFirstChecks(service.lane)) this.#reportLater(service);
    else if (service.result !== before) this.#report([...this.#unreported, service]);
    else this.#scheduleCheck(service);
  }

  /** Repeated checks do not count, because a pool with many failing servers always has some queued. */
  #hasQueuedFirstChecks({ queued }: Lane): boolean {
    for (const service of queued)
      if (service.result === "unknown" && this.#watched.has(service)) return true;
    return false;
  }

  #reportLater(service: CheckedService): void {
    const batch = this.#unreported;
    batch.push(service);
    if (batch.length > 1) return;
    this.#deps.timers.at(service.checkedAt + maxReportDelay, () => {
      if (batch === this.#unreported) this.#report(batch);
    });
  }

  #report(services: readonly CheckedService[]): void {
    this.#unreported = [];
    // Call `onChange` before setting the timers. Setting one resolves the scheduler's waiters, which
    // must see the policy decision that `onChange` triggers.
    this.#deps.onChange();
    for (const service of services) if (this.#watched.has(service)) this.#scheduleCheck(service);
  }

  #scheduleCheck(service: CheckedService): void {
    this.#deps.timers.at(service.nextCheckAt, (firedAt) => {
      if (firedAt >= service.nextCheckAt) this.#startCheck(service);
    });
  }
}
