import { minutes, seconds } from "../../base/units.js";
import {
  type ConfigSchema,
  keyWithDefault,
  listDecoder,
  objectDecoder,
  optionalKey,
  requiredKey,
} from "./decode.js";
import {
  booleanDecoder,
  commandLineDecoder,
  durationDecoder,
  durationRangeDecoder,
  enumDecoder,
  executableDecoder,
  filePathDecoder,
  httpUrlDecoder,
  identifierDecoder,
  integerDecoder,
  ipv4CidrDecoder,
  numberDecoder,
  selectorDecoder,
  serverOptionsDecoder,
  singleLineDecoder,
  urlPathDecoder,
  withBooleanToggle,
  withFalseToDisable,
} from "./decoders.js";

// Defines every config key with its range, default and description. The reference in handlers/lb is
// generated from these tables.

/** Maximum number of balancers per config file, and of pools per balancer. */
export const maxBalancers = 64;
const maxPools = 256;

/**
 * Upper bound on servers per pool. HAProxy allocates memory for each server, about 38 MB per 5,000.
 */
const serverLimit = 10_000;

const tag = singleLineDecoder("a tag name");
const fraction = numberDecoder("a fraction of the pool", 0, 1);

/** Health check keys. `path` applies only if `type` is "http". */
export const healthCheckKeys = {
  type: keyWithDefault(enumDecoder("http", "tcp"), "http").describe(
    "Health check type. `http` passes on any response to a GET with a status below 500, or on a non-HTTP response. `tcp` passes if the connection is accepted, so it does not detect a hung process. Use `tcp` for services that do not respond to a GET, such as PostgreSQL. With `http`, the balancer relies on gossip alone for such services.",
  ),
  path: keyWithDefault(urlPathDecoder, "/").describe("Path requested by the HTTP health check."),
  timeout: keyWithDefault(durationDecoder(10, minutes(1)), 200).describe(
    "Timeout for each attempt. A service that takes longer is treated as unresponsive, even when its member has just joined, so choose a path that responds quickly.",
  ),
  tries: keyWithDefault(integerDecoder("a number of attempts", 1, 10), 2).describe(
    "Number of attempts that must fail before the service is considered down.",
  ),
};

export const exclusivePoolKeys = {
  epochTag: keyWithDefault(tag, "role_epoch").describe(
    "Tag that holds the primary's epoch. If several members match, the one with the highest epoch receives traffic. If the epochs are tied or missing, the current primary is kept.",
  ),
  noPrimary: keyWithDefault(enumDecoder("hold", "refuse"), "refuse").describe(
    "What to do when no member matches: `hold` keeps the last primary unless its service is unresponsive; `refuse` empties the pool.",
  ),
};

export const poolKeys = {
  name: optionalKey(identifierDecoder("a name"), "the first value in `members`").describe(
    "Pool name, unique within the balancer. It appears in the marker lines (`# gossipd begin NAME`) and is the name of the HAProxy backend.",
  ),
  select: requiredKey(selectorDecoder).describe(
    'Tag selector for the pool\'s members. For example, `role=web,zone in (a|b),!lb=off,app` matches members whose role is "web", whose zone is "a" or "b", whose lb tag is not "off", and that have an app tag.',
    "members",
  ),
  port: optionalKey(
    integerDecoder("a port", 1, 65_535),
    "members without the tag are rejected",
  ).describe("Service port for members that lack the tag named by `port_tag`."),
  portTag: keyWithDefault(tag, "port").describe("Tag that holds a member's service port."),
  addressTag: keyWithDefault(tag, "lb_addr").describe(
    "Tag that holds a member's service IP address, if it differs from the gossip address.",
  ),
  weight: keyWithDefault(integerDecoder("a weight", 0, 256), 100).describe(
    "Weight for members that lack the tag named by `weight_tag`.",
  ),
  weightTag: keyWithDefault(tag, "weight").describe("Tag that holds a member's weight (0 to 256)."),
  requiredTags: keyWithDefault(listDecoder(tag, 0, 32), []).describe(
    "Tags that every member of the pool must have. A member is rejected if any of these tags is missing, is longer than 256 characters, or contains whitespace, quotes or other unsafe characters. List the tags that your template prints, so that one bad member cannot make rendering fail for the whole pool.",
  ),
  includeSelf: keyWithDefault(booleanDecoder, false).describe(
    "Allow the member that runs the balancer to be a server in the pool.",
  ),
  maxServers: keyWithDefault(integerDecoder("a number of servers", 1, serverLimit), 1_000).describe(
    "Maximum number of servers. Members are sorted by name, and those over the limit are rejected.",
  ),
  exclusive: keyWithDefault(
    withBooleanToggle(objectDecoder(exclusivePoolKeys)),
    undefined,
  ).describe(
    "Send traffic to at most one member, such as a database primary. Set to `true` or to an object with `epoch_tag` and `no_primary`.",
  ),
  serverOptions: optionalKey(
    serverOptionsDecoder,
    "for HAProxy, the options shared by the servers in the managed block, or else by the other servers in its section",
  ).describe("Options appended verbatim to each server line, for example `check inter 1s`."),
  onSuspect: keyWithDefault(enumDecoder("drain", "weight", "out", "none"), "drain").describe(
    "Action for a suspect member. `drain` stops new requests. `weight` reduces its weight to a tenth. `out` stops new requests and closes its sessions. This fails over fastest, but a false suspicion then drops requests that the proxy cannot retry. `none` does nothing.",
  ),
  maxSuspects: keyWithDefault(fraction, 0.25).describe(
    "Maximum fraction of the pool that can be taken out of rotation on suspicion. At least one server always remains.",
  ),
  probe: keyWithDefault(
    withFalseToDisable(objectDecoder(healthCheckKeys)),
    collectDefaults(healthCheckKeys),
  ).describe(
    "Health check that confirms a suspicion or failure: the server is removed only if the balancer cannot reach its service either. Set to `false` to rely on gossip alone.",
  ),
  drainLimit: keyWithDefault(durationDecoder(0, minutes(60)), seconds(10)).describe(
    "Maximum time to wait for in-flight requests on a draining server before closing its sessions.",
  ),
};

export const reloadThrottleKeys = {
  quiet: keyWithDefault(durationDecoder(0, minutes(10)), 50).describe(
    "Debounce period: changes are applied once no further change has arrived for this long.",
  ),
  maxDelay: keyWithDefault(durationDecoder(0, minutes(10)), 500).describe(
    "Maximum time that debouncing can delay a change.",
  ),
  reloadGap: keyWithDefault(durationDecoder(0, minutes(60)), seconds(5)).describe(
    "Minimum time between reloads. Changes made through the runtime API are not delayed.",
  ),
  maxLingering: keyWithDefault(integerDecoder("a number of processes", 1, 1_000), 5).describe(
    "Postpone reloads while at least this many old workers are still finishing connections.",
  ),
  reloadPatience: keyWithDefault(durationDecoder(0, minutes(60)), seconds(10)).describe(
    "Maximum time that `max_lingering` can postpone a reload.",
  ),
  retry: keyWithDefault(durationRangeDecoder(durationDecoder(10, minutes(60))), [
    seconds(1),
    seconds(30),
  ]).describe(
    "Initial and maximum delay between retries after a failure. The delay doubles after each attempt.",
  ),
};

export const poolSafeguardKeys = {
  keepShare: keyWithDefault(fraction, 0.5).describe(
    "Panic threshold. If failures would shrink the pool below this fraction of its recent peak size, the failed servers are kept. Members that leave gracefully are still removed.",
  ),
  window: keyWithDefault(durationDecoder(seconds(1)), minutes(10)).describe(
    "Period over which the peak pool size is measured.",
  ),
  minServers: keyWithDefault(integerDecoder("a number of servers", 0, serverLimit), 1).describe(
    "Minimum number of servers to keep when members fail.",
  ),
  allowEmpty: keyWithDefault(booleanDecoder, false).describe(
    "Allow a pool to become empty when all its members have left.",
  ),
  disputeLimit: keyWithDefault(durationDecoder(0), minutes(5)).describe(
    "Maximum time to keep a failed member whose service still passes every health check.",
  ),
};

export const flapDampingKeys = {
  halfLife: keyWithDefault(durationDecoder(seconds(1)), seconds(20)).describe(
    "Half-life of the flap penalty. Each failure, and each return after an absence, adds 1 to a member's penalty.",
  ),
  suppress: keyWithDefault(numberDecoder("a penalty", 0.1, 1_000), 3).describe(
    "Penalty at which a flapping member is taken out of rotation.",
  ),
  reuse: keyWithDefault(numberDecoder("a penalty", 0.01, 1_000), 1).describe(
    "Penalty at which a suppressed member returns to rotation.",
  ),
  ceiling: keyWithDefault(numberDecoder("a penalty", 0.1, 1_000_000), 8).describe(
    "Maximum penalty. With the defaults, a member is suppressed for at most one minute after its last flap.",
  ),
};

function collectDefaults<T>(shape: ConfigSchema<T>): T {
  const pairs = Object.entries<ConfigSchema<T>[keyof T]>(shape);
  return Object.fromEntries(pairs.map(([field, key]) => [field, key.fallback?.()])) as T;
}

/** Keys that are common to all kinds of proxy. */
export const balancerKeys = {
  name: optionalKey(identifierDecoder("a name"), "its `kind`").describe(
    "Balancer name, shown in status output and logs. Make it unique in the cluster to address this balancer individually.",
  ),
  file: requiredKey(filePathDecoder("the path of the proxy config file")).describe(
    "Proxy config file that the balancer manages.",
    "config",
  ),
  template: optionalKey(
    filePathDecoder("the path of a template"),
    "only the managed blocks are written",
  ).describe("LiquidJS template that generates the whole config file."),
  pools: requiredKey(listDecoder(objectDecoder(poolKeys), 1, maxPools)).describe(
    "Server pools to manage in the config file.",
  ),
  governor: keyWithDefault(
    objectDecoder(reloadThrottleKeys),
    collectDefaults(reloadThrottleKeys),
  ).describe("Debounce and reload throttle settings."),
  guard: keyWithDefault(
    objectDecoder(poolSafeguardKeys),
    collectDefaults(poolSafeguardKeys),
  ).describe("Safeguards against removing too many servers."),
  damping: keyWithDefault(
    withFalseToDisable(objectDecoder(flapDampingKeys)),
    collectDefaults(flapDampingKeys),
  ).describe("Flap damping settings, or `false` to disable damping."),
  checkTimeout: keyWithDefault(durationDecoder(100, minutes(10)), seconds(10)).describe(
    "Timeout for config validation. A validation that times out is killed and counts as a failure.",
  ),
  reloadTimeout: keyWithDefault(durationDecoder(100, minutes(10)), seconds(10)).describe(
    "Timeout for a reload.",
  ),
  dryRun: keyWithDefault(booleanDecoder, false).describe(
    "Report planned changes in the status and log without writing or applying them.",
  ),
  backups: keyWithDefault(integerDecoder("a number of files", 1, 100), 5).describe(
    "Number of known-good config files to keep in `state_dir`.",
  ),
};

const haproxyKeys = {
  binary: optionalKey(
    executableDecoder("a path or a command name"),
    "the binary of the running HAProxy, or else `haproxy`",
  ).describe("HAProxy binary used to validate the config."),
  socket: optionalKey(
    filePathDecoder("the path of a socket"),
    "the `stats socket` in the config file",
  ).describe("Path of the runtime API socket, which must have `level admin`."),
  masterSocket: optionalKey(
    filePathDecoder("the path of a socket"),
    "taken from HAProxy's command line, unless `pid_file` is set",
  ).describe("Path of the master socket (HAProxy's `-S` argument), used for reloads."),
  pidFile: optionalKey(
    filePathDecoder("the path of a file"),
    "the running HAProxy that uses the config file, or else the file's `pidfile`",
  ).describe(
    "PID file of the HAProxy master, used to reload with SIGUSR2 when there is no master socket.",
  ),
  mode: keyWithDefault(enumDecoder("auto", "slots", "dynamic", "reload"), "auto").describe(
    "How server changes are applied. `slots` fills pre-declared server lines through the runtime API. `dynamic` uses `add server`. `reload` reloads HAProxy for every change. `auto` picks the best mode for the HAProxy version.",
  ),
  slots: keyWithDefault(integerDecoder("a number of slots", 1, serverLimit), 8).describe(
    "Initial number of free slots in a pool, and the number added when they run out.",
  ),
  stateFile: optionalKey(
    filePathDecoder("the path of a file"),
    "the `server-state-file` in the config file",
  ).describe("File that preserves server state across reloads."),
  allowBindChanges: keyWithDefault(booleanDecoder, false).describe(
    "Allow reloads that change `bind` lines. If a new address is already in use, HAProxy refuses connections for about two seconds.",
  ),
  socketTimeout: keyWithDefault(durationDecoder(10, minutes(1)), seconds(2)).describe(
    "Timeout for responses on the runtime and master sockets.",
  ),
};

const nginxKeys = {
  binary: optionalKey(
    executableDecoder("a path or a command name"),
    "the binary of the running nginx, or else `nginx`",
  ).describe("nginx binary used to validate the config."),
  mainFile: optionalKey(
    filePathDecoder("the path of a file"),
    "`config`, or else the main config file of the running nginx",
  ).describe("Main nginx config file. Set this if `config` is an included file."),
  pidFile: optionalKey(
    filePathDecoder("the path of a file"),
    "the running nginx that uses the config file, or else the `pid` in its main config file",
  ).describe("PID file of the nginx master."),
  generation: optionalKey(httpUrlDecoder, "none").describe(
    'URL of a location that reports which config nginx is running. The location block must contain the lines "# gossipd begin generation" and "# gossipd end generation".',
  ),
};

const commandKeys = {
  check: optionalKey(commandLineDecoder, "no validation").describe(
    "Command that validates a config file, as a list of arguments. `%f` is replaced with the file's path. No shell is used.",
  ),
  reload: requiredKey(commandLineDecoder).describe(
    'Command that reloads the proxy, as a list of arguments such as `["nginx", "-s", "reload"]`.',
  ),
  confirm: optionalKey(commandLineDecoder, "only the exit status of `reload` is checked").describe(
    "Command that exits with status 0 once the proxy is running the new config.",
  ),
  line: keyWithDefault(singleLineDecoder("a server line"), "server %n %h weight %w").describe(
    "Format of each server line in the managed block: `%n` is the member name, `%a` the address, `%p` the port, `%w` the weight and `%h` address:port.",
  ),
  emptyLine: keyWithDefault(singleLineDecoder("a line", { empty: true }), "").describe(
    "Line written to the managed block when the pool has no servers. If empty, no line is written.",
  ),
};

/** Additional balancer keys for each kind of proxy. */
export const keysByProxyKind = { haproxy: haproxyKeys, nginx: nginxKeys, command: commandKeys };

export const virtualIpKeys = {
  address: requiredKey(ipv4CidrDecoder).describe(
    "Virtual IP in CIDR notation. Balancers with the same address share it; balancers with different addresses are independent.",
  ),
  interface: optionalKey(
    identifierDecoder("an interface"),
    "the interface whose subnet contains the address",
  ).describe("Network interface to assign the address to."),
  port: requiredKey(integerDecoder("a port", 1, 65_535)).describe(
    "Port that the proxy listens on. The `bind` line must use a wildcard address, so that the proxy accepts connections on both the virtual IP and the host's own address. Standby balancers check this port.",
  ),
  checkPath: optionalKey(
    urlPathDecoder,
    "a TCP check, which does not detect a hung process",
  ).describe(
    "Path for an HTTP check that the proxy answers itself, such as HAProxy's `monitor-uri`. Any status below 500 passes.",
  ),
  checkInterval: keyWithDefault(durationDecoder(50, minutes(1)), 250).describe(
    "Interval between checks. The next standby takes over after two consecutive checks fail on both the virtual IP and the active node's own address.",
  ),
  checkTimeout: keyWithDefault(durationDecoder(10, minutes(1)), 200).describe(
    "Timeout for each check.",
  ),
  holdDown: keyWithDefault(durationDecoder(0, minutes(10)), seconds(2)).describe(
    "How long a balancer stays at the lowest priority after it unexpectedly loses the virtual IP. The time doubles with each loss within 5 minutes, up to 1 minute.",
  ),
};

/** Top-level keys, except for `balancers`. */
export const lbTopLevelKeys = {
  stateDir: keyWithDefault(
    filePathDecoder("the path of a directory"),
    "/var/lib/gossipd/lb",
  ).describe("Directory for config backups, saved state and the status file."),
  interval: keyWithDefault(durationDecoder(seconds(1)), seconds(30)).describe(
    "Interval between periodic full syncs.",
  ),
  watchInterval: keyWithDefault(durationDecoder(100), seconds(1)).describe(
    "Interval between checks for proxy restarts and server drift. If there are more than 100 servers and all are ready, drift is checked less often: every 10s for 1,000 servers.",
  ),
  settleTime: keyWithDefault(durationDecoder(0, minutes(10)), seconds(1)).describe(
    "How long membership must be stable after start-up before the balancer writes its first change.",
  ),
  settleLimit: keyWithDefault(durationDecoder(0, minutes(60)), seconds(10)).describe(
    "Maximum time to wait for stable membership at start-up. The limit applies only if the agent has joined the cluster.",
  ),
  trackFile: optionalKey(filePathDecoder("the path of a file"), "none").describe(
    "File to write for keepalived's `track_file`. It contains -254 (FAULT) while a proxy is unreachable, 20 after `gossipd lb prefer` selects this node, -20 while the node is draining or in maintenance, and 0 otherwise.",
  ),
  virtualIp: optionalKey(objectDecoder(virtualIpKeys), "none").describe(
    "Settings for a virtual IP that fails over between balancers without keepalived.",
  ),
};
