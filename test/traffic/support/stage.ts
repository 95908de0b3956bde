import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { AgentKind } from "#kit/agent-program.js";
import { agentCommands, packageRoot } from "#kit/agent-program.js";
import { freshNet } from "#kit/loopback.js";
import { ManagedProcess } from "#kit/program.js";
import { timeUntil } from "#kit/waiting.js";
import { AgentProcess } from "./agent-process.js";
import { Classic, classicConfig } from "./classic.js";
import { Haproxy, type HaproxyPlace, inService, recommendedConfig } from "./haproxy.js";
import type { Network } from "./network.js";
import { WebProcess } from "./web-process.js";

/**
 * How the proxy learns about membership:
 *
 * - `built-in`: gossipd's balancer, inside the agent.
 * - `sidecar`: `gossipd lb watch` next to a Serf agent.
 * - `dns`: HAProxy queries the gossipd agent's DNS server.
 * - `handlers`: Serf agents with our shell handler.
 * - `classic`: Serf agents with the tutorial scripts (see {@link TutorialHandlers}).
 */
type Wiring = "built-in" | "dns" | "sidecar" | "handlers" | "classic";

export interface StageOptions {
  readonly wiring: Wiring;
  /** Timing profile of all agents (default `lan`). */
  readonly profile?: "lan" | "local";
  /** Overrides for the balancer's config. */
  readonly balancer?: Readonly<Record<string, unknown>>;
  /** Overrides for the config of pool `web`. */
  readonly pool?: Readonly<Record<string, unknown>>;
  /** Top-level config keys, next to `balancers`. */
  readonly lb?: Readonly<Record<string, unknown>>;
  /** Renders the proxy's config. The default depends on `integration`. */
  readonly text?: (place: HaproxyPlace) => string;
  /** See `HaproxyOptions.lenientChecks`. */
  readonly patientChecks?: boolean;
  /**
   * Runs each node in its own network namespace. The first host runs the proxy and its agent, and
   * the rest run web nodes.
   */
  readonly network?: Network;
}

const dnsPort = 8_600;

/** Proxy configs for the integrations that do not use {@link recommendedConfig}. */
const ownConfigs: Partial<Record<Wiring, (place: HaproxyPlace) => string>> = {
  classic: classicConfig,
  dns: (place) => {
    const text = recommendedConfig(place).replace(/ *# gossipd begin web\n.*\n/, "");
    // Let a server that has dropped out of the DNS response finish its in-flight requests.
    return `${text.replace("on-marked-down shutdown-sessions ", "")}
    server-template web 16 _web._tcp.gossipd resolvers gossipd init-addr none check

resolvers gossipd
    nameserver agent ${place.ip}:${dnsPort}
    accepted_payload_size 8192
`;
  },
};

/** The port of every web server. Each server has its own IP address. */
export const webPort = 8_080;

/** A web server and its agent. */
export class WebNode {
  readonly web: WebProcess;
  agent: AgentProcess;

  constructor(web: WebProcess, agent: AgentProcess) {
    this.web = web;
    this.agent = agent;
  }

  get name(): string {
    return this.agent.name;
  }

  get address(): string {
    return this.web.address;
  }

  /**
   * Shuts down in the order that a service manager would: first the agent, which waits for the
   * server to be drained, then the web server.
   */
  async leave(): Promise<void> {
    this.agent.askToLeave();
    await this.agent.ended;
    await this.web.child.stop();
  }

  /** Sends SIGKILL to both processes, as in a power failure. */
  async kill(): Promise<void> {
    await Promise.all([this.agent.kill(), this.web.child.kill()]);
  }

  /** Suspends both processes. Their connections stay open. */
  freeze(): void {
    this.agent.freeze();
    this.web.child.freeze();
  }

  thaw(): void {
    this.web.child.thaw();
    this.agent.thaw();
  }
}

export interface NodeOptions {
  /** Defaults to an unused address. */
  readonly ip?: string;
  readonly tags?: Readonly<Record<string, string>>;
  /** The name that the web server reports in responses. Defaults to the node name. */
  readonly says?: string;
  /** Whether the agent joins the cluster at startup (default true). */
  readonly joins?: boolean;
}

/**
 * An end-to-end setup of real processes: a proxy, the agent that manages it, and a changing set of
 * web nodes.
 */
export class Stage {
  readonly haproxy: Haproxy;
  balancer: AgentProcess;
  /** Running web nodes by name. */
  readonly nodes = new Map<string, WebNode>();
  readonly #options: StageOptions;
  readonly #classic: Classic | undefined;
  readonly #start: () => Promise<AgentProcess>;
  readonly #net: (host: number) => string;
  /** Every process that was started, for cleanup. */
  readonly #children: ManagedProcess[] = [];
  #hosts = 1;

  private constructor(
    options: StageOptions,
    parts: Pick<Stage, "haproxy" | "balancer"> & {
      readonly classic: Classic | undefined;
      readonly start: () => Promise<AgentProcess>;
    },
    net: (host: number) => string,
  ) {
    this.#options = options;
    this.haproxy = parts.haproxy;
    this.balancer = parts.balancer;
    this.#classic = parts.classic;
    this.#start = parts.start;
    this.#net = net;
  }

  /** Starts the proxy and its agent, without any web nodes. */
  static async open(options: StageOptions): Promise<Stage> {
    const { wiring, profile = "lan" } = options;
    const loopback = freshNet();
    const hosts = options.network?.hosts;
    const net = (host: number): string =>
      hosts === undefined ? loopback(host) : (hosts[host - 1]?.ip ?? "");
    const within = hosts?.[0]?.within ?? [];
    const text = options.text ?? ownConfigs[wiring];
    const haproxy = await Haproxy.start({
      ip: net(1),
      processes: wiring === "classic" ? "single" : "master",
      ...(text === undefined ? {} : { text }),
      patientChecks: options.patientChecks ?? false,
      within,
    });
    const classic = wiring === "classic" ? new Classic(haproxy.place, webPort) : undefined;
    const args = [`-profile=${profile}`];
    const env: Record<string, string> = {};
    if (classic !== undefined) args.push(...classic.handlers);
    if (wiring === "handlers") {
      args.push(`-event-handler=${join(packageRoot, "handlers", "haproxy.sh")}`);
      Object.assign(env, handlerEnvironment(haproxy.place), { SERF_RPC_ADDR: `${net(1)}:7373` });
    }
    const file = join(haproxy.place.folder, "lb.json");
    writeFileSync(file, JSON.stringify(lbConfig(haproxy.place, options), null, 1));
    if (wiring === "built-in") args.push(`-lb=${file}`);
    if (wiring === "dns") args.push(`-dns-addr=${net(1)}:${dnsPort}`);
    const start = (): Promise<AgentProcess> =>
      AgentProcess.start({
        kind: kindOf(wiring),
        name: "edge",
        ip: net(1),
        tags: { role: "lb" },
        args,
        env,
        within,
      });
    try {
      const stage = new Stage(options, { haproxy, balancer: await start(), classic, start }, net);
      if (wiring === "sidecar") await stage.#startSidecar(file);
      return stage;
    } catch (error) {
      await haproxy.end();
      throw error;
    }
  }

  /** Kills the balancer's agent and leaves the proxy running. */
  async killBalancer(): Promise<void> {
    await this.balancer.kill();
  }

  async #startSidecar(file: string): Promise<void> {
    const { ip } = this.balancer;
    const child = new ManagedProcess(
      "gossipd lb watch",
      [...agentCommands.gossipd, "lb", "watch", `-lb=${file}`, `-rpc-addr=${ip}:7373`],
      { within: this.#within(ip) },
    );
    this.#children.push(child);
    await child.waitFor("has begun", () => child.combinedOutput !== "");
  }

  /** Restarts the balancer's agent with its original arguments, which include no seeds. */
  async startBalancer(): Promise<void> {
    this.balancer = await this.#start();
  }

  /** Path of the balancer's status file. */
  get statusFile(): string {
    return join(this.haproxy.place.folder, "lb", "status.json");
  }

  /** Allocates an unused host address. */
  freshIp(): string {
    this.#hosts += 1;
    return this.#net(this.#hosts);
  }

  /** Starts a web server and its agent. Does not wait for the balancer to add the server. */
  async add(
    name: string,
    { ip = this.freshIp(), tags = {}, says = name, joins = true }: NodeOptions = {},
  ): Promise<WebNode> {
    const within = this.#within(ip);
    const web = await WebProcess.start({ name: says, ip, port: webPort, within });
    this.#children.push(web.child);
    const agent = await this.startAgent(name, ip, tags, joins);
    const node = new WebNode(web, agent);
    this.nodes.set(name, node);
    return node;
  }

  /** Calls {@link add} for each name, two at a time. More parallelism would only add contention. */
  async addAll(names: readonly string[]): Promise<void> {
    for (let at = 0; at < names.length; at += 2) {
      await Promise.all(names.slice(at, at + 2).map((name) => this.add(name)));
    }
  }

  /** Starts only the agent of a web node. */
  async startAgent(
    name: string,
    ip: string,
    tags: Readonly<Record<string, string>> = {},
    joins = true,
  ): Promise<AgentProcess> {
    const agent = await AgentProcess.start({
      kind: kindOf(this.#options.wiring),
      name,
      ip,
      tags: { role: "web", port: String(webPort), ...tags },
      join: joins ? [this.balancer.gossip] : [],
      args: [`-profile=${this.#options.profile ?? "lan"}`],
      within: this.#within(ip),
    });
    this.#children.push(agent);
    return agent;
  }

  /** Removes a node gracefully. See {@link WebNode.leave}. */
  async remove(name: string): Promise<void> {
    const node = this.node(name);
    this.nodes.delete(name);
    await node.leave();
  }

  node(name: string): WebNode {
    const node = this.nodes.get(name);
    if (node === undefined) throw new Error(`no node ${name}`);
    return node;
  }

  /**
   * Returns the sorted `ip:port` of the servers in service. A server that is not ready has its
   * state appended.
   */
  async served(): Promise<string[]> {
    const servers = await this.haproxy.servers();
    return servers
      .filter(inService)
      .map(({ ip, port, state }) => `${ip}:${port}${state === "ready" ? "" : ` ${state}`}`)
      .sort();
  }

  /** Waits until the servers in service are exactly the running nodes. Returns the elapsed ms. */
  async inStep(timeout?: number): Promise<number> {
    const wanted = [...this.nodes.values()].map(({ address }) => address).sort();
    let seen: string[] = [];
    return await timeUntil(
      `served are ${wanted.join(", ")}`,
      async () => {
        // The socket may refuse connections during a reload.
        seen = await this.served().catch((error: Error) => [error.message]);
        return seen.join() === wanted.join();
      },
      { ...(timeout === undefined ? {} : { timeout }), last: () => seen },
    );
  }

  #within(ip: string): readonly string[] {
    return this.#options.network?.hosts.find((host) => host.ip === ip)?.within ?? [];
  }

  async end(): Promise<void> {
    // SIGKILL also terminates suspended processes.
    await Promise.all(this.#children.map((child) => child.kill()));
    await this.balancer.kill();
    await this.haproxy.end();
    this.#classic?.end();
  }
}

function kindOf(wiring: Wiring): AgentKind {
  return wiring === "built-in" || wiring === "dns" ? "gossipd" : "serf";
}

function handlerEnvironment(place: HaproxyPlace): Record<string, string> {
  const [node, program] = agentCommands.gossipd;
  const command = join(place.folder, "gossipd");
  writeFileSync(command, `#!/bin/sh\nexec '${node}' '${program}' "$@"\n`, { mode: 0o755 });
  return {
    GOSSIPD: command,
    HAPROXY_CFG: place.config,
    HAPROXY_BEGIN: "# gossipd begin web",
    HAPROXY_END: "# gossipd end web",
    HAPROXY_SERVER_OPTIONS: "check",
    HAPROXY_MASTER_SOCKET: place.masterSocket,
    HAPROXY_PID_FILE: place.pidFile,
    PATH: `${process.env.PATH}:/usr/sbin:/sbin`,
  };
}

/** Builds the contents of the `-lb` config file. */
export function lbConfig(
  place: Pick<HaproxyPlace, "folder" | "config" | "masterSocket">,
  { lb = {}, balancer = {}, pool = {} }: Pick<StageOptions, "lb" | "balancer" | "pool">,
): unknown {
  return {
    state_dir: join(place.folder, "lb"),
    ...lb,
    balancers: [
      {
        name: "edge",
        kind: "haproxy",
        config: place.config,
        master_socket: place.masterSocket,
        slots: 16,
        ...balancer,
        pools: [{ name: "web", members: "role=web", server_options: "check", ...pool }],
      },
    ],
  };
}
