import { type Instant, type Millis, seconds } from "../../../base/units.ts";
import type { ServiceState } from "../../model/service-health.ts";
import type { ServiceHealth } from "../../report/status.ts";
import type { BalancerContext } from "../reconcile-run.ts";
import { noDeadline } from "../scheduler.ts";
import type { JudgedService } from "./service-tracker.ts";

/** Supplies the current services, and the cause of a state once it is to be logged. */
export interface ServiceSource {
  judge(): readonly JudgedService[];
  explain(service: JudgedService): ServiceHealth;
}

interface LoggedService {
  readonly state: ServiceState;
  /** When the service became unverified, if that has not been logged yet. */
  readonly unverifiedSince?: Instant;
}

/** Minimum interval between evaluations, which bounds their cost in a large pool that keeps changing. */
const minInterval: Millis = 250;

/** A service is briefly unverified while its first server is checked or its last one is removed. */
const unverifiedGracePeriod: Millis = seconds(3);

const warnings: Partial<Record<ServiceState, string>> = {
  down: "pool has no server in rotation",
  unverified: "pool may be down; no server in rotation is known to work",
  failing: "pool is keeping failing servers in rotation as a last resort",
  slow: "pool is keeping slow servers in rotation",
};

/** Logs each change in the state of a balancer's services. It is a job of the balancer's scheduler. */
export class ServiceLog {
  readonly #ctx: Pick<BalancerContext, "config" | "host">;
  readonly #source: ServiceSource;
  /** By pool and role. It has only the services of the last evaluation. */
  #logged: ReadonlyMap<string, LoggedService> = new Map();
  #evaluatedAt: Instant = Number.NEGATIVE_INFINITY;
  #dueAt = noDeadline;

  constructor(ctx: Pick<BalancerContext, "config" | "host">, source: ServiceSource) {
    this.#ctx = ctx;
    this.#source = source;
  }

  /** Must be called when the desired or live state may have changed. */
  touch(): void {
    this.#dueAt = Math.min(this.#dueAt, this.#evaluatedAt + minInterval);
  }

  due(): Instant {
    return this.#dueAt;
  }

  run(now: Instant): void {
    this.#evaluatedAt = now;
    this.#dueAt = noDeadline;
    this.#logged = new Map(
      this.#source.judge().map((service) => {
        const key = `${service.pool} ${service.role}`;
        return [key, this.#update(service, this.#logged.get(key) ?? { state: "unused" }, now)];
      }),
    );
  }

  #update(service: JudgedService, logged: LoggedService, now: Instant): LoggedService {
    const { state } = service;
    // The balancer logs an unreachable proxy itself, and a reload says nothing about the servers.
    if (state === "unknown" || state === logged.state) return { state: logged.state };
    // A member that starts to drain no longer says that it is degraded, but it has not recovered.
    if (state === "healthy" && service.inRotation.every(({ condition }) => condition === "leaving"))
      return { state: logged.state };
    if (state === "unverified") {
      const { unverifiedSince = now } = logged;
      const warnAt = unverifiedSince + unverifiedGracePeriod;
      if (now < warnAt) {
        this.#dueAt = Math.min(this.#dueAt, warnAt);
        return { state: logged.state, unverifiedSince };
      }
    }
    this.#logChange(service, logged.state);
    return { state };
  }

  #logChange(service: JudgedService, before: ServiceState): void {
    const { config, host } = this.#ctx;
    const { label, pool, state } = service;
    const fields = { balancer: config.name, pool, ...(label && { service: label }) };
    const hadNoServer = before === "down" || before === "unverified";
    if (hadNoServer && (state === "healthy" || state === "slow" || state === "failing"))
      host.log.info(fields, "pool has a server in rotation again");
    else if (state === "healthy" && before !== "unused")
      host.log.info(fields, "pool no longer uses degraded servers");
    const warning = warnings[state];
    if (warning === undefined) return;
    const { cause: reason, nodes: members } = this.#source.explain(service);
    host.log.warn({ ...fields, reason, ...(members.length > 0 && { members }) }, warning);
  }
}
