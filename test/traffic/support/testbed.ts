import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { AgentKind } from "../../support/harness/agent-process.ts";
import { agentCommands, packageRoot } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { timeUntil } from "../../support/harness/waiting.ts";
import { ClusterAgent } from "./cluster-agent.ts";
import { configWithoutAborts, Haproxy, type HaproxyLayout, isInService } from "./haproxy.ts";
import type { Network } from "./network.ts";
import { TutorialHandlers, tutorialConfig } from "./tutorial-handlers.ts";
import { WebProcess } from "./web-process.ts";

/**
 * How the proxy learns about membership:
 *
 * - `built-in`: gossipd's balancer, inside the agent.
 * - `sidecar`: `gossipd lb watch` next to a Serf agent.
 * - `dns`: HAProxy queries the gossipd agent's DNS server.
 * - `handlers`: Serf agents with our shell handler.
 * - `classic`: Serf agents with the tutorial scripts (see {@link TutorialHandlers}).
 */
type Integration = "built-in" | "dns" | "sidecar" | "handlers" | "classic";

export interface TestbedOptions {
  readonly integration: Integration;
  /** Timing profile of all agents (default `lan`). */
  readonly profile?: "lan" | "local";
  /** Additional flags for the balancer's agent. */
  readonly args?: readonly string[];
  /** Additional flags for the agents of the web nodes. */
  readonly nodeArgs?: readonly string[];
  /** Overrides for the balancer's config. */
  readonly balancer?: Readonly<Record<string, unknown>>;
  /** Overrides for the config of pool `web`. */
  readonly pool?: Readonly<Record<string, unknown>>;
  /** Top-level config keys, next to `balancers`. */
  readonly lb?: Readonly<Record<string, unknown>>;
  /** Renders the proxy's config. The default depends on `integration`. */
  readonly renderConfig?: (layout: HaproxyLayout) => string;
  /** See `HaproxyOptions.lenientChecks`. */
  readonly lenientChecks?: boolean;
  /**
   * Runs each node in its own network namespace. The first host runs the proxy and its agent, and
   * the rest run web nodes.
   */
  readonly network?: Network;
}

const dnsPort = 8_600;

/** Proxy configs for the integrations that do not use `recommendedConfig`. */
const configRenderers: Partial<Record<Integration, (layout: HaproxyLayout) => string>> = {
  classic: tutorialConfig,
  dns: (layout) => {
    // Let a server that has dropped out of the DNS response finish its in-flight requests.
    const text = configWithoutAborts(layout).replace(/ *# gossipd begin web\n.*\n/, "");
    return `${text}
    server-template web 16 _web._tcp.gossipd resolvers gossipd init-addr none check

resolvers gossipd
    nameserver agent ${layout.ip}:${dnsPort}
    accepted_payload_size 8192
`;
  },
};

/** The port of every web server. Each server has its own IP address. */
export const webPort = 8_080;

/** A web server and its agent. */
export class WebNode {
  readonly web: WebProcess;
  agent: ClusterAgent;

  constructor(web: WebProcess, agent: ClusterAgent) {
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
    this.agent.signalLeave();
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
  readonly serverName?: string;
  /** Whether the agent joins the cluster at startup (default true). */
  readonly joins?: boolean;
}

/**
 * An end-to-end setup of real processes: a proxy, the agent that manages it, and a changing set of
 * web nodes.
 */
export class Testbed {
  readonly haproxy: Haproxy;
  balancer: ClusterAgent;
  /** Running web nodes by name. */
  readonly nodes = new Map<string, WebNode>();
  readonly #options: TestbedOptions;
  readonly #tutorialHandlers: TutorialHandlers | undefined;
  readonly #startProxyAgent: () => Promise<ClusterAgent>;
  readonly #net: (host: number) => string;
  /** Every process that was started, for cleanup. */
  readonly #children: ManagedProcess[] = [];
  #hostCount = 1;

  private constructor(
    options: TestbedOptions,
    deps: Pick<Testbed, "haproxy" | "balancer"> & {
      readonly classic: TutorialHandlers | undefined;
      readonly start: () => Promise<ClusterAgent>;
    },
    net: (host: number) => string,
  ) {
    this.#options = options;
    this.haproxy = deps.haproxy;
    this.balancer = deps.balancer;
    this.#tutorialHandlers = deps.classic;
    this.#startProxyAgent = deps.start;
    this.#net = net;
  }

  /** Starts the proxy and its agent, without any web nodes. */
  static async start(options: TestbedOptions): Promise<Testbed> {
    const { integration, profile = "lan" } = options;
    const loopback = freshNet();
    const hosts = options.network?.hosts;
    const net = (host: number): string =>
      hosts === undefined ? loopback(host) : (hosts[host - 1]?.ip ?? "");
    const within = hosts?.[0]?.within ?? [];
    const text = options.renderConfig ?? configRenderers[integration];
    const haproxy = await Haproxy.start({
      ip: net(1),
      processes: integration === "classic" ? "single" : "master",
      ...(text === undefined ? {} : { renderConfig: text }),
      lenientChecks: options.lenientChecks ?? false,
      within,
    });
    const classic =
      integration === "classic" ? new TutorialHandlers(haproxy.layout, webPort) : undefined;
    const args = [`-profile=${profile}`, ...(options.args ?? [])];
    const env: Record<string, string> = {};
    if (classic !== undefined) args.push(...classic.handlers);
    if (integration === "handlers") {
      args.push(`-event-handler=${join(packageRoot, "handlers", "haproxy.sh")}`);
      Object.assign(env, handlerEnvironment(haproxy.layout), { SERF_RPC_ADDR: `${net(1)}:7373` });
    }
    const file = join(haproxy.layout.directory, "lb.json");
    writeFileSync(file, JSON.stringify(lbConfig(haproxy.layout, options), null, 1));
    if (integration === "built-in") args.push(`-lb=${file}`);
    if (integration === "dns") args.push(`-dns-addr=${net(1)}:${dnsPort}`);
    const start = (): Promise<ClusterAgent> =>
      ClusterAgent.start({
        kind: selectAgentKind(integration),
        name: "edge",
        ip: net(1),
        tags: { role: "lb" },
        args,
        env,
        within,
      });
    try {
      const testbed = new Testbed(
        options,
        { haproxy, balancer: await start(), classic, start },
        net,
      );
      if (integration === "sidecar") await testbed.#startSidecar(file);
      return testbed;
    } catch (error) {
      await haproxy.stop();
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
      { within: this.#commandPrefix(ip) },
    );
    this.#children.push(child);
    await child.waitFor("has started", () => child.combinedOutput !== "");
  }

  /** Restarts the balancer's agent with its original arguments, which include no seeds. */
  async startBalancer(): Promise<void> {
    this.balancer = await this.#startProxyAgent();
  }

  /** Path of the balancer's status file. */
  get statusFile(): string {
    return join(this.haproxy.layout.directory, "lb", "status.json");
  }

  /** Allocates an unused host address. */
  allocateIp(): string {
    this.#hostCount += 1;
    return this.#net(this.#hostCount);
  }

  /** Starts a web server and its agent. Does not wait for the balancer to add the server. */
  async add(
    name: string,
    { ip = this.allocateIp(), tags = {}, serverName = name, joins = true }: NodeOptions = {},
  ): Promise<WebNode> {
    const within = this.#commandPrefix(ip);
    const web = await WebProcess.start({ name: serverName, ip, port: webPort, within });
    this.#children.push(web.child);
    const agent = await this.startAgent(name, ip, tags, joins);
    const node = new WebNode(web, agent);
    this.nodes.set(name, node);
    return node;
  }

  /** Calls {@link add} for each name, two at a time. More parallelism would only add contention. */
  async addAll(names: readonly string[]): Promise<void> {
    for (let index = 0; index < names.length; index += 2) {
      await Promise.all(names.slice(index, index + 2).map((name) => this.add(name)));
    }
  }

  /** Starts only the agent of a web node. */
  async startAgent(
    name: string,
    ip: string,
    tags: Readonly<Record<string, string>> = {},
    joins = true,
  ): Promise<ClusterAgent> {
    const agent = await ClusterAgent.start({
      kind: selectAgentKind(this.#options.integration),
      name,
      ip,
      tags: { role: "web", port: String(webPort), ...tags },
      join: joins ? [this.balancer.gossip] : [],
      args: [`-profile=${this.#options.profile ?? "lan"}`, ...(this.#options.nodeArgs ?? [])],
      within: this.#commandPrefix(ip),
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
  async liveServers(): Promise<string[]> {
    const servers = await this.haproxy.servers();
    return servers
      .filter(isInService)
      .map(({ ip, port, state }) => `${ip}:${port}${state === "ready" ? "" : ` ${state}`}`)
      .sort();
  }

  /** Waits until the servers in service are exactly the running nodes. Returns the elapsed ms. */
  async waitForSync(timeout?: number): Promise<number> {
    const expected = [...this.nodes.values()].map(({ address }) => address).sort();
    let actual: string[] = [];
    return await timeUntil(
      `the servers in service are ${expected.join(", ")}`,
      async () => {
        // The socket may refuse connections during a reload.
        actual = await this.liveServers().catch((error: Error) => [error.message]);
        return actual.join() === expected.join();
      },
      { ...(timeout === undefined ? {} : { timeout }), last: () => actual },
    );
  }

  #commandPrefix(ip: string): readonly string[] {
    return this.#options.network?.hosts.find((host) => host.ip === ip)?.within ?? [];
  }

  async stop(): Promise<void> {
    // SIGKILL also terminates suspended processes.
    await Promise.all(this.#children.map((child) => child.kill()));
    await this.balancer.kill();
    await this.haproxy.stop();
    this.#tutorialHandlers?.stop();
  }
}

function selectAgentKind(integration: Integration): AgentKind {
  return integration === "built-in" || integration === "dns" ? "gossipd" : "serf";
}

function handlerEnvironment(layout: HaproxyLayout): Record<string, string> {
  const [node, program] = agentCommands.gossipd;
  const command = join(layout.directory, "gossipd");
  writeFileSync(command, `#!/bin/sh\nexec '${node}' '${program}' "$@"\n`, { mode: 0o755 });
  return {
    GOSSIPD: command,
    HAPROXY_CFG: layout.config,
    HAPROXY_BEGIN: "# gossipd begin web",
    HAPROXY_END: "# gossipd end web",
    HAPROXY_SERVER_OPTIONS: "check",
    HAPROXY_MASTER_SOCKET: layout.masterSocket,
    HAPROXY_PID_FILE: layout.pidFile,
    PATH: `${process.env.PATH}:/usr/sbin:/sbin`,
  };
}

/** Builds the contents of the `-lb` config file. */
export function lbConfig(
  layout: Pick<HaproxyLayout, "directory" | "config" | "masterSocket">,
  { lb = {}, balancer = {}, pool = {} }: Pick<TestbedOptions, "lb" | "balancer" | "pool">,
): unknown {
  return {
    state_dir: join(layout.directory, "lb"),
    ...lb,
    balancers: [
      {
        name: "edge",
        kind: "haproxy",
        config: layout.config,
        master_socket: layout.masterSocket,
        slots: 16,
        ...balancer,
        pools: [{ name: "web", members: "role=web", server_options: "check", ...pool }],
      },
    ],
  };
}
