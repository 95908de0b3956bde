import { formatDuration } from "../../base/duration.js";
import type { Millis } from "../../base/units.js";
import type { ValueHint } from "../../base/value-hint.js";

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
   * Omitted if it equals the kind's entry in {@link zeroValues}, which is always the case for lists
   * and tags.
   */
  readonly default?: KindValues[Kind];
  /** The kind of value expected, if it is more specific than a string. */
  readonly value?: ValueHint;
  /** The value is never displayed and is not inherited by handlers. */
  readonly secret?: true;
  /** The setting is applied on SIGHUP. Changing any other setting requires a restart. */
  readonly reloadable?: true;
  /**
   * The setting applies only to `gossipd run`. Other agents accept it from files and the
   * environment, but ignore it.
   */
  readonly runOnly?: true;
  /** The flag sets the inverse of the setting. */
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
  broadcastTimeout: { kind: "duration", flag: "broadcast-timeout DURATION", default: 5_000 },
  rpcAddr: { kind: "text", flag: "rpc-addr ADDR", default: "127.0.0.1:7373", value: "address" },
  rpcAuth: { kind: "text", secret: true },
  httpAddr: { kind: "list", flag: "http-addr ADDR", value: "address" },
  httpToken: { kind: "text", secret: true },
  httpHosts: { kind: "list", value: "address" },
  dnsAddr: { kind: "list", flag: "dns-addr ADDR", value: "address" },
  dnsDomain: { kind: "text", default: "gossipd", reloadable: true },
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
  bind: "Address to bind the gossip listeners (TCP and UDP) to: host, host:port, [v6] or [v6]:port. The port is 7946 if not given. Default 0.0.0.0:7946.",
  interface:
    "Network interface to bind to. Without a bind address, its first address that is not link-local is taken; with one, the interface must own it.",
  advertise:
    "Address to advertise to the other members. If all addresses are listened on, the one on the way to those to join is taken, else a private one. The port is the bind port if not given.",
  configPaths:
    "JSON file to read configuration from. Can be mixed with -config-dir; later ones win.",
  nodeName: "Name of this member, unique in the cluster. Default: the host name.",
  tags: "Tag to attach to this member.",
  role: "Deprecated: the same as -tag role=ROLE.",
  tagsFile:
    "File that keeps the tags across restarts; it is rewritten when tags change. Tags may then not be given in any other way.",
  encryptKey:
    "Key that encrypts the gossip: 16, 24 or 32 bytes in base64, the same on all members.",
  keyringFile:
    "JSON list of base64 keys; the first one encrypts, all decrypt. Cannot be combined with -encrypt.",
  eventHandlers:
    "Shell command to run when events occur, for all events or those of a filter, or when a list of members has changed; see below.",
  handlerTimeout:
    "How long an event handler may run before it is terminated with all its children. Default 60s; 0 is no limit.",
  handlerJournal:
    "File that keeps the record of handler runs across restarts, of at most a few megabytes and readable by the owner alone. Not in Serf.",
  lbFile:
    "JSON file that says which load balancers are kept in step with the members; the same as the key load_balancer of the agent's own file. Not in Serf.",
  loadBalancer: "The load balancers that are kept in step with the members, as an object; see -lb.",
  startJoin: "Member to join at the start; the agent exits if none can be joined.",
  replayOnJoin: "Deliver the user events that happened before a join.",
  retryJoin:
    "Member to join, tried until it succeeds. Looked up and tried again whenever it is missing later. exec=COMMAND runs a shell command that prints addresses; a name that begins with _ stands for its SRV records.",
  retryInterval:
    "Longest time between two tries of -retry-join; the first come faster. Default 30s, at least 1s.",
  retryMaxAttempts:
    "After so many -retry-interval in which no -retry-join could be reached the agent exits. Default 0: never.",
  profile: "Timing of the failure detector and the gossip. Default lan.",
  protocol: "Serf protocol version to speak, 2 to 5. Default 5.",
  compression: "Do not compress what is sent.",
  refusalDetection:
    "Wait for members whose hosts refuse connections as long as for silent ones. Otherwise they are declared failed as soon as others find them so, too. Not in Serf.",
  isolationCheck:
    "Suspect silent members also while nobody at all is heard. Otherwise it is taken for our own fault, and they are given more time. Not in Serf.",
  broadcastTimeout:
    "How long leave, force-leave and tag changes wait until they were sent. Default 5s, at least 1s.",
  rpcAddr: "Address to bind the RPC listener to. Default 127.0.0.1:7373.",
  rpcAuth: "Token that RPC clients must send.",
  httpAddr:
    "Address to serve HTTP at: host:port, a port alone for 127.0.0.1, or unix:/path. Off if not given. Not in Serf.",
  httpToken:
    "Token that HTTP clients must send, as a bearer, for what changes anything. Without one that is only possible over a Unix socket.",
  httpHosts:
    "Names by which browsers may call the HTTP server, beside those of this machine and its network.",
  dnsAddr:
    "Address to answer DNS at, by UDP and TCP: host:port, or a port alone for 127.0.0.1. Then web.gossipd has the addresses of the ready members of role web. Off if not given. Not in Serf.",
  dnsDomain: "Domain under which the members have their names. Default gossipd.",
  dnsTtl: "How long others may remember what DNS answers. Default 0: not at all.",
  dnsServices:
    'More names in DNS, each with a selector as pools of balancers have it: {"writes": "app=db,role=primary"}.',
  dnsAllow:
    "Addresses and networks, such as 10.0.0.0/8, that are answered by DNS. Default: this machine and private networks.",
  logLevel: "trace, debug, info, warn or err. Default info.",
  leaveOnTerminate: "Leave the cluster gracefully on SIGTERM. Serf's default is false.",
  skipLeaveOnInterrupt: "Stop at once on SIGINT.",
  drainTimeout:
    "How long a graceful leave waits until the load balancers of the cluster, members with a tag balancer, send no requests here any more. Default 6s; 0 is not at all. Not in Serf.",
  reconnectInterval: "Time between two attempts to reach a failed member.",
  reconnectTimeout: "How long a failed member is remembered.",
  tombstoneTimeout: "How long a member that left is remembered.",
  disableNameResolution:
    "Do not let the members vote on who stays when another member uses our name; only warn.",
  disableCoordinates: "Do not compute network coordinates.",
  validateNodeNames: "Allow only letters, digits, dashes and dots in names, at most 128.",
  msgpackTimeFormat: "Accepted because Serf does; no message carries a time.",
  userEventSizeLimit: "Longest user event in bytes, at most 9216.",
  querySizeLimit: "Longest query in bytes.",
  queryResponseSizeLimit: "Longest response to a query in bytes.",
  snapshotPath: "File that keeps members and clocks across restarts.",
  rejoinAfterLeave: "Rejoin the cluster of the snapshot even after a leave.",
  discover:
    "Name of a cluster of which members are found in the local network, by multicast DNS, and joined.",
  mdnsInterface:
    "Network interface for multicast DNS. Default: that of -iface, else all to answer on and that of the default route to ask on.",
  mdnsDisableIpv4: "No multicast DNS over IPv4.",
  mdnsDisableIpv6: "No multicast DNS over IPv6.",
  enableSyslog: "Send the log to syslog as well, under the name serf.",
  syslogFacility: "Facility for syslog, such as LOCAL0 or DAEMON. Default LOCAL0.",
  statsiteAddr: "Address, host:port, of a statsite server that is sent metrics over TCP.",
  statsdAddr: "Address, host:port, of a statsd server that is sent metrics over UDP.",
  checkTcp:
    "The application is ready when a TCP connection to this port is accepted. HOST is 127.0.0.1 if not given.",
  checkHttp: "The application is ready when this is answered with a status of 200 to 399.",
  checkExec: "The application is ready when this shell command ends with 0.",
  checkInterval:
    "Time between two checks; until the application is ready 200ms if that is less. Default 1s.",
  checkTimeout: "A check that takes longer has failed. Default 1s.",
  checkRise: "So many checks that passed in a row make the application ready. Default 1.",
  checkFall: "So many checks that failed in a row take that back. Default 3.",
  restart:
    "Whether an application that ended by itself is started again: after 0.1s, then after rests that double up to 30s; 10s of life begin anew. N is how often in a row. Default no.",
  stopSignal:
    "What the application and all in its process group are told to end by, a name or number. Sent to gossipd it ends both, as TERM and INT do. Default TERM.",
  stopDelay:
    "So long the member says draining at least before the application is told to end: for balancers that follow but do not acknowledge, such as Serf's scripts. Default 0.",
  stopTimeout:
    "After so long an application that was told to end is killed. Default: what the drain leaves of 7s, at least 1s, which fits into the 10s that Docker gives.",
};

/**
 * The full description of a setting, used by the configuration layers, the help and shell
 * completion.
 */
export type SettingOption = {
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
  help: "Directory of which every file that ends in .json is read, in alphabetical order.",
};

/** All settings, in the order in which the help lists them. */
export const options = Object.entries(settingSpecs).map(([field, spec]) => {
  const { flag: usage, key: explicitKey, variable: explicitVariable }: AnySettingSpec = spec;
  const [flag, placeholder] = usage?.split(/ (.*)/, 2) ?? [];
  const key = explicitVariable === undefined ? (explicitKey ?? toSnakeCase(field)) : undefined;
  const variable = explicitVariable ?? `GOSSIPD_${key?.toUpperCase().replaceAll(".", "_")}`;
  const alias = field === "configPaths" ? configDirAlias : undefined;
  const names = { field, name: key ?? flag, key, variable, flag, placeholder, alias };
  return { default: zeroValues[spec.kind], ...spec, ...names, help: help[field as keyof Settings] };
}) as unknown as readonly SettingOption[];

/** Whether the option's values are shell commands, in which quotes are significant. */
export function isCommandOption({ field }: SettingOption): boolean {
  return field === "eventHandlers" || field === "checkExec";
}

/** Converts a value to its configuration file form, with secrets redacted. */
export function toDisplayValue({ kind, secret }: SettingOption, value: unknown): unknown {
  if (secret === true && value !== "") return "(hidden)";
  if (kind === "duration" || kind === "limit") return formatDuration(value as number);
  return value instanceof Map ? Object.fromEntries(value) : (value ?? null);
}

function toSnakeCase(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}
