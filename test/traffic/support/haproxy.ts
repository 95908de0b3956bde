import { readFileSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { findFreePort } from "../../support/harness/loopback.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { defaultWaitTimeout, timeUntil } from "../../support/harness/waiting.ts";

/** The address and file paths of a test HAProxy. */
export interface HaproxyLayout {
  readonly ip: string;
  readonly port: number;
  /** Temporary directory of this instance. */
  readonly directory: string;
  readonly config: string;
  readonly statsSocket: string;
  readonly masterSocket: string;
  readonly pidFile: string;
  readonly stateFile: string;
}

export interface HaproxyOptions {
  readonly ip: string;
  /** Renders the config file. Defaults to {@link recommendedConfig}. */
  readonly renderConfig?: (layout: HaproxyLayout) => string;
  /**
   * `master` runs in master-worker mode with a master socket. `single` runs one process, for setups
   * that reload with `-sf`.
   */
  readonly processes?: "master" | "single";
  /** Overrides the command-line arguments and environment. */
  readonly start?: (layout: HaproxyLayout) => {
    readonly args: readonly string[];
    readonly env?: Readonly<Record<string, string>>;
  };
  /**
   * Raises the health check timeout from 500 ms to 20 s. On a busy machine, HAProxy would otherwise
   * mark a healthy server down and close its sessions. Set this unless the test relies on health
   * checks to detect a hung server.
   */
  readonly lenientChecks?: boolean;
  /** See {@link Program}. */
  readonly within?: readonly string[];
}

/** The parsed output of `show proc` on the master socket. */
export interface MasterState {
  readonly reloads: number;
  /** Number of failed reloads since the last successful one. */
  readonly failed: number;
  /** PID of the current worker. */
  readonly worker: number;
  /** PIDs of old workers that are still finishing their connections. */
  readonly oldWorkers: readonly number[];
}

/** A server as reported by the runtime API. */
export interface RuntimeServer {
  readonly pool: string;
  readonly name: string;
  readonly ip: string;
  readonly port: number;
  readonly weight: number;
  readonly state: "ready" | "drain" | "maint";
  /** Whether HAProxy's health checks consider the server up. */
  readonly up: boolean;
}

/** An HAProxy process with its own port and temporary directory. */
export class Haproxy {
  readonly layout: HaproxyLayout;
  readonly #options: HaproxyOptions;
  #child: ManagedProcess | undefined;

  private constructor(options: HaproxyOptions, layout: HaproxyLayout) {
    this.#options = options;
    this.layout = layout;
  }

  /** Writes the config, starts HAProxy and waits until it is ready. */
  static async start(options: HaproxyOptions): Promise<Haproxy> {
    const haproxy = await Haproxy.prepare(options);
    await haproxy.run();
    return haproxy;
  }

  /** Writes the config without starting HAProxy. */
  static async prepare(options: HaproxyOptions): Promise<Haproxy> {
    const { ip, renderConfig = recommendedConfig } = options;
    const directory = createTempDir("haproxy");
    const layout = {
      ip,
      // In a dedicated network namespace, every port is free.
      port: (options.within ?? []).length === 0 ? await findFreePort(ip) : 8_000,
      directory,
      config: join(directory, "haproxy.cfg"),
      statsSocket: join(directory, "stats.sock"),
      masterSocket: join(directory, "master.sock"),
      pidFile: join(directory, "haproxy.pid"),
      stateFile: join(directory, "state"),
    };
    const timeout = options.lenientChecks === true ? "20s" : "500ms";
    writeFileSync(
      layout.config,
      renderConfig(layout).replace("timeout check 500ms", `timeout check ${timeout}`),
    );
    return new Haproxy(options, layout);
  }

  /** Starts HAProxy with the config that is currently on disk. */
  async run(): Promise<void> {
    const { config, masterSocket, pidFile, statsSocket } = this.layout;
    const { processes = "master", start, within = [] } = this.#options;
    const modeArgs = processes === "master" ? ["-W", "-S", `${masterSocket},mode,600`] : ["-db"];
    const { args, env } = start?.(this.layout) ?? {
      args: [...modeArgs, "-p", pidFile, "-f", config],
    };
    const child = new ManagedProcess("haproxy", ["haproxy", ...args], {
      within,
      env: { PATH: `${process.env.PATH}:/usr/sbin:/sbin`, ...env },
    });
    this.#child = child;
    // HAProxy does not write a PID file when it runs in the foreground.
    if (processes === "single") writeFileSync(pidFile, `${child.pid}\n`);
    const isReady = async (): Promise<boolean> =>
      (await sendSocketCommand(statsSocket, "show info").catch(() => "")).includes("Pid:") &&
      // The worker may be ready before the master.
      (processes === "single" ||
        start !== undefined ||
        (await sendSocketCommand(masterSocket, "show proc").catch(() => "")).includes("worker"));
    await child.waitFor("responds on its socket", isReady);
  }

  get target(): { readonly host: string; readonly port: number } {
    return { host: this.layout.ip, port: this.layout.port };
  }

  /** The spawned process, which is the master in master-worker mode. */
  get child(): ManagedProcess {
    if (this.#child === undefined) throw new Error("haproxy was not started");
    return this.#child;
  }

  /**
   * Runs a runtime API command on a new connection, because an existing connection may belong to an
   * old worker.
   */
  command(command: string): Promise<string> {
    return sendSocketCommand(this.layout.statsSocket, command);
  }

  /** Returns the live servers in config order. */
  async servers(): Promise<RuntimeServer[]> {
    return parseServersState(await this.command("show servers state"));
  }

  async master(): Promise<MasterState> {
    let text = "";
    // The master refuses connections while it re-executes itself during a reload.
    await timeUntil("the master process responds", async () => {
      text = await sendSocketCommand(this.layout.masterSocket, "show proc").catch(() => "");
      return text !== "";
    });
    return parseShowProc(text);
  }

  /** Stops a process that took over with `-sf`, which is not our child. */
  #stopSuccessor(): void {
    const { config, pidFile } = this.layout;
    for (const pid of readFileOrEmpty(pidFile)
      .split(/\s+/)
      .filter((text) => text !== "")) {
      // The PID may have been reused.
      if (readFileOrEmpty(`/proc/${pid}/cmdline`).includes(config)) process.kill(Number(pid));
    }
  }

  async stop(): Promise<void> {
    // The workers exit with the master, unless the master gets SIGKILL.
    await this.#child?.stop(3_000);
    if (this.#options.processes === "single") this.#stopSuccessor();
    removeTempDir(this.layout.directory);
  }
}

/** Returns true unless the server is in maintenance, which is also the state of an unused slot. */
export function isInService({ state }: RuntimeServer): boolean {
  return state !== "maint";
}

/** Parses `show servers state`. The second line holds the column names. */
function parseServersState(text: string): RuntimeServer[] {
  const lines = text.split("\n");
  const names = (lines.find((line) => line.startsWith("# ")) ?? "").slice(2).split(" ");
  const rows = lines.filter((line) => /^\d+ /.test(line)).map((line) => line.split(" "));
  return rows.map((cells) => {
    const cell = (name: string): string => cells[names.indexOf(name)] ?? "";
    const admin = Number(cell("srv_admin_state"));
    return {
      pool: cell("be_name"),
      name: cell("srv_name"),
      ip: cell("srv_addr"),
      port: Number(cell("srv_port")),
      weight: Number(cell("srv_uweight")),
      // 0x23 covers the maintenance flags and 0x18 the drain flags. 0x40 only means that the
      // hostname was set externally, for example by DNS.
      state: (admin & 0x23) !== 0 ? "maint" : (admin & 0x18) !== 0 ? "drain" : "ready",
      up: cell("srv_op_state") !== "0",
    };
  });
}

/** Parses the output of `show proc`. */
export function parseShowProc(text: string): MasterState {
  const [, reloads = "0", failed = "0"] = /\bmaster\s+(\d+) \[failed: (\d+)\]/.exec(text) ?? [];
  const [, workers = "", old = ""] =
    /# workers\n([\s\S]*?)(?:# old workers\n([\s\S]*?))?(?:# programs|$)/.exec(text) ?? [];
  const pids = (part: string): number[] =>
    [...part.matchAll(/^(\d+)\s+worker/gm)].map(([, pid]) => Number(pid));
  return {
    reloads: Number(reloads),
    failed: Number(failed),
    worker: pids(workers)[0] ?? 0,
    oldWorkers: pids(old),
  };
}

/**
 * Returns an HAProxy config with a managed block for one pool, `web`. Unlike the sample, it aborts the
 * requests to a server as soon as its checks fail, so that tests do not wait for a frozen server.
 */
export function recommendedConfig(layout: HaproxyLayout): string {
  return `${globalSection(layout)}
${defaultsSection}
frontend users
    bind ${layout.ip}:${layout.port}
    http-request disable-l7-retry unless { method GET HEAD OPTIONS }
    default_backend web

backend web
    balance roundrobin
    option httpchk GET /health
    default-server check inter 1s fastinter 250ms downinter 1s fall 2 rise 1 weight 100
    default-server on-marked-down shutdown-sessions observe layer4 error-limit 3 on-error fastinter
    # gossipd begin web
    # gossipd end web
`;
}

/**
 * Returns {@link recommendedConfig} without its aborts, as in the sample. When HAProxy marks a killed
 * server down, they can also close a GET request that it was about to retry.
 */
export function configWithoutAborts(layout: HaproxyLayout): string {
  return recommendedConfig(layout).replace("on-marked-down shutdown-sessions ", "");
}

export function globalSection({ statsSocket, stateFile }: HaproxyLayout): string {
  return `global
    maxconn 2000
    nbthread 2
    stats socket ${statsSocket} mode 600 level admin expose-fd listeners
    stats timeout 2m
    server-state-file ${stateFile}
    mworker-max-reloads 1000
`;
}

export const defaultsSection = `defaults
    mode http
    load-server-state-from-file global
    timeout connect 1s
    timeout check 500ms
    timeout client 30s
    timeout server 30s
    timeout queue 5s
    timeout http-request 10s
    timeout http-keep-alive 10s
    option redispatch 1
    retries 3
    retry-on conn-failure empty-response 0rtt-rejected
    option idle-close-on-response
`;

function readFileOrEmpty(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}

/** Sends one command to an HAProxy socket on a new connection and returns the full response. */
export function sendSocketCommand(path: string, command: string): Promise<string> {
  return new Promise((resolve, reject) => {
    let text = "";
    // After responding, the master waits for the client to close its side of the connection.
    const socket = connect({ path, allowHalfOpen: true }, () => socket.end(`${command}\n`));
    socket.setTimeout(defaultWaitTimeout, () =>
      socket.destroy(new Error(`${path}: no response to ${command}`)),
    );
    socket.setEncoding("utf8").on("data", (chunk: string) => {
      text += chunk;
    });
    socket.once("error", reject);
    socket.once("end", () => resolve(text));
    socket.once("close", () => resolve(text));
  });
}

/**
 * Waits until the servers in service are exactly those at `addresses` (`ip:port`), and all are
 * ready. Returns the elapsed ms.
 */
export async function waitForServers(
  haproxy: Haproxy,
  addresses: readonly string[],
  options: { readonly timeout?: number; readonly interval?: number } = {},
): Promise<number> {
  let actual: string[] = [];
  const expected = [...addresses].sort().join();
  return await timeUntil(
    `haproxy serves ${expected}`,
    async () => {
      const servers = await haproxy.servers();
      actual = servers
        .filter(isInService)
        .map(({ ip, port, state }) =>
          state === "ready" ? `${ip}:${port}` : `${ip}:${port} ${state}`,
        );
      return actual.sort().join() === expected;
    },
    { ...options, last: () => actual },
  );
}
