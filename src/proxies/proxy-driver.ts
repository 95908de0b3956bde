import { OperatorError } from "../base/errors.ts";
import type { Instant } from "../base/units.ts";
import type { DesiredPool, DesiredState, StaticServer } from "../rotation/model/desired-state.ts";
import type {
  FileRouting,
  ProxyObservation,
  ProxyPlan,
  RuntimeStep,
} from "../rotation/model/live-state.ts";
import type { ObservedProxy } from "../rotation/observed-proxy.ts";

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
export interface ProxyDriver extends ObservedProxy {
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

/** The driver's methods that do no I/O. `perform` and `prepareReload` are only tested for presence. */
export type ProxyPlanner = Pick<
  ProxyDriver,
  | "checkTransport"
  | "listStaticServers"
  | "perform"
  | "plan"
  | "prepareReload"
  | "readRouting"
  | "shape"
>;
