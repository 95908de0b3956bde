import { existsSync } from "node:fs";
import { join } from "node:path";
import { frontendPort } from "./clients.ts";
import type { Distribution, Proxy, Server, Subject } from "./compare.ts";
import { originPort, patientProbe } from "./origins.ts";
import { type Combination, keysOf } from "./pairwise.ts";
import { type ProxyLaunch, ProxyProcess } from "./proxy-process.ts";

const methods = {
  "round robin": "even",
  least_conn: "load-based",
  ip_hash: "hashed",
  "hash $remote_addr": "hashed",
  "hash $remote_addr consistent": "hashed",
  random: "random",
  "random two least_conn": "random",
} satisfies Record<string, Distribution>;

/** The directives that pass a request or connection to the upstream. */
const protocols = {
  http: "proxy_pass http://web;",
  https: "proxy_pass https://web; proxy_ssl_server_name on;",
  grpc: "grpc_pass grpc://web;",
  fastcgi: "fastcgi_pass web; fastcgi_param REQUEST_METHOD GET;",
  uwsgi: "uwsgi_pass web; uwsgi_param REQUEST_METHOD GET;",
  scgi: "scgi_pass web; scgi_param SCGI 1;",
  memcached: "set $memcached_key $uri; memcached_pass web;",
  stream: "proxy_pass web;",
  "stream with TLS and PROXY": "proxy_pass web; proxy_ssl on; proxy_protocol on;",
  "stream over UDP": "proxy_pass web; proxy_responses 1;",
};

export const nginxDimensions = {
  method: keysOf(methods),
  protocol: keysOf(protocols),
  options: ["none", "max_conns=20 max_fails=3 fail_timeout=30s", "one backup"],
  placement: ["server_options", "adopted"],
  weights: ["default", "tagged"],
  neighbour: ["no", "yes"],
  zone: ["no", "yes"],
  /** Where the upstream is, relative to the directive that uses it. */
  layout: ["same file", "included file"],
  launch: ["absolute paths", "prefix", "command-line directives"],
} as const;

type NginxCase = Combination<typeof nginxDimensions>;

/** Rejects the combinations that nginx does not accept, or that cannot be written by hand. */
export function isValidNginxCase({
  method,
  protocol,
  options,
  placement,
}: Partial<NginxCase>): boolean {
  if (method === "ip_hash" && protocol?.startsWith("stream")) return false;
  if (options !== "one backup") return true;
  return (
    placement !== "server_options" && [undefined, "round robin", "least_conn"].includes(method)
  );
}

export function createNginxSubject(c: NginxCase): Subject {
  const sharedOptions = c.options.includes("=") ? c.options : "";
  const formatLine = ({ name, ip, weight }: Server): string => {
    const backup = c.options === "one backup" && name === "web1" ? "backup" : "";
    const words = [
      `${ip}:${originPort}`,
      weight === 1 ? "" : `weight=${weight}`,
      sharedOptions,
      backup,
    ];
    return `server ${words.filter(Boolean).join(" ")};`;
  };
  const start = (ip: string, lines: readonly string[], neighbour: Server) => {
    const servers = c.neighbour === "yes" ? [...lines, formatLine(neighbour)] : lines;
    return startNginx(ip, (directory) => describeLaunch(c, directory, ip, servers));
  };
  return {
    protocol: c.protocol === "stream over UDP" ? "udp" : "tcp",
    distribution: methods[c.method],
    hasAffinity: methods[c.method] === "hashed",
    weights: c.weights,
    startByHand: (ip, servers, neighbour) => start(ip, servers.map(formatLine), neighbour),
    async startManaged(ip, servers, neighbour) {
      const lines =
        c.placement === "adopted" ? servers.map(formatLine) : ["server 127.0.0.1:1 down;"];
      const proxy = await start(
        ip,
        ["# gossipd begin web", ...lines, "# gossipd end web"],
        neighbour,
      );
      const options = c.placement === "server_options" ? sharedOptions : "";
      const pool = {
        name: "web",
        members: "role=web",
        probe: patientProbe,
        ...(options && { server_options: options }),
      };
      const file = c.layout === "same file" ? "nginx.conf" : "upstream.conf";
      const config = join(proxy.directory, "conf", file);
      // `binary` is set because the tests of other versions run nginx through a wrapper.
      return { proxy, balancer: { kind: "nginx", binary: "nginx", config, pools: [pool] } };
    },
  };
}

function describeLaunch(
  c: NginxCase,
  directory: string,
  ip: string,
  servers: readonly string[],
): ProxyLaunch {
  const upstream = [
    "upstream web {",
    ...(c.method === "round robin" ? [] : [`${c.method};`]),
    ...(c.zone === "yes" ? ["zone web 256k;"] : []),
    ...servers,
    "}\n",
  ].join("\n");
  const upstreamOrInclude = c.layout === "same file" ? upstream : "include upstream.conf;";
  const prefix = c.launch === "prefix" ? "" : `${directory}/`;
  const processSettings = `daemon off; pid ${prefix}nginx.pid;`;
  const listen = `listen ${ip}:${frontendPort}${c.protocol.endsWith("UDP") ? " udp" : ""};`;
  const tempPaths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
    (name) => `${name}_temp_path ${prefix}${name};`,
  );
  const pass = protocols[c.protocol];
  const isStream = c.protocol.startsWith("stream");
  const main = [
    isStream ? "load_module /usr/lib/nginx/modules/ngx_stream_module.so;" : "",
    c.launch === "command-line directives" ? "" : processSettings,
    `error_log ${prefix}error.log;`,
    "events {}",
    ...(isStream ? ["stream {"] : ["http {", "access_log off;", ...tempPaths]),
    upstreamOrInclude,
    `server { ${listen} ${isStream ? pass : `location / { ${pass} }`} }`,
    "}\n",
  ].join("\n");
  return {
    files: {
      "conf/nginx.conf": main,
      ...(c.layout === "included file" && { "conf/upstream.conf": upstream }),
    },
    command: [
      ...["nginx", "-c", `${prefix}conf/nginx.conf`],
      ...(c.launch === "prefix" ? ["-p", directory] : []),
      ...(c.launch === "command-line directives" ? ["-g", processSettings] : []),
    ],
  };
}

async function startNginx(
  ip: string,
  describe: (directory: string) => ProxyLaunch,
): Promise<Proxy & { directory: string }> {
  const running = new ProxyProcess(describe);
  const { directory } = running;
  const isReady = () => existsSync(join(directory, "nginx.pid")) && running.workers.length > 0;
  await running.master.waitFor("has started a worker", isReady);
  return {
    ip,
    directory,
    // Open source nginx does not report its upstreams, so only the traffic is compared.
    readSettings: async () => undefined,
    reload: () => running.reload("SIGHUP"),
    stop: () => running.stop(),
  };
}
