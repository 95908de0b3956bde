import { OperatorError } from "../../base/errors.js";
import type { StructuredLogger } from "../../base/log.js";
import type { Instant } from "../../base/units.js";
import type { HealthCheckTransport, runHealthCheck } from "../health-check.js";
import type { DesiredPool, DesiredState, StaticServer } from "../model/desired-state.js";
import type {
  FileRouting,
  LiveServer,
  ProxyObservation,
  ProxyPlan,
  RuntimeStep,
} from "../model/live-state.js";
import type { StateStore } from "../model/state-store.js";

/**
 * Thrown when the proxy itself rejects the configuration file on reload. This is the only error
 * that triggers a rollback.
 *
 * The running process keeps its previous configuration, but the proxy could not restart with the
 * rejected file, so a valid file is restored immediately.
 */
export class ConfigRejectedError extends OperatorError {}

/**
 * Thrown when a reload is already in progress, whether gossipd or another program started it. The
 * reload is retried later.
 */
export class ProxyBusyError extends OperatorError {}

/**
 * Thrown when the proxy refuses a runtime command or the command has no effect. The driver has then
 * switched the pool to reloads, so the file must be rendered again.
 */
export class RuntimeFallbackError extends OperatorError {}

/** The outcome of closing the connections to a server at the end of its drain. */
export interface CloseResult {
  /** The number of connections to the server that were closed, or undefined if that is its `inUse`. */
  readonly closed: number | undefined;
  /** Set if a request for the server is left queued or in flight. The drain is then not confirmed. */
  readonly failure?: string | undefined;
  /** Set if the drain has ended although the proxy may still send the server a request. */
  readonly warning?: string | undefined;
  /** True if nothing was closed yet, because the proxy may still retry requests on another server. */
  readonly isPostponed?: boolean;
}

/**
 * Driver for one kind of proxy and one configuration file. It encapsulates all differences between
 * HAProxy, nginx and other proxies.
 *
 * Drivers are level-triggered: each reconciliation observes the live state and plans from it. An
 * empty plan therefore confirms success, and lost changes are detected. State that the proxy cannot
 * report is kept in the state store.
 *
 * `observe`, `render`, `check`, `perform` and `reload` do I/O, and only the last two modify the
 * proxy. The other methods are synchronous and use only their arguments and the latest observation.
 *
 * A configured pool that is missing from `desired.pools` is left untouched, both in the file and in
 * the running proxy.
 */
export interface ProxyDriver {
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
   * Renders the complete configuration file, so that a proxy that starts from it has the desired
   * state. `current` is the text on disk, or undefined if the file does not exist. Throws
   * OperatorError for missing markers, a template error or a forbidden value.
   */
  render(
    current: string | undefined,
    desired: DesiredState,
    observed: ProxyObservation,
  ): Promise<string>;

  /**
   * Returns, by pool, the enabled server lines in the managed blocks of `text` that gossipd is not
   * known to have generated. The members in `pools` serve to recognise the lines of earlier releases.
   * The map is empty in template mode. Throws OperatorError if a pool has no block.
   */
  listStaticServers?(
    text: string,
    pools?: readonly DesiredPool[],
  ): ReadonlyMap<string, readonly StaticServer[]>;

  /** Reads back what {@link render} has put in `text`. Throws OperatorError if a pool has no block. */
  readRouting?(text: string): FileRouting;

  /**
   * Returns `text` with its managed blocks copied from `source`. Only needed by drivers that manage
   * blocks other than those of their pools.
   */
  copyManagedBlocks?(text: string, source: string): string;

  /**
   * Returns the structure of a config file: `text` with the member-specific values removed. Those
   * values are already validated, so texts with the same structure are run through the proxy's slow
   * validator only once.
   */
  shape(text: string): string;

  /**
   * Validates the staged file with the proxy's own validator, and also checks that new listen
   * addresses can be bound. `live` is the last known good text or, if there is none, the text on
   * disk. Throws OperatorError with the validator's output.
   */
  check(staged: string, text: string, live: string | undefined): Promise<void>;

  /**
   * Computes the actions that bring `observed` to `desired`, without applying them. `text` is the
   * desired file contents.
   */
  plan(now: Instant, desired: DesiredState, text: string, observed: ProxyObservation): ProxyPlan;

  /**
   * Applies runtime steps in order. Throws OperatorError if the proxy rejects a step or is
   * unreachable.
   */
  perform?(steps: readonly RuntimeStep[]): Promise<void>;

  /**
   * Closes the proxy's connections to a server that is out of rotation, including those of old
   * workers. Unless that fails or is postponed, later observations no longer list them. Throws
   * OperatorError if the proxy is unreachable.
   */
  closeConnections(server: LiveServer): Promise<CloseResult>;

  /**
   * Waits until the other files that a reload of `text` writes can be written. Drains go on during
   * this wait, but not during the reload. Never throws.
   */
  prepareReload?(text: string): Promise<void>;

  /**
   * Reloads the proxy without dropping connections, and verifies the result from its processes
   * rather than from an exit status.
   *
   * Throws {@link ConfigRejectedError} if the proxy rejects the file, and {@link ProxyBusyError} if
   * another reload is in progress. Any other OperatorError means that the reload could not be
   * triggered or verified; the file is then kept and the reload is retried.
   */
  reload(desired: DesiredState, text: string): Promise<void>;
}

/** Dependencies that every proxy driver receives. */
export interface ProxyDriverDeps {
  readonly log: StructuredLogger;
  now(): Instant;
  readonly stateStore: StateStore;
}
