import type { StructuredLogger } from "../base/log.ts";
import type { Instant } from "../base/units.ts";
import type { HealthCheckTransport, runHealthCheck } from "./health-check.ts";
import type { CloseResult, LiveServer, ProxyObservation } from "./model/live-state.ts";
import type { StateStore } from "./model/state-store.ts";

/** What every balancer needs of its proxy, whether a driver or the event handlers update it. */
export interface ObservedProxy {
  /**
   * Returns the proxy's live state. An unreachable proxy is reported in the result and never
   * throws. If `only` is "process", the servers may be omitted. The `settled` pools may be
   * skipped; see {@link ProxyObservation.skippedPools}.
   */
  observe(only?: "process", settled?: ReadonlySet<string>): Promise<ProxyObservation>;

  /**
   * Returns the transport that the proxy uses for a pool, based on the latest observation. Plain
   * TCP is assumed if the driver lacks this method.
   */
  checkTransport?(pool: string): HealthCheckTransport;

  /** Replaces the standard health check, for a proxy whose transport cannot be known. */
  readonly checkHealth?: typeof runHealthCheck;

  /**
   * Closes the proxy's connections to a server that is out of rotation, including those of old
   * workers. Unless that fails or is postponed, later observations no longer list them. Throws
   * OperatorError if the proxy is unreachable.
   */
  closeConnections(server: LiveServer): Promise<CloseResult>;
}

/** Dependencies that every proxy receives. */
export interface ProxyDeps {
  readonly log: StructuredLogger;
  now(): Instant;
  readonly stateStore: StateStore;
}
