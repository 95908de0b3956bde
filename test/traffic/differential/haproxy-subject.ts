import { join } from "node:path";
import type { Certificate } from "./certificate.ts";
import { frontendPort } from "./clients.ts";
import type { Distribution, Proxy, Server, Subject } from "./compare.ts";
import { keywordGroups } from "./haproxy-keywords.ts";
import { originPort, patientProbe } from "./origins.ts";
import { type Combination, keysOf } from "./pairwise.ts";
import { type ProxyLaunch, ProxyProcess } from "./proxy-process.ts";

const statsPort = 8404;

const algorithms = {
  roundrobin: "even",
  "static-rr": "even",
  leastconn: "load-based",
  first: "ordered",
  random: "random",
  source: "hashed",
  uri: "hashed",
  "url_param key": "hashed",
  "hdr(X-Key)": "hashed",
  "hash src": "hashed",
  // These clients send no RDP cookie, so HAProxy falls back to round robin.
  "rdp-cookie": "even",
} satisfies Record<string, Distribution>;

const persistence = {
  none: [],
  cookie: ["cookie SRV insert indirect nocache"],
  "dynamic cookie": ["cookie SRV insert indirect nocache dynamic", "dynamic-cookie-key secret"],
  "stick table": ["stick-table type ip size 1k expire 1m", "stick on src"],
};

export const haproxyDimensions = {
  balance: keysOf(algorithms),
  hashType: ["map-based", "consistent"],
  keywords: keysOf(keywordGroups),
  /** Where the operator writes the keywords. `adopted` puts markers around hand-written lines. */
  placement: ["server_options", "default-server", "inherited defaults", "adopted"],
  persistence: keysOf(persistence),
  weights: ["default", "tagged"],
  neighbour: ["no", "yes"],
  proxyMode: ["http", "tcp"],
  socket: ["admin", "operator", "user", "none"],
  mode: ["slots", "dynamic", "reload", "auto"],
  launch: ["master socket", "signal", "relative paths", "directory", "environment"],
} as const;

type HaproxyCase = Combination<typeof haproxyDimensions>;

/** Rejects the combinations that HAProxy does not accept, or that cannot be written by hand. */
export function isValidHaproxyCase(c: Partial<HaproxyCase>): boolean {
  const needsHttp =
    ["uri", "url_param key", "hdr(X-Key)"].includes(c.balance ?? "") ||
    ["HTTP/2", "redirect"].includes(c.keywords ?? "") ||
    c.persistence?.includes("cookie");
  if (needsHttp && c.proxyMode === "tcp") return false;
  if (c.keywords === "identifiers") return (c.placement ?? "adopted") === "adopted";
  // `non-stick` keeps a server out of stick tables.
  return !(c.keywords === "tracking" && c.persistence === "stick table");
}

export function createHaproxySubject(
  c: HaproxyCase,
  certificate: Certificate,
  supportedKeywords: ReadonlySet<string>,
): Subject {
  const formatKeywords = (neighbour: Server, name = ""): string =>
    keywordGroups[c.keywords]({ certificate, neighbour, name })
      .filter((option) => supportedKeywords.has(option.split(" ")[0] ?? ""))
      .join(" ");
  const isOnLines = c.placement === "server_options" || c.placement === "adopted";
  const formatLine = ({ name, ip, weight }: Server, neighbour: Server): string =>
    [
      `server ${name} ${ip}:${originPort}`,
      isOnLines ? formatKeywords(neighbour, name) : "",
      weight === 1 ? "" : `weight ${weight}`,
      c.persistence === "cookie" ? `cookie ${name}` : "",
    ].join(" ");
  const formatNeighbour = (neighbour: Server): readonly string[] => {
    // Members that join a block of backups become backups only if there is an active server.
    if (c.keywords === "backup" && c.placement === "adopted")
      return [formatLine(neighbour, neighbour).replace(" backup", "")];
    return c.neighbour === "yes" ? [formatLine(neighbour, neighbour)] : [];
  };
  const start = (ip: string, lines: readonly string[], neighbour: Server) => {
    const defaultServer = isOnLines ? "" : `default-server ${formatKeywords(neighbour)}`;
    const servers = [...lines, ...formatNeighbour(neighbour)];
    return startHaproxy(ip, (directory) =>
      describeLaunch(c, directory, renderConfig(c, ip, defaultServer, servers, neighbour)),
    );
  };
  const distribution = chooseDistribution(c);
  return {
    protocol: "tcp",
    distribution,
    hasAffinity: c.persistence !== "none" || distribution === "hashed",
    weights: c.weights,
    startByHand: (ip, servers, neighbour) =>
      start(
        ip,
        servers.map((server) => formatLine(server, neighbour)),
        neighbour,
      ),
    async startManaged(ip, servers, neighbour) {
      const adopted = c.placement === "adopted" ? servers : [];
      const lines = adopted.map((server) => formatLine(server, neighbour));
      const proxy = await start(
        ip,
        ["# gossipd begin web", ...lines, "# gossipd end web"],
        neighbour,
      );
      const options = c.placement === "server_options" ? formatKeywords(neighbour) : "";
      const pool = {
        name: "web",
        members: "role=web",
        probe: patientProbe,
        ...(options && { server_options: options }),
      };
      const config = join(proxy.directory, "conf/web.cfg");
      // `binary` is set because the tests of other versions run HAProxy through a wrapper.
      const balancer = { kind: "haproxy", binary: "haproxy", config, mode: c.mode, pools: [pool] };
      return { proxy, balancer };
    },
  };
}

function chooseDistribution({
  balance,
  keywords,
  persistence,
  hashType,
}: HaproxyCase): Distribution {
  // Only the first backup server gets traffic.
  if (keywords === "backup") return "ordered";
  const distribution = algorithms[balance];
  if (distribution !== "even" && distribution !== "load-based") return distribution;
  // A stick table remembers the earlier steps, and the hand-written config starts afresh in each.
  const isInexact =
    persistence === "stick table" || (balance === "rdp-cookie" && hashType === "consistent");
  return isInexact ? "random" : distribution;
}

/** Returns the `global` and `defaults` sections, and the sections that follow them. */
function renderConfig(
  c: HaproxyCase,
  ip: string,
  defaultServer: string,
  servers: readonly string[],
  neighbour: Server,
): (directory: string) => readonly [string, string] {
  // HAProxy 3.2 hangs if `leastconn` selects servers with `redir`, even hand-written ones.
  const balance = c.balance === "leastconn" && c.keywords === "redirect" ? "roundrobin" : c.balance;
  const settings = [`balance ${balance}`, `hash-type ${c.hashType}`, defaultServer];
  const cookies = c.persistence.includes("cookie") ? persistence[c.persistence] : [];
  const isInherited = c.placement === "inherited defaults";
  const bindIp = c.launch === "environment" ? "$FRONTEND_IP" : ip;
  return (directory) => [
    [
      section("global", [
        "maxconn 100",
        "nbthread 1",
        "max-spread-checks 1ms",
        c.socket === "none" ? "" : `stats socket ${directory}/stats.sock level ${c.socket}`,
      ]),
      section("resolvers dns", [`nameserver unused ${ip}:5353`]),
      section("defaults plain", ["mode http", ...timeouts]),
      section("listen stats", [`bind ${ip}:${statsPort}`, "stats uri /", "stats show-legends"]),
      section("backend tracked", [`server neighbour ${neighbour.ip}:${originPort} check`]),
      section("defaults base", [
        `mode ${c.proxyMode}`,
        ...timeouts,
        ...(isInherited ? [...settings, ...cookies] : []),
      ]),
      section("defaults site from base", []),
    ].join(""),
    [
      section("frontend clients", [`bind "${bindIp}:${frontendPort}"`, "default_backend web"]),
      section("backend web", [
        "option httpchk GET /health",
        ...(isInherited ? [] : [...settings, ...cookies]),
        ...(c.persistence === "stick table" ? persistence[c.persistence] : []),
        ...servers,
      ]),
    ].join(""),
  ];
}

const timeouts = ["connect", "client", "server", "check"].map((name) => `timeout ${name} 30s`);

function section(header: string, lines: readonly string[]): string {
  return [header, ...lines.filter(Boolean).map((line) => `    ${line.trim()}`), ""].join("\n");
}

function describeLaunch(
  { launch }: HaproxyCase,
  directory: string,
  render: (directory: string) => readonly [string, string],
): Omit<ProxyLaunch, "env"> {
  const [head, tail] = render(directory);
  const files = { "conf/web.cfg": head + tail };
  const config = join(directory, "conf/web.cfg");
  switch (launch) {
    case "master socket":
    case "environment":
      return { files, command: ["haproxy", "-W", "-S", `${directory}/master.sock`, "-f", config] };
    case "signal":
      return { files, command: ["haproxy", "-W", "-f", config] };
    case "relative paths":
      return { files, command: ["haproxy", "-W", "-C", `${directory}/conf`, "-f", "web.cfg"] };
    case "directory":
      return {
        files: { "conf/base.cfg": head, "conf/web.cfg": tail },
        command: ["haproxy", "-W", "-f", `${directory}/conf`],
      };
  }
}

async function startHaproxy(
  ip: string,
  describe: (directory: string) => ProxyLaunch,
): Promise<Proxy & { directory: string }> {
  const running = new ProxyProcess((directory) => ({
    ...describe(directory),
    env: { FRONTEND_IP: ip },
  }));
  const isReady = async (): Promise<boolean> =>
    (await readStats(ip))?.every(({ check_status: check = "" }) => !check.includes("INI")) === true;
  await running.master.waitFor("has checked its servers", isReady);
  return {
    ip,
    directory: running.directory,
    readSettings: async () => summarizeServers((await readStats(ip)) ?? []),
    reload: () => running.reload("SIGUSR2"),
    stop: () => running.stop(),
  };
}

type StatsRow = Readonly<Record<string, string | undefined>>;

/** Returns the servers that are in rotation, or undefined if HAProxy does not respond. */
async function readStats(ip: string): Promise<StatsRow[] | undefined> {
  const url = `http://${ip}:${statsPort}/;csv`;
  const response = await fetch(url, { headers: { connection: "close" } }).catch(() => undefined);
  const csv = await response?.text().catch(() => undefined);
  if (csv === undefined) return undefined;
  const [names = [], ...rows] = csv
    .slice(2)
    .split("\n")
    .map((line) => line.split(","));
  return rows
    .map((cells) => Object.fromEntries(names.map((name, column) => [name, cells[column]])))
    .filter(({ pxname, type }) => pxname === "web" && type === "2")
    .filter(({ status = "", weight }) => !/MAINT|DRAIN/.test(status) && weight !== "0");
}

/** Describes the servers without their names and IDs, which a managed block may choose freely. */
function summarizeServers(rows: readonly StatsRow[]): unknown {
  const totalWeight = rows.reduce((sum, { weight }) => sum + Number(weight), 0);
  const summaries = rows.map((row) => ({
    weight: (Number(row.weight) / totalWeight).toFixed(3),
    // `slowstart` throttles a newly enabled server, so the comparison waits for that to end.
    throttle: row.throttle,
    backup: row.bck,
    maxconn: row.slim,
    maxqueue: row.qlimit,
    check: [row.check_status?.replace("* ", ""), row.check_rise, row.check_fall].join(),
    hasAgent: row.agent_status !== "",
    isTracking: row.tracked !== "",
  }));
  return Object.fromEntries(rows.map(({ addr }, index) => [addr, summaries[index]]));
}
