import type { CompletionHint } from "../../base/completion-hint.js";
import { formatDuration } from "../../base/duration.js";
import type { Millis } from "../../base/units.js";
import { logFormats } from "../log/log-format.js";

/**
 * The value type of each setting kind. The field comments describe how values from several sources
 * are merged.
 */
interface KindValues {
  /** The last non-empty value wins. */
  readonly text: string;
  /** The last non-zero value wins. */
  readonly integer: number;
  /** A Go duration string such as `1m30s`. The last non-zero value wins. */
  readonly duration: Millis;
  /** A duration for which zero is a valid value and means no limit. */
  readonly limit: Millis;
  /** A boolean that any source can enable and none can disable. */
  readonly switch: boolean;
  /** A boolean for which the last value wins. */
  readonly toggle: boolean;
  /** Items from all sources are concatenated. */
  readonly list: readonly string[];
  /** Tags from all sources are merged by key. */
  readonly tags: ReadonlyMap<string, string>;
  /** A JSON object. The last value replaces earlier ones without a deep merge. */
  readonly object: Readonly<Record<string, unknown>> | undefined;
}

const zeroValues: KindValues = {
  text: "",
  integer: 0,
  duration: 0,
  limit: 0,
  switch: false,
  toggle: false,
  list: [],
  tags: new Map(),
  object: undefined,
};

/** Declares a setting's kind, its flag, key and variable names, and its default. */
interface SettingSpec<Kind extends keyof KindValues> {
  readonly kind: Kind;
  /**
   * The flag name without dashes, optionally followed by a space and the value placeholder for the
   * help.
   */
  readonly flag?: string;
  /**
   * The key in configuration files, with dots for nested objects. Defaults to the setting's name in
   * snake_case.
   */
  readonly key?: string;
  /** The environment variable, for settings that have no key to derive it from. */
  readonly variable?: string;
  /**
   * The default value. Omitted if it equals the kind's entry in {@link zeroValues}, which is always
   * the case for lists and tags.
   */
  readonly default?: KindValues[Kind];
  /**
   * The kind of value expected, such as an address or a path. Undefined if any string is accepted.
   */
  readonly value?: CompletionHint;
  /** Marks a secret, which is never displayed and is not inherited by handlers. */
  readonly secret?: true;
  /** The setting is applied on SIGHUP. Changing any other setting requires a restart. */
  readonly reloadable?: true;
  /**
   * The setting applies only to `gossipd run`. `gossipd agent` accepts it from files and the
   * environment, but ignores it.
   */
  readonly runOnly?: true;
  /** Marks a flag that sets the inverse of the setting, such as `-disable-compression`. */
  readonly negated?: true;
}

type AnySettingSpec = { [Kind in keyof KindValues]: SettingSpec<Kind> }[keyof KindValues];

/** Declares a feature that is enabled by default and disabled by its flag. */
function onByDefault(key: string, flag: string): SettingSpec<"toggle"> {
  return { kind: "toggle", flag, key, default: true, negated: true };
}

/** All agent settings. Their descriptions are in {@link help}. */
const settingSpecs = {
  bind: { kind: "text", flag: "bind ADDR", default: "0.0.0.0", value: "address" },
  interface: { kind: "text", flag: "iface NAME" },
  advertise: { kind: "text", flag: "advertise ADDR", value: "address" },
  configPaths: {
    kind: "list",
    flag: "config-file PATH",
    variable: "GOSSIPD_CONFIG",
    value: "path",
  },
  nodeName: { kind: "text", flag: "node NAME" },
  tags: { kind: "tags", flag: "tag KEY=VALUE", reloadable: true },
  role: { kind: "text", flag: "role ROLE", reloadable: true },
  tagsFile: { kind: "text", flag: "tags-file PATH", value: "path" },
  encryptKey: { kind: "text", flag: "encrypt KEY", secret: true },
  keyringFile: { kind: "text", flag: "keyring-file PATH", value: "path" },
  eventHandlers: { kind: "list", flag: "event-handler [FILTER=]SCRIPT", reloadable: true },
  handlerTimeout: { kind: "limit", flag: "handler-timeout DURATION", default: 60_000 },
  handlerJournal: { kind: "text", flag: "handler-journal PATH", value: "path" },
  lbFile: { kind: "text", flag: "lb FILE", value: "path", reloadable: true },
  loadBalancer: { kind: "object", reloadable: true },
  startJoin: { kind: "list", flag: "join ADDR", value: "address" },
  replayOnJoin: { kind: "switch", flag: "replay" },
  retryJoin: { kind: "list", flag: "retry-join ADDR", value: "address" },
  retryInterval: { kind: "duration", flag: "retry-interval DURATION", default: 30_000 },
  retryMaxAttempts: { kind: "integer", flag: "retry-max COUNT" },
  profile: {
    kind: "text",
    flag: "profile lan|wan|local",
    default: "lan",
    value: ["lan", "wan", "local"],
  },
  protocol: { kind: "integer", flag: "protocol VERSION", default: 5 },
  compression: onByDefault("enable_compression", "disable-compression"),
  refusalDetection: onByDefault("enable_refusal_detection", "disable-refusal-detection"),
  isolationCheck: onByDefault("enable_isolation_check", "disable-isolation-check"),
  serverPings: onByDefault("enable_server_pings", "disable-server-pings"),
  serverConnections: onByDefault("enable_server_connections", "disable-server-connections"),
  neighbourConnections: onByDefault(
    "enable_neighbour_connections",
    "disable-neighbour-connections",
  ),
  immediateEvents: onByDefault("enable_immediate_events", "disable-immediate-events"),
  maxPacketSize: { kind: "integer", flag: "max-packet-size BYTES" },
  broadcastTimeout: { kind: "duration", flag: "broadcast-timeout DURATION", default: 5_000 },
  rpcAddr: { kind: "text", flag: "rpc-addr ADDR", default: "127.0.0.1:7373", value: "address" },
  rpcAuth: { kind: "text", secret: true },
  httpAddr: { kind: "list", flag: "http-addr ADDR", value: "address" },
  httpToken: { kind: "text", secret: true },
  httpHosts: { kind: "list", value: "address" },
  dnsAddr: { kind: "list", flag: "dns-addr ADDR", value: "address" },
  dnsDomain: { kind: "text", default: "gossipd", reloadable: true },
  dnsDatacenter: { kind: "text", default: "dc1", reloadable: true },
  dnsTtl: { kind: "limit", reloadable: true },
  dnsServices: { kind: "object", reloadable: true },
  dnsAllow: { kind: "list", value: "address", reloadable: true },
  logLevel: {
    kind: "text",
    flag: "log-level LEVEL",
    default: "INFO",
    value: ["trace", "debug", "info", "warn", "err"],
    reloadable: true,
  },
  logFormat: { kind: "text", flag: "log-format text|json", default: "text", value: logFormats },
  leaveOnTerminate: { kind: "toggle", default: true, reloadable: true },
  skipLeaveOnInterrupt: { kind: "switch", reloadable: true },
  drainTimeout: { kind: "limit", flag: "drain-timeout DURATION", default: 6_000, reloadable: true },
  reconnectInterval: { kind: "duration", default: 30_000 },
  reconnectTimeout: { kind: "duration", default: 86_400_000 },
  tombstoneTimeout: { kind: "duration", default: 86_400_000 },
  disableNameResolution: { kind: "switch" },
  disableCoordinates: { kind: "switch" },
  validateNodeNames: { kind: "switch" },
  msgpackTimeFormat: { kind: "switch", key: "MsgpackUseNewTimeFormat" },
  userEventSizeLimit: { kind: "integer", default: 512 },
  querySizeLimit: { kind: "integer", default: 1_024 },
  queryResponseSizeLimit: { kind: "integer", default: 1_024 },
  snapshotPath: { kind: "text", flag: "snapshot PATH", value: "path" },
  rejoinAfterLeave: { kind: "switch", flag: "rejoin" },
  discover: { kind: "text", flag: "discover NAME" },
  mdnsInterface: { kind: "text", flag: "mdns-iface NAME", key: "mdns.interface" },
  mdnsDisableIpv4: { kind: "switch", flag: "mdns-disable-ipv4", key: "mdns.disable_ipv4" },
  mdnsDisableIpv6: { kind: "switch", flag: "mdns-disable-ipv6", key: "mdns.disable_ipv6" },
  enableSyslog: { kind: "switch", flag: "syslog" },
  syslogFacility: { kind: "text", default: "LOCAL0" },
  statsiteAddr: { kind: "text", value: "address" },
  statsdAddr: { kind: "text", value: "address" },
  checkTcp: { kind: "list", flag: "check-tcp [HOST:]PORT", value: "address", runOnly: true },
  checkHttp: { kind: "list", flag: "check-http [HOST:]PORT/PATH|URL", runOnly: true },
  checkExec: { kind: "list", flag: "check-exec CMD", runOnly: true },
  checkInterval: {
    kind: "duration",
    flag: "check-interval DURATION",
    default: 1_000,
    runOnly: true,
  },
  checkTimeout: { kind: "duration", flag: "check-timeout DURATION", default: 1_000, runOnly: true },
  checkRise: { kind: "integer", flag: "check-rise COUNT", default: 1, runOnly: true },
  checkFall: { kind: "integer", flag: "check-fall COUNT", default: 3, runOnly: true },
  restart: {
    kind: "text",
    flag: "restart no|on-failure[:N]|always",
    default: "no",
    value: ["no", "on-failure", "always"],
    runOnly: true,
  },
  stopSignal: { kind: "text", flag: "stop-signal SIGNAL", default: "SIGTERM", runOnly: true },
  stopMainOnly: { kind: "switch", flag: "stop-main-only", runOnly: true },
  stopDelay: { kind: "limit", flag: "stop-delay DURATION", runOnly: true },
  stopTimeout: { kind: "duration", flag: "stop-timeout DURATION", runOnly: true },
} as const satisfies Readonly<Record<string, AnySettingSpec>>;

/** The agent's settings after merging defaults, files, environment and flags. */
export type Settings = {
  readonly [Name in keyof typeof settingSpecs]: KindValues[(typeof settingSpecs)[Name]["kind"]];
};

/** The settings provided by a single source: a file, the environment, the flags or the defaults. */
export type PartialSettings = Partial<Settings>;

const help: Readonly<Record<keyof Settings, string>> = {
  bind: "Address to bind the gossip listeners (TCP and UDP) to, as HOST, HOST:PORT, IPV6 or [IPV6]:PORT (default 0.0.0.0:7946).",
  interface:
    "Network interface to bind to. If -bind specifies an address, that address must belong to this interface. Otherwise, the agent binds to the interface's first address, skipping link-local addresses.",
  advertise:
    "Address to advertise to other members (default: the bind address and port). If the agent is bound to all addresses, it advertises the local address that it uses to reach the seed nodes. If that address cannot be determined, it advertises a private address.",
  configPaths:
    "JSON configuration file to load. Can be combined with -config-dir; later files override earlier ones.",
  nodeName:
    "Name of this member (default: the hostname). The name must be unique within the cluster.",
  tags: "Tag to set on this member, as a key-value pair.",
  role: "Deprecated. Use -tag role=ROLE instead.",
  tagsFile:
    "File in which to persist tags across restarts. The file is rewritten whenever the tags change. This option cannot be used if tags are also set through flags, environment variables or configuration files.",
  encryptKey:
    "Secret key used to encrypt gossip traffic. The key must be 16, 24 or 32 bytes long and base64-encoded. All members must use the same key.",
  keyringFile:
    "File containing a JSON array of base64-encoded encryption keys. The first key is used to encrypt outgoing messages, and all keys are used to decrypt incoming messages. Only the agent's user should be able to read the file (mode 0600). Cannot be combined with -encrypt.",
  eventHandlers:
    'Shell command to run for each event. An optional filter restricts the handler to specific event types. If the filter is "state", the handler runs whenever the list of alive members changes.',
  handlerTimeout:
    "Maximum time that an event handler may run (default 60s; 0 disables the limit). When the timeout expires, the handler and its child processes are terminated.",
  handlerJournal:
    "File in which to persist the history of handler runs across restarts. The file is limited to a few megabytes and is readable only by its owner. Not available in Serf.",
  lbFile:
    "Path to a JSON file that defines the load balancers that the agent keeps in sync with the cluster. To define the load balancers inline instead, use the load_balancer configuration key. Not available in Serf.",
  loadBalancer: "Inline load balancer configuration, in the same format as the -lb file.",
  startJoin:
    "Address of a member to join at startup. If you specify several addresses, at least one join must succeed. If no join succeeds, the agent exits.",
  replayOnJoin: "Replay user events that were sent before this agent joined.",
  retryJoin:
    "Address of a seed node to join. The agent retries until the join succeeds. If the seed later disappears from the cluster, the agent resolves the address again and rejoins. Use exec=COMMAND to read addresses from the output of a shell command. Names that start with an underscore are resolved as SRV records.",
  retryInterval:
    "Maximum delay between -retry-join attempts (default 30s, minimum 1s). The delay increases after each failed attempt until it reaches this value.",
  retryMaxAttempts:
    "Maximum time to keep retrying the -retry-join addresses, expressed as a number of retry intervals. If no join has succeeded by then, the agent exits. If set to 0 (the default), the agent retries indefinitely.",
  profile: "Timing profile for failure detection and gossip (default lan).",
  protocol: "Serf protocol version to use, from 2 to 5 (default 5).",
  compression: "Disable compression of outgoing messages.",
  refusalDetection:
    "Always wait for the full suspicion timeout, even if a member has crashed. By default, a member is declared failed within about a second if it closes its connections and then stops responding. Not available in Serf.",
  isolationCheck:
    "Mark unresponsive members as suspect even if no other member is reachable. By default, an agent that cannot reach any other member assumes that its own network is down and waits longer before declaring members failed. Not available in Serf.",
  serverPings:
    "Disable direct pings from a load balancer to the servers in its pools. By default, a load balancer pings each server every 100ms, so that it stops using an unresponsive host before the cluster has detected the failure. Not available in Serf.",
  serverConnections:
    "Disable the TCP connections that a load balancer keeps open to the servers in its pools. The load balancer uses these connections to detect a crashed agent within milliseconds. Not available in Serf.",
  neighbourConnections:
    "Disable the TCP connections that each agent keeps open to three other members. The agent uses these connections to detect a crash without waiting for the suspicion timeout. Not available in Serf.",
  immediateEvents:
    "Deliver member events with Serf's timing: wait for a quiet second before every event, and for the suspicion timeout before reporting a crash. By default, the first change after a quiet second is delivered immediately, so an agent that crashes and restarts is reported as failed and then joined. Not available in Serf.",
  maxPacketSize:
    "Maximum UDP payload of a gossip or statsd packet in bytes, from 512 to 65507. On every member, set this option to the network's MTU minus 48 bytes (for example, 1232 for an MTU of 1280). Events, queries, responses and tags that do not fit in a packet are rejected. By default, gossip packets are limited to 1405 bytes, as in Serf, and larger query responses rely on IP fragmentation. Not available in Serf.",
  broadcastTimeout:
    "Maximum time to wait for a leave, force-leave or tag change to be broadcast (default 5s, minimum 1s).",
  rpcAddr: "Address to bind the RPC listener to (default 127.0.0.1:7373).",
  rpcAuth: "Token that RPC clients must present to authenticate (default: no authentication).",
  httpAddr:
    "Address to bind the HTTP API to, as HOST:PORT, PORT or unix:/PATH. If only a port is specified, the API binds to 127.0.0.1. The API is disabled by default. Not available in Serf.",
  httpToken:
    "Bearer token required for HTTP requests that change state. If no token is set, these requests are accepted only over a Unix socket.",
  httpHosts:
    "Additional hostnames that browsers may use to reach the HTTP server. The host's own names and names on the local network are always allowed.",
  dnsAddr:
    "Address to bind the DNS server (UDP and TCP) to, as HOST:PORT or PORT. If only a port is specified, the server binds to 127.0.0.1. The DNS server is disabled by default. A name such as web.gossipd resolves to the ready members that have the tag role=web. Not available in Serf.",
  dnsDomain: "Domain under which DNS names are served (default gossipd).",
  dnsDatacenter:
    "Datacenter name that is accepted in Consul-style DNS names such as web.service.dc1.consul (default dc1).",
  dnsTtl: "TTL of DNS responses (default 0, which disables caching).",
  dnsServices:
    'Map of additional DNS service names to member selectors. Selectors use the same syntax as in load balancer pools, for example {"writes": "app=db,role=primary"}.',
  dnsAllow:
    "IP addresses and CIDR ranges, such as 10.0.0.0/8, that are allowed to query the DNS server. By default, queries are accepted from the local host and from private networks.",
  logLevel: "Log level: trace, debug, info, warn or err (default info).",
  logFormat:
    'Log format: text for Serf\'s format, or json for one JSON object per line (default text). Syslog and "gossipd monitor" always use text. Not available in Serf.',
  leaveOnTerminate:
    "Leave the cluster gracefully on SIGTERM (default true; Serf defaults to false).",
  skipLeaveOnInterrupt:
    "Whether to skip the graceful leave and exit immediately on SIGINT (default false).",
  drainTimeout:
    'Maximum time to wait for load balancers to drain this member during a graceful leave (default 6s; 0 disables draining). The load balancers close any connections that are still open after this time, unless the pool sets drain_limit. Any member that has the "balancer" tag is treated as a load balancer. Not available in Serf.',
  reconnectInterval: "Interval between attempts to reconnect to failed members (default 30s).",
  reconnectTimeout:
    "How long a failed member remains in the member list before it is reaped (default 24h).",
  tombstoneTimeout:
    "How long a member that has left remains in the member list before it is reaped (default 24h).",
  disableNameResolution:
    "Log name conflicts instead of resolving them by a majority vote of the members (default false).",
  disableCoordinates: "Disable network coordinates (default false).",
  validateNodeNames:
    "Require node names to contain only letters, digits, dashes and dots, and to be at most 128 characters long (default false).",
  msgpackTimeFormat:
    "This key is accepted for compatibility with Serf. It has no effect because none of the messages contain a timestamp.",
  userEventSizeLimit: "Maximum size of a user event in bytes (default 512, maximum 9216).",
  querySizeLimit: "Maximum size of a query in bytes (default 1024).",
  queryResponseSizeLimit: "Maximum size of a query response in bytes (default 1024).",
  snapshotPath:
    "File in which to persist known members and Lamport clocks, so that the agent can rejoin the cluster after a restart.",
  rejoinAfterLeave: "Rejoin the cluster recorded in the snapshot even after a graceful leave.",
  discover:
    "Name of the cluster to discover with multicast DNS (mDNS). The agent automatically joins other agents on the local network that are configured with the same cluster name.",
  mdnsInterface:
    "Network interface to use for mDNS (default: the value of -iface). If no interface is specified by either option, the agent answers mDNS queries on all interfaces and sends its own queries on the interface that has the default route.",
  mdnsDisableIpv4: "Disable mDNS over IPv4.",
  mdnsDisableIpv6: "Disable mDNS over IPv6.",
  enableSyslog:
    'Send logs to syslog in addition to the normal log output. Messages are tagged "serf".',
  syslogFacility: "Syslog facility, such as LOCAL0 or DAEMON (default LOCAL0).",
  statsiteAddr: "Address (HOST:PORT) of a statsite server to send metrics to over TCP.",
  statsdAddr: "Address (HOST:PORT) of a statsd server to send metrics to over UDP.",
  checkTcp:
    "Address to use for a TCP readiness check, as PORT or HOST:PORT. HOST defaults to 127.0.0.1. The check passes if a connection can be established.",
  checkHttp:
    "Endpoint to use for an HTTP readiness check. The check passes if a GET request returns a status code between 200 and 399.",
  checkExec:
    "Shell command to run as a readiness check. The check passes if the command exits with status 0.",
  checkInterval:
    "Interval between readiness checks (default 1s). Until the application is ready, the interval is capped at 200ms.",
  checkTimeout: "Timeout for each readiness check (default 1s).",
  checkRise:
    "Number of consecutive successful checks required to mark the application as ready (default 1).",
  checkFall:
    "Number of consecutive failed checks required to mark the application as not ready (default 3).",
  restart:
    "Whether to restart the application when it exits: no (default), on-failure or always. The delay between restarts grows exponentially from 0.1s to 30s and is reset once the application has been running for 10s. Use on-failure:N to limit the number of consecutive restarts.",
  stopSignal:
    "Signal used to stop the application, specified by name or number (default TERM). The signal is sent to the application's process group, unless -stop-main-only is set. If the agent itself receives this signal, it starts a graceful shutdown, as it does for TERM and INT.",
  stopMainOnly:
    "Send the stop signal to the application's main process only, so that it can shut down its own workers. Processes that remain after -stop-timeout are still killed.",
  stopDelay:
    "Minimum time that the member remains in the draining state before the stop signal is sent (default 0). Use this option with load balancers that do not acknowledge a drain, such as those managed by Serf handler scripts.",
  stopTimeout:
    "Time to wait after the stop signal before killing the application. The default is 7s minus the time spent draining, with a minimum of 1s. This allows the shutdown to complete within Docker's 10s grace period.",
};

/**
 * The full description of a setting, used by the configuration layers, the help and shell
 * completion.
 */
export type SettingDefinition = {
  [Field in keyof Settings]: Omit<SettingSpec<(typeof settingSpecs)[Field]["kind"]>, "flag"> & {
    readonly field: Field;
    /** The config key, or the flag name if the setting has no key. */
    readonly name: string;
    /**
     * The environment variable. Defaults to `GOSSIPD_` plus the uppercased key, with dots replaced
     * by underscores.
     */
    readonly variable: string;
    /** The flag name without dashes. */
    readonly flag: string | undefined;
    /** The value placeholder shown in the help. Boolean flags have none. */
    readonly placeholder: string | undefined;
    /** An alternative flag for the same setting. */
    readonly alias?: { readonly flag: string; readonly help: string };
    readonly help: string;
  };
}[keyof Settings];

const configDirAlias = {
  flag: "config-dir",
  help: "Directory of configuration files. All files ending in .json are loaded in alphabetical order, except for the -lb file, the keyring file and other files that the agent uses for another purpose.",
};

/** All settings, in the order in which the help lists them. */
export const settingDefinitions = Object.entries(settingSpecs).map(([field, spec]) => {
  const { flag: usage, key: explicitKey, variable: explicitVariable }: AnySettingSpec = spec;
  const [flag, placeholder] = usage?.split(/ (.*)/, 2) ?? [];
  const key = explicitVariable === undefined ? (explicitKey ?? toSnakeCase(field)) : undefined;
  const variable = explicitVariable ?? `GOSSIPD_${key?.toUpperCase().replaceAll(".", "_")}`;
  const alias = field === "configPaths" ? configDirAlias : undefined;
  const names = { field, name: key ?? flag, key, variable, flag, placeholder, alias };
  return { default: zeroValues[spec.kind], ...spec, ...names, help: help[field as keyof Settings] };
}) as unknown as readonly SettingDefinition[];

/**
 * Returns the option whose flag is `name`, ignoring case, leading dashes, and the difference
 * between dashes, underscores and camel case. Users often write a flag's name where a config key,
 * an environment variable or a library option is expected.
 */
export function findSettingByFlag(name: string): SettingDefinition | undefined {
  const normalise = (text: string): string => text.toLowerCase().replace(/[-_]/g, "");
  return settingDefinitions.find(({ alias, flag }) =>
    [flag, alias?.flag].some(
      (known) => known !== undefined && normalise(known) === normalise(name),
    ),
  );
}

/** Formats an option with its flag and its config key, for example `-snapshot (snapshot_path)`. */
export function formatOptionName({ flag, key }: SettingDefinition): string {
  if (flag === undefined) return `${key}`;
  return key === undefined ? `-${flag}` : `-${flag} (${key})`;
}

/** Whether the option's values are shell commands, in which quotes are significant. */
export function isShellCommandSetting({ field }: SettingDefinition): boolean {
  return field === "eventHandlers" || field === "checkExec";
}

/** Converts a value to its configuration file form, with secrets redacted. */
export function toRedactedConfigValue(
  { kind, secret }: SettingDefinition,
  value: unknown,
): unknown {
  if (secret === true && value !== "") return "(hidden)";
  if (kind === "duration" || kind === "limit") return formatDuration(value as number);
  return value instanceof Map ? Object.fromEntries(value) : (value ?? null);
}

function toSnakeCase(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}
