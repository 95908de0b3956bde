import { execFileSync } from "node:child_process";
import { existsSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { text as readText } from "node:stream/consumers";
import { shellQuote } from "../src/base/text/shell-words.ts";
import { packageRoot } from "../test/support/harness/agent-process.ts";
import { ManagedProcess } from "../test/support/harness/managed-process.ts";
import { type DemoEnvironment, startTimeout } from "./environment.ts";
import { type DemoProxy, type ListenConfig, statusTimeout } from "./load-balancer.ts";

/** This admin state bit stays set after a `disabled` server is enabled through the runtime API. */
const disabledInConfig = 0x04;

/** Starts HAProxy in master-worker mode with a generated configuration. */
export async function startHaproxy(
  program: string,
  environment: DemoEnvironment,
  listen: ListenConfig,
): Promise<DemoProxy> {
  const config = environment.file("haproxy.cfg");
  const stats = environment.file("stats.sock");
  const master = environment.file("master.sock");
  const pidFile = environment.file("haproxy.pid");
  writeFileSync(config, renderHaproxyConfig(listen, stats, environment));
  // The handler reloads through the master socket if socat is installed, and otherwise by
  // signalling the master.
  const useMasterSocket = environment.mode === "lb" || environment.find("socat") !== undefined;
  const socket = useMasterSocket ? ["-S", `${master},mode,600`] : [];
  const args = ["-W", "-f", config, "-p", pidFile, ...socket];
  const child = new ManagedProcess("haproxy", [program, ...args], {
    env: { PATH: environment.path },
    detached: true,
  });
  await child.waitFor("is ready", () => existsSync(stats) && existsSync(pidFile), startTimeout);
  const reloadCommand = [join(packageRoot, "handlers/reload-haproxy.sh"), master];
  const versionOutput = execFileSync(program, ["-v"], { encoding: "utf8" });
  return {
    title: `HAProxy ${/version (\d[\d.]*)/.exec(versionOutput)?.[1] ?? ""}`,
    handler: "handlers/haproxy.sh",
    env: {
      HAPROXY_CFG: config,
      HAPROXY_SERVER_OPTIONS: "check",
      ...(useMasterSocket && { HAPROXY_RELOAD: reloadCommand.map(shellQuote).join(" ") }),
      HAPROXY_MASTER_SOCKET: master,
      HAPROXY_PID_FILE: pidFile,
    },
    balancer: { kind: "haproxy", binary: program, master_socket: master },
    configFile: config,
    served: () =>
      querySocket(stats, "show servers state web").then(parseServersState, () => undefined),
  };
}

/**
 * Parses the enabled servers from `show servers state`, whose second line names the columns. A
 * server that fails its health check gets the suffix `(down)`, so it does not count as converged.
 */
export function parseServersState(text: string): string[] {
  const lines = text.split("\n");
  const names = (lines.find((line) => line.startsWith("# ")) ?? "").slice(2).split(" ");
  const servers = lines.filter((line) => /^\d+ /.test(line)).map((line) => line.split(" "));
  return servers.flatMap((cells) => {
    const cell = (name: string) => cells[names.indexOf(name)] ?? "";
    const address = `${cell("srv_addr")}:${cell("srv_port")}`;
    if ((Number(cell("srv_admin_state")) & ~disabledInConfig) !== 0) return [];
    return cell("srv_op_state") === "0" ? [`${address} (down)`] : [address];
  });
}

/**
 * Renders a configuration that tolerates reloads and crashes. gossipd manages the block between
 * the markers.
 */
function renderHaproxyConfig(
  { ip, port }: ListenConfig,
  stats: string,
  environment: DemoEnvironment,
): string {
  return `global
  stats socket ${stats} mode 600 level admin expose-fd listeners
  mworker-max-reloads 1000
  maxconn 1000

defaults
  mode http
  timeout connect 1s
  timeout client 30s
  timeout server 30s
  timeout queue 5s
  timeout check 5s
  timeout http-request 3s
  timeout http-keep-alive 3s
  # Keep idle connections open during a reload, because a request may already be in transit.
  option idle-close-on-response
  # Retry on another server if the first one is down.
  retries 3
  retry-on conn-failure empty-response
  option redispatch 1

frontend users
  bind ${ip}:${port}
  # Once a request has reached a server, retry it only if it is idempotent.
  http-request disable-l7-retry unless METH_GET
  default_backend web

backend web
  balance roundrobin
  option httpchk GET /
  default-server check inter 1s fastinter 250ms downinter 1s fall 2 rise 1
  ${environment.marker("begin")}
  ${environment.marker("end")}
`;
}

/**
 * Sends a command to the stats socket over a new connection, because an existing one may lead to an
 * old worker.
 */
function querySocket(path: string, command: string): Promise<string> {
  const socket = connect(path, () => socket.end(`${command}\n`));
  return readText(socket.setTimeout(statusTimeout, () => socket.destroy()));
}
