import { compareStrings } from "../../base/text/compare-strings.ts";
import type { Millis } from "../../base/units.ts";

/** A server that a generated line of the config file puts in rotation. */
export interface FileServer extends Pick<LiveServer, "pool" | "node" | "ip" | "port" | "weight"> {
  /** True if the line was written by hand, so that its weight is inherited. */
  readonly isAdopted?: boolean;
}

/** What the generated parts of a config file route to. Weights are on the proxy's scale. */
export interface FileRouting {
  readonly servers: readonly FileServer[];
  readonly routes: readonly { readonly pool: string; readonly host: string }[];
}

/** A server as it exists in the running proxy. */
export interface LiveServer {
  readonly pool: string;
  /** The server's name in the proxy, such as `s01`. */
  readonly name: string;
  /** The member that owns the server, or undefined if it is unknown or the slot is free. */
  readonly node: string | undefined;
  readonly ip: string;
  readonly port: number;
  readonly weight: number;
  /** {@link weight} on the scale of the desired weights, if the driver rescales them. */
  readonly nominalWeight?: number;
  readonly state: "ready" | "drain" | "maint";
  /**
   * Whether the server passes the proxy's own health checks. Always true if the proxy does not
   * check it.
   */
  readonly up: boolean;
  /** True if the proxy's latest check passed. A new server can be {@link up} before its first check. */
  readonly passesCheck?: boolean;
  /** Number of in-flight requests or sessions on this server, including those of old workers. */
  readonly inUse: number;
  /** True if some connections cannot be counted, which makes {@link inUse} a lower bound. */
  readonly hasUncountedConnections?: boolean;
  /** True if only old workers still use the server, so that a reload does nothing to remove it. */
  readonly isOnlyInOldWorkers?: boolean;
  /**
   * True if an old worker can still take a new request that it cannot route to this server's pool,
   * because it lacks the service, one of its hosts or all of its current servers.
   */
  readonly isMissingInOldWorkers?: boolean;
  /**
   * True if the proxy may still have the server in rotation from before the balancer's restart, and the
   * handlers have not finished adding it again.
   */
  readonly isAwaitingConfirmation?: boolean;
  /**
   * True if the handlers are removing the server without having finished adding it. It may still get
   * requests, but it does not count as a server in rotation.
   */
  readonly wasNeverAdded?: boolean;
  /** True if the operator wrote the server's line inside the managed block. */
  readonly isStatic?: boolean;
  /** Number of idle keep-alive connections, or undefined if the proxy does not report it. */
  readonly idle?: number;
  /** Time since the server's last state change, or undefined if the proxy does not report it. */
  readonly unchangedFor?: Millis;
}

/** The live state reported by the proxy. */
export interface ProxyObservation {
  /** One-line error if the proxy is unreachable, in which case all other fields are empty. */
  readonly error: string | undefined;
  /** Identifies the serving process and changes with every restart and reload. Empty if unknown. */
  readonly process: string;
  /**
   * True if the file is known to have changed after the process started, so the process runs an
   * older configuration.
   */
  readonly isOutdated?: boolean;
  /**
   * True if the proxy's servers are unknown. A proxy that cannot be queried is assumed to have the
   * servers of the file that it loaded, so this is set only while that file is unknown. Any
   * {@link servers} are then an estimate, which can hasten a reload but supports no verdict.
   */
  readonly cannotListServers?: boolean;
  /**
   * Set while the observed process may be about to be replaced by one with unknown servers, as during
   * another program's reload. It names what to wait for. The process still serves and can be updated,
   * but nothing is confirmed.
   */
  readonly awaiting?: string | undefined;
  /**
   * Sorted by pool and name. A server that only old workers can still send requests to is listed
   * in the `drain` state.
   */
  readonly servers: readonly LiveServer[];
  /**
   * The settled pools that were not read again, if there are any. Their {@link servers} come from an
   * earlier observation of the same process, and a plan leaves them alone.
   */
  readonly skippedPools?: ReadonlySet<string>;
  /** The pools that are updated by reloads because the runtime API cannot update them. */
  readonly reloadFallbacks?: readonly { readonly pool: string; readonly reason: string }[];
  /**
   * A hash of the servers' positions in the pools that hash their clients, if there are any. Proxies
   * with the same servers and different layouts send a client to different servers.
   */
  readonly hashLayout?: string;
  /** True if the agent has seen nothing of the proxy, so that its drains end after a fixed wait. */
  readonly isUnseen?: boolean;
  /** Number of workers from earlier configurations that are still finishing their connections. */
  readonly oldWorkers: number;
}

/** A single change to a running proxy. */
export interface RuntimeStep {
  /** The pool that the step changes. A driver that can skip pools must set it. */
  readonly pool?: string;
  /** One-line description, such as `web/s03: drain (web3, suspected)`. */
  readonly description: string;
  /**
   * Whether the step diverts traffic from a dead or suspect server. Urgent steps run before the
   * file is written.
   */
  readonly urgent: boolean;
  /** The runtime API commands that implement the step, if the proxy has such an API. */
  readonly commands: readonly string[];
}

/** The actions that bring the live state to the desired state. */
export interface ProxyPlan {
  /** The steps in execution order, with urgent steps first. */
  readonly steps: readonly RuntimeStep[];
  /** One-line reason why a reload is required, or undefined if none is. */
  readonly reload: string | undefined;
  /**
   * What a reload should wait for, because the proxy would lose state now that it keeps a little
   * later. The driver bounds the wait. A reload that takes a server out of rotation does not wait.
   */
  readonly reloadWaitsFor?: string;
  /** One line for each kind of state that every reload loses, with the fix. */
  readonly warnings?: readonly string[];
  /**
   * One-line descriptions of the operations that are still in progress, such as `web/s04: 3
   * requests in flight`.
   */
  readonly waits: readonly string[];
  /** Whether every unfinished removal waits for a close that the driver has postponed. */
  readonly awaitsOnlyPostponedCloses?: boolean | undefined;
  /** Delay after which to check on {@link waits} again. */
  readonly recheckAfter: Millis | undefined;
}

/** Returns the observation for an unreachable proxy. */
export function createFailedObservation(error: string): ProxyObservation {
  return { error, process: "", servers: [], oldWorkers: 0 };
}

/** Comparator for the servers in an observation. */
export function compareByPoolAndName(a: LiveServer, b: LiveServer): number {
  return compareStrings(a.pool, b.pool) || compareStrings(a.name, b.name);
}

export function getAddressKey({ ip, port }: Pick<LiveServer, "ip" | "port">): string {
  return `${ip} ${port}`;
}

/** Returns a key for the address of a pool's server. Names can differ between workers. */
export function getPoolAddressKey(server: Pick<LiveServer, "pool" | "ip" | "port">): string {
  return `${server.pool} ${getAddressKey(server)}`;
}

/** Whether two lists are equal, apart from the fields that change with time alone. */
export function isSameServerList(a: readonly LiveServer[], b: readonly LiveServer[]): boolean {
  return (
    a === b ||
    (a.length === b.length &&
      a.every((server, index) => server === b[index] || isSameServer(server, b[index])))
  );
}

function isSameServer(a: LiveServer, b: LiveServer | undefined): boolean {
  return comparedFields.every((key) => a[key] === b?.[key]);
}

/** The type makes sure that a new field is not forgotten, which would leave a verdict outdated. */
const comparedFields = Object.keys({
  pool: true,
  name: true,
  node: true,
  ip: true,
  port: true,
  weight: true,
  nominalWeight: true,
  state: true,
  up: true,
  passesCheck: true,
  inUse: true,
  hasUncountedConnections: true,
  isOnlyInOldWorkers: true,
  isMissingInOldWorkers: true,
  isAwaitingConfirmation: true,
  wasNeverAdded: true,
  isStatic: true,
} satisfies Record<
  Exclude<keyof LiveServer, "idle" | "unchangedFor">,
  true
>) as (keyof LiveServer)[];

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
