import { minutes, seconds } from "../../base/units.js";
import { type ConfigSchema, list, object, optional, required, withDefault } from "./decode.js";
import {
  argv,
  booleanValue,
  duration,
  durationRange,
  executable,
  filePath,
  httpUrl,
  identifier,
  integer,
  ipv4Prefix,
  numberInRange,
  oneOf,
  orBoolean,
  orFalse,
  selector,
  serverOptions,
  singleLine,
  urlPath,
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

const tag = singleLine("the name of a tag");
const fraction = numberInRange("a share of the pool", 0, 1);

/** Health check keys. `path` applies only if `type` is "http". */
export const probeKeys = {
  type: withDefault(oneOf("http", "tcp"), "http").describe(
    "`http`: the service answers a GET with a status below 500, or answers what is no HTTP. `tcp`: it takes a connection, which a process that hangs does as well. A service that says nothing to a GET, as PostgreSQL, needs the latter: otherwise suspicion and failure count alone.",
  ),
  path: withDefault(urlPath, "/").describe("What is asked for by HTTP."),
  timeout: withDefault(duration(10, minutes(1)), 200).describe(
    "How long one try may take. A service whose path takes longer counts as one that does not answer, also when it is new: name one that is answered at once.",
  ),
  tries: withDefault(integer("a number of tries", 1, 10), 2).describe(
    "So many tries have to fail.",
  ),
};

export const exclusiveKeys = {
  epochTag: withDefault(tag, "role_epoch").describe(
    "Of several that match, the one with the highest number in this tag is served. Where they are equal or have none, the present one stays.",
  ),
  noPrimary: withDefault(oneOf("hold", "refuse"), "refuse").describe(
    "When no member matches: `hold` keeps the last one unless its service is silent, `refuse` serves none.",
  ),
};

export const poolKeys = {
  name: optional(identifier("a name"), "the first value in `members`").describe(
    "Unique in the balancer. The markers bear it, `# gossipd begin NAME`, and so does HAProxy's backend.",
  ),
  select: required(selector).describe(
    'Which members belong to the pool, by their tags: `role=web,zone in (a|b),!lb=off,app` means that role is "web", zone "a" or "b", lb not "off", and that there is an app.',
    "members",
  ),
  port: optional(integer("a port", 1, 65_535), "members without the tag are refused").describe(
    "The port of members without the tag `port_tag`.",
  ),
  portTag: withDefault(tag, "port").describe("The tag with the port of a member's service."),
  addressTag: withDefault(tag, "lb_addr").describe(
    "The tag with the IP address of a member's service, if it is not the member's own.",
  ),
  weight: withDefault(integer("a weight", 0, 256), 100).describe(
    "The weight of members without the tag `weight_tag`.",
  ),
  weightTag: withDefault(tag, "weight").describe("The tag with the weight of a member, 0 to 256."),
  requiredTags: withDefault(list(tag, 0, 32), []).describe(
    "Tags that the template prints. A member that lacks one, or has one that is not one printable word of at most 256 characters without quotes and the like, is refused; without this a template that prints it fails for all.",
  ),
  includeSelf: withDefault(booleanValue, false).describe(
    "Whether the balancer's own member may be a server.",
  ),
  maxServers: withDefault(integer("a number of servers", 1, serverLimit), 1_000).describe(
    "More are refused, the last by name first.",
  ),
  exclusive: withDefault(orBoolean(object(exclusiveKeys)), undefined).describe(
    "At most one member is served, such as the primary of a database: `true`, or an object with the keys below.",
  ),
  serverOptions: optional(
    serverOptions,
    "with HAProxy what the servers of the block, or else the others of its section, have in common",
  ).describe("What follows address and weight on each server line, as it is: `check inter 1s`."),
  onSuspect: withDefault(oneOf("drain", "weight", "out", "none"), "drain").describe(
    "What happens to a member that is suspected: no new requests (`drain`), a tenth of its weight, no new requests and an end of its sessions (`out`: the soonest for clients whose requests the proxy may repeat, a loss for all others if the suspicion is false), or nothing.",
  ),
  maxSuspects: withDefault(fraction, 0.25).describe(
    "The share of the pool that suspicion may take out; one server is always left.",
  ),
  probe: withDefault(orFalse(object(probeKeys)), collectDefaults(probeKeys)).describe(
    "Suspicion and failure count only if the service does not answer the balancer either. `false`: they count alone.",
  ),
  drainLimit: withDefault(duration(0, minutes(60)), seconds(10)).describe(
    "Requests under way on a draining server are ended then.",
  ),
};

export const governorKeys = {
  quiet: withDefault(duration(0, minutes(10)), 50).describe(
    "A change is acted on when nothing more has happened for so long,",
  ),
  maxDelay: withDefault(duration(0, minutes(10)), 500).describe(
    "and at the latest so long after it.",
  ),
  reloadGap: withDefault(duration(0, minutes(60)), seconds(5)).describe(
    "Between two reloads at least. What goes through the runtime socket does not wait.",
  ),
  maxLingering: withDefault(integer("a number of processes", 1, 1_000), 5).describe(
    "No reload while so many processes of earlier reloads still serve their last connections,",
  ),
  reloadPatience: withDefault(duration(0, minutes(60)), seconds(10)).describe(
    "unless it has waited for so long.",
  ),
  retry: withDefault(durationRange(duration(10, minutes(60))), [seconds(1), seconds(30)]).describe(
    "Waits between tries after a failure: the first, doubled each time up to the second.",
  ),
};

export const guardKeys = {
  keepShare: withDefault(fraction, 0.5).describe(
    "Failures that would leave less than this share of the recent maximum are held: the servers stay. Members that leave are not held.",
  ),
  window: withDefault(duration(seconds(1)), minutes(10)).describe(
    "How far back the recent maximum goes.",
  ),
  minServers: withDefault(integer("a number of servers", 0, serverLimit), 1).describe(
    "Failures never leave fewer servers than this.",
  ),
  allowEmpty: withDefault(booleanValue, false).describe(
    "Whether a pool may become empty when all its members left.",
  ),
  disputeLimit: withDefault(duration(0), minutes(5)).describe(
    "How long a failed member is kept whose service has answered the probe at every time.",
  ),
};

export const dampingKeys = {
  halfLife: withDefault(duration(seconds(1)), seconds(20)).describe(
    "Each failure, and each time that a member was away and is back, adds 1 to its penalty, which halves in this time.",
  ),
  suppress: withDefault(numberInRange("a penalty", 0.1, 1_000), 3).describe(
    "From this penalty on the member is held out,",
  ),
  reuse: withDefault(numberInRange("a penalty", 0.01, 1_000), 1).describe(
    "until it is back at this one.",
  ),
  ceiling: withDefault(numberInRange("a penalty", 0.1, 1_000_000), 8).describe(
    "A penalty is never higher. By default no hold lasts longer than a minute.",
  ),
};

function collectDefaults<T>(shape: ConfigSchema<T>): T {
  const pairs = Object.entries<ConfigSchema<T>[keyof T]>(shape);
  return Object.fromEntries(pairs.map(([field, key]) => [field, key.fallback?.()])) as T;
}

/** Keys that are common to all kinds of proxy. */
export const balancerKeys = {
  name: optional(identifier("a name"), "its `kind`").describe(
    "Unique in the cluster if you mean to ask for it: the status, the log and other members call it so.",
  ),
  file: required(filePath("the path of the proxy's configuration")).describe(
    "The configuration file of the proxy that is kept right.",
    "config",
  ),
  template: optional(
    filePath("the path of a template"),
    "only what stands between the markers is written",
  ).describe("A LiquidJS template of the whole file."),
  pools: required(list(object(poolKeys), 1, maxPools)).describe(
    "The pools of servers in it, one or more.",
  ),
  governor: withDefault(object(governorKeys), collectDefaults(governorKeys)).describe(
    "When changes are acted on, as an object.",
  ),
  guard: withDefault(object(guardKeys), collectDefaults(guardKeys)).describe(
    "What is never taken out, as an object.",
  ),
  damping: withDefault(orFalse(object(dampingKeys)), collectDefaults(dampingKeys)).describe(
    "How members that flap are held out, as an object; `false`: they are not.",
  ),
  checkTimeout: withDefault(duration(100, minutes(10)), seconds(10)).describe(
    "How long the proxy's checker may take before it is ended, which counts as a failure.",
  ),
  reloadTimeout: withDefault(duration(100, minutes(10)), seconds(10)).describe(
    "How long a reload may take before it counts as failed.",
  ),
  dryRun: withDefault(booleanValue, false).describe(
    "Write and apply nothing, only say in status and log what would be done.",
  ),
  backups: withDefault(integer("a number of files", 1, 100), 5).describe(
    "How many earlier good files are kept in `state_dir`.",
  ),
};

const haproxyKeys = {
  binary: optional(
    executable("a path, or a name in the PATH"),
    "that of the HAProxy that runs, or else `haproxy`",
  ).describe("The program that checks the file."),
  socket: optional(filePath("the path of a socket"), "the `stats socket` of the file").describe(
    "The runtime socket, with level admin.",
  ),
  masterSocket: optional(
    filePath("the path of a socket"),
    "what HAProxy was started with, unless `pid_file` is given",
  ).describe(
    "The socket of the master process, which reloads: what follows `-S` in HAProxy's command line.",
  ),
  pidFile: optional(
    filePath("the path of a file"),
    "the HAProxy that is seen to load the file, or else its `pidfile`",
  ).describe(
    "The file with the master's process id, to reload by SIGUSR2 when there is no master socket.",
  ),
  mode: withDefault(oneOf("auto", "slots", "dynamic", "reload"), "auto").describe(
    "`slots`: servers come and go in lines that are declared beforehand. `dynamic`: by `add server`. `reload`: every change is a reload. `auto`: what the version does best.",
  ),
  slots: withDefault(integer("a number of slots", 1, serverLimit), 8).describe(
    "Free slots of a pool at first, and how many are added when they run out.",
  ),
  stateFile: optional(
    filePath("the path of a file"),
    "the `server-state-file` of the file",
  ).describe("Where the state of servers is kept over a reload."),
  allowBindChanges: withDefault(booleanValue, false).describe(
    "Whether a change of `bind` lines may be loaded: if an address is taken, HAProxy is away for two seconds.",
  ),
  socketTimeout: withDefault(duration(10, minutes(1)), seconds(2)).describe(
    "How long an answer on a socket may take.",
  ),
};

const nginxKeys = {
  binary: optional(
    executable("a path, or a name in the PATH"),
    "that of the nginx that runs, or else `nginx`",
  ).describe("The program that checks the file."),
  mainFile: optional(
    filePath("the path of a file"),
    "`config`, or else that of the nginx that runs",
  ).describe("nginx's main file, if it only includes `config`."),
  pidFile: optional(
    filePath("the path of a file"),
    "the nginx that is seen to load the file, or else the `pid` of its main file",
  ).describe("The file with the master's process id."),
  generation: optional(httpUrl, "none").describe(
    'The URL of a location that shows which configuration serves: its block holds the lines "# gossipd begin generation" and "# gossipd end generation".',
  ),
};

const commandKeys = {
  check: optional(argv, "nothing is checked").describe(
    "The program that checks a file, with its arguments; `%f` stands for the file. There is no shell.",
  ),
  reload: required(argv).describe(
    "The program that has the proxy load the file, with its arguments.",
  ),
  confirm: optional(argv, "the exit status of `reload` has to do").describe(
    "A program that ends with 0 if the new state is served.",
  ),
  line: withDefault(singleLine("the line of a server"), "server %n %h weight %w").describe(
    "The line of a server between the markers: `%n`, `%a`, `%p`, `%w` are node, address, port and weight, `%h` address:port.",
  ),
  emptyLine: withDefault(singleLine("a line", { empty: true }), "").describe(
    "The line between the markers when there is no server; empty: none.",
  ),
};

/** Additional balancer keys for each kind of proxy. */
export const proxyKeys = { haproxy: haproxyKeys, nginx: nginxKeys, command: commandKeys };

export const virtualIpKeys = {
  address: required(ipv4Prefix).describe(
    "The address with its prefix. All balancers that share it have the same here; pairs with different ones do not mind each other.",
  ),
  interface: optional(identifier("an interface"), "the one whose network it fits into").describe(
    "The interface that it is put on.",
  ),
  port: required(integer("a port", 1, 65_535)).describe(
    "Where the proxy serves, on this address and on the machine's own: its `bind` names no address. Balancers that do not have the address ask there whether it is served.",
  ),
  checkPath: optional(
    urlPath,
    "a TCP connection is enough, which a process that hangs takes as well",
  ).describe(
    "What is asked for by HTTP, answered by the proxy itself, such as HAProxy's `monitor-uri`; a status below 500 is an answer.",
  ),
  checkInterval: withDefault(duration(50, minutes(1)), 250).describe(
    "How often it is asked. Two questions in a row without an answer, neither from the address nor from its holder's own, and the next in line takes it.",
  ),
  checkTimeout: withDefault(duration(10, minutes(1)), 200).describe("How long an answer may take."),
  holdDown: withDefault(duration(0, minutes(10)), seconds(2)).describe(
    "A balancer that lost the address against its will comes last for so long, doubled with each loss within 5 minutes, up to a minute.",
  ),
};

/** Top-level keys, except for `balancers`. */
export const topLevelKeys = {
  stateDir: withDefault(filePath("the path of a folder"), "/var/lib/gossipd/lb").describe(
    "Where the last good files, notes and the status are kept.",
  ),
  interval: withDefault(duration(seconds(1)), seconds(30)).describe(
    "How often everything is compared even if nothing happened.",
  ),
  watchInterval: withDefault(duration(100), seconds(1)).describe(
    "How often the proxy is asked whether it is still the same process, and what it serves. The latter less often beyond 100 servers that are all ready: every 10 s for 1,000.",
  ),
  settleTime: withDefault(duration(0, minutes(10)), seconds(1)).describe(
    "After a start nothing is written before the members stood still for so long,",
  ),
  settleLimit: withDefault(duration(0, minutes(60)), seconds(10)).describe(
    "or at the latest then, if the agent has joined.",
  ),
  trackFile: optional(filePath("the path of a file"), "none").describe(
    "A file for keepalived's `track_file`: -254 (FAULT) while a proxy cannot be asked, 20 after `gossipd lb prefer` with this node's name, -20 while the node's state is draining or maint, 0 otherwise.",
  ),
  virtualIp: optional(object(virtualIpKeys), "none").describe(
    "An address that moves between the balancers of the cluster without keepalived, as an object.",
  ),
};
