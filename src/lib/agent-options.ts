import type { StructuredLogger } from "../base/log.js";

import type { StringRecord } from "./members.js";

/**
 * Options for {@link Agent.start}. These are Serf's configuration keys in camel case, with the same
 * meaning and defaults as in `gossipd agent`. Durations are in milliseconds. Unless noted
 * otherwise, `undefined`, an empty string or 0 selects the default.
 */
export interface AgentOptions {
  /** Node name, which must be unique in the cluster. Default: the host name. */
  readonly name?: string | undefined;
  /** Tags of this member, limited to 512 bytes in total. Default: none. */
  readonly tags?: StringRecord | undefined;
  /** File in which tags are persisted across restarts. Cannot be combined with `tags`. */
  readonly tagsFile?: string | undefined;

  /**
   * Address to bind for gossip (UDP and TCP): `host`, `host:port`, `[v6]` or `[v6]:port`. The port
   * defaults to 7946, and port 0 selects a free port. Default: `0.0.0.0:7946`.
   */
  readonly bind?: string | undefined;
  /** Network interface whose address the agent binds to. */
  readonly interface?: string | undefined;
  /** Address to advertise to other members. Default: the bind address. */
  readonly advertise?: string | undefined;
  /** Timing profile for failure detection and gossip. Default: `lan`. */
  readonly profile?: "lan" | "wan" | "local" | undefined;
  /** Serf protocol version to use, from 2 to 5. Default: 5. */
  readonly protocol?: number | undefined;
  /** Whether to compress outgoing messages. Default: true. */
  readonly compression?: boolean | undefined;
  /** Whether to declare a member failed early when its host refuses connections. Default: true. */
  readonly refusalDetection?: boolean | undefined;
  /**
   * Whether to give unresponsive members more time while this node is isolated from all peers.
   * Default: true.
   */
  readonly isolationCheck?: boolean | undefined;

  /**
   * Gossip encryption key: 16, 24 or 32 bytes, base64-encoded. All members must use the same key.
   */
  readonly encryptKey?: string | undefined;
  /**
   * Path of a JSON file with an array of encryption keys. The first key encrypts, and all keys are
   * tried for decryption. Cannot be combined with `encryptKey`.
   */
  readonly keyringFile?: string | undefined;

  /**
   * Seed addresses to join at startup, as `host` or `host:port`. Startup fails if none responds.
   * A seed that later disappears from the cluster is resolved and joined again.
   */
  readonly join?: readonly string[] | undefined;
  /**
   * Like `join`, but startup does not wait. The addresses are retried in the background until one
   * responds.
   */
  readonly retryJoin?: readonly string[] | undefined;
  /**
   * Maximum backoff between `retryJoin` attempts. Early attempts are more frequent. Minimum: 1,000.
   * Default: 30,000.
   */
  readonly retryInterval?: number | undefined;
  /**
   * Stops the agent if no join succeeds within this many `retryInterval` periods.
   * Default: 0 (unlimited).
   */
  readonly retryMaxAttempts?: number | undefined;
  /** Whether to replay user events that were sent before the join. Default: false. */
  readonly replayOnJoin?: boolean | undefined;
  /**
   * Cluster name for mDNS discovery. Members found under this name on the local network are joined.
   */
  readonly discover?: string | undefined;
  /**
   * Network interface for mDNS. Default: the `interface` option if it is set. Otherwise the agent
   * responds on all interfaces and queries on the one with the default route.
   */
  readonly mdnsInterface?: string | undefined;
  /** Whether to disable mDNS over IPv4. Default: false. */
  readonly mdnsDisableIpv4?: boolean | undefined;
  /** Whether to disable mDNS over IPv6. Default: false. */
  readonly mdnsDisableIpv6?: boolean | undefined;
  /** Snapshot file in which known members and Lamport clocks are persisted across restarts. */
  readonly snapshotPath?: string | undefined;
  /**
   * Whether to rejoin the cluster from the snapshot even after a graceful leave. Default: false.
   */
  readonly rejoinAfterLeave?: boolean | undefined;

  /** Shell commands to run on events, as `FILTER=SCRIPT` or `SCRIPT`. See `gossipd agent -h`. */
  readonly eventHandlers?: readonly string[] | undefined;
  /**
   * Time after which a handler and its child processes are terminated. 0 disables the timeout.
   * Default: 60,000.
   */
  readonly handlerTimeout?: number | undefined;

  /**
   * File in which the history of handler runs is persisted across restarts. Default: in memory
   * only.
   */
  readonly handlerJournal?: string | undefined;

  /**
   * JSON file that configures the load balancers to keep in sync with cluster membership. Default:
   * none.
   */
  readonly lbFile?: string | undefined;
  /** Inline load balancer configuration, with the same keys as `lbFile`. */
  readonly loadBalancer?: Readonly<Record<string, unknown>> | undefined;

  /** Address for the RPC server, such as `127.0.0.1:7373`. Default: RPC is disabled. */
  readonly rpcAddr?: string | undefined;
  /** Auth token that RPC clients must present. Default: none. */
  readonly rpcAuth?: string | undefined;

  /**
   * Addresses for the HTTP server: `host:port`, a bare port, or `unix:/path`. Default: HTTP is
   * disabled.
   */
  readonly httpAddr?: readonly string[] | undefined;
  /**
   * Token required for HTTP requests that modify state. Default: such requests are allowed only on
   * a Unix socket.
   */
  readonly httpToken?: string | undefined;
  /**
   * Host names under which browsers may reach the HTTP server, in addition to the names of this
   * machine and its network. Default: none.
   */
  readonly httpHosts?: readonly string[] | undefined;

  /**
   * Addresses for the DNS server (UDP and TCP): `host:port`, or a bare port on 127.0.0.1. Default:
   * DNS is disabled.
   */
  readonly dnsAddr?: readonly string[] | undefined;
  /** DNS domain under which members are served. Default: `gossipd`. */
  readonly dnsDomain?: string | undefined;
  /** TTL of DNS responses. Default: 0 (no caching). */
  readonly dnsTtl?: number | undefined;
  /**
   * Additional DNS names, each mapped to a member selector, such as `{ writes:
   * "app=db,role=primary" }`. Default: none.
   */
  readonly dnsServices?: Readonly<Record<string, string>> | undefined;
  /**
   * Client addresses and networks that may query the DNS server. Default: this machine and private
   * networks.
   */
  readonly dnsAllow?: readonly string[] | undefined;

  /**
   * Receives each log line, formatted as by `gossipd agent` but without the trailing newline.
   * Default: logs are discarded.
   */
  readonly log?: ((line: string) => void) | undefined;
  /**
   * A pino logger, or any object with the same level methods, that receives each log record as
   * `logger.info({ component, ...fields }, message)`. The logger's own level applies, not
   * `logLevel`. Default: none.
   */
  readonly logger?: StructuredLogger | undefined;
  /** Minimum level of the lines passed to `log`. Default: `info`. */
  readonly logLevel?: "trace" | "debug" | "info" | "warn" | "err" | undefined;

  /** Address (`host:port`) of a statsd server to send metrics to over UDP. Default: none. */
  readonly statsdAddr?: string | undefined;
  /** Address (`host:port`) of a statsite server to send metrics to over TCP. Default: none. */
  readonly statsiteAddr?: string | undefined;

  /**
   * Maximum time to wait for a leave, force-leave or tag change to be broadcast. Minimum: 1,000.
   * Default: 5,000.
   */
  readonly broadcastTimeout?: number | undefined;
  /**
   * Maximum time that a leave waits for the cluster's load balancers (members with a `balancer`
   * tag) to stop sending requests to this member. 0 disables draining. Default: 6,000.
   */
  readonly drainTimeout?: number | undefined;
  /** Interval between attempts to reconnect to a failed member. Default: 30,000. */
  readonly reconnectInterval?: number | undefined;
  /** Time after which a failed member is reaped. Default: 24 hours. */
  readonly reconnectTimeout?: number | undefined;
  /** Time after which a member that has left is reaped. Default: 24 hours. */
  readonly tombstoneTimeout?: number | undefined;
  /**
   * Whether to disable the vote that resolves a name conflict between two members. Default: false.
   */
  readonly disableNameResolution?: boolean | undefined;
  /** Whether to disable computing and sending network coordinates. Default: false. */
  readonly disableCoordinates?: boolean | undefined;
  /**
   * Whether to restrict node names to at most 128 letters, digits, dashes and dots. Default: false.
   */
  readonly validateNodeNames?: boolean | undefined;
  /**
   * Maximum size of a user event in bytes, including its name. Cannot exceed 9,216. Default: 512.
   */
  readonly userEventSizeLimit?: number | undefined;
  /** Maximum size of a query in bytes. Default: 1,024. */
  readonly querySizeLimit?: number | undefined;
  /** Maximum size of a query response in bytes. Default: 1,024. */
  readonly queryResponseSizeLimit?: number | undefined;
}
