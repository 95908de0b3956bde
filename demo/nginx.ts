import { spawnSync } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { listChildProcesses, readProcessArgs } from "../src/system/processes/processes.ts";
import { ManagedProcess } from "../test/support/harness/managed-process.ts";
import { type DemoEnvironment, startTimeout } from "./environment.ts";
import { type DemoProxy, fetchStatus, type ListenConfig } from "./load-balancer.ts";

/**
 * Number of consecutive responses that must come from the same worker, because the old worker
 * briefly keeps serving after a reload.
 */
const workerSamples = 5;

/** Starts nginx with a generated configuration. */
export async function startNginx(
  program: string,
  environment: DemoEnvironment,
  listen: ListenConfig,
): Promise<DemoProxy> {
  const config = environment.file("nginx.conf");
  const pidFile = environment.file("nginx.pid");
  // nginx prints its build options to stderr.
  const build = spawnSync(program, ["-V"], { encoding: "utf8" }).stderr;
  writeFileSync(config, renderNginxConfig(listen, environment, pidFile, build));
  const args = ["-p", environment.directory, "-e", "stderr", "-c", config];
  const child = new ManagedProcess("nginx", [program, ...args], { detached: true });
  await child.waitFor("is ready", () => existsSync(pidFile), startTimeout);
  return {
    title: `nginx ${/nginx\/(\S+)/.exec(build)?.[1] ?? ""}`,
    handler: "handlers/nginx.sh",
    env: { NGINX_CFG: config, NGINX_PID_FILE: pidFile },
    balancer: { kind: "nginx", binary: program, pid_file: pidFile },
    configFile: config,
    served: createBackendReader(listen, config, child.pid),
  };
}

/**
 * Infers nginx's live backends, which it does not expose, from its worker's PID. A new worker was
 * started by a reload and has loaded the current file; a known worker still has the backends it
 * started with.
 */
function createBackendReader(
  listen: ListenConfig,
  config: string,
  masterPid: number,
): DemoProxy["served"] {
  /** Backends by worker PID. Grows by one entry per reload, a few dozen in a long run. */
  const loaded = new Map<string, readonly string[]>();
  return async () => {
    const workers = new Set<string | undefined>();
    for (let sample = 0; sample < workerSamples; sample += 1)
      workers.add(await fetchStatus(listen));
    const [worker] = workers;
    if (worker === undefined || workers.size > 1) return undefined;
    // Both workers accept connections during a reload, so matching samples do not prove that the
    // old worker has stopped.
    if ((await countActiveWorkers(masterPid)) > 1) return undefined;
    const servers = loaded.get(worker) ?? parseUpstreamServers(readFileSync(config, "utf8"));
    loaded.set(worker, servers);
    return servers;
  };
}

/** Counts the workers that are not shutting down. Returns 0 on systems without /proc. */
async function countActiveWorkers(masterPid: number): Promise<number> {
  const children = await listChildProcesses(masterPid);
  const titles = await Promise.all(children.map(({ pid }) => readProcessArgs(pid)));
  return titles.filter((args) => args?.[0]?.includes("shutting down") === false).length;
}

/** Returns the upstream addresses in a configuration, excluding the `down` placeholder. */
export function parseUpstreamServers(text: string): string[] {
  const lines = text.matchAll(/^\s*server ([\d.]+:\d+)([^;]*);/gm);
  return [...lines].flatMap(([, address = "", options = ""]) =>
    / down\b/.test(options) ? [] : [address],
  );
}

/**
 * Renders a configuration that tolerates reloads and crashes. gossipd manages the block between
 * the markers.
 */
function renderNginxConfig(
  { ip, port, statusPort }: ListenConfig,
  environment: DemoEnvironment,
  pidFile: string,
  build: string,
): string {
  const kinds = ["fastcgi", "uwsgi", "scgi"].filter(
    (kind) => !build.includes(`--without-http_${kind}_module`),
  );
  const tempPaths = ["client_body", "proxy", ...kinds]
    .map((kind) => `  ${kind}_temp_path ${environment.file(kind)};`)
    .join("\n");
  return `daemon off;
pid ${pidFile};
error_log stderr warn;
# Use a single worker, so that its PID identifies the loaded configuration.
worker_processes 1;
events { worker_connections 512; }
http {
  access_log off;
  client_header_timeout 3s;
${tempPaths}
  upstream web {
    zone web 64k;
    ${environment.marker("begin")}
    server 127.0.0.1:1 down;
    ${environment.marker("end")}
    keepalive 32;
  }
  server {
    listen ${ip}:${port};
    # A reload closes idle keep-alive connections, which fails any request that is in transit.
    # Disabling keep-alive avoids that race.
    keepalive_timeout 0;
    location / {
      proxy_pass http://web;
      proxy_http_version 1.1;
      proxy_set_header Connection "";
      proxy_connect_timeout 1s;
      proxy_read_timeout 5s;
      # Retry on another server if the first one is down.
      proxy_next_upstream error timeout;
      proxy_next_upstream_tries 2;
    }
  }
  server {
    listen ${ip}:${statusPort};
    keepalive_timeout 0;
    location / { return 200 $pid; }
  }
}
`;
}
