import {
  type AgentKind,
  AgentProcess,
  type AgentProcessOptions,
} from "../../test/support/harness/agent-process.ts";
import type { ManagedProcess } from "../../test/support/harness/managed-process.ts";
import { timeUntil } from "../../test/support/harness/waiting.ts";
import { LoadGenerator } from "../../test/traffic/support/load-client.ts";
import type { Host } from "../../test/traffic/support/network.ts";
import { webPort } from "../../test/traffic/support/testbed.ts";
import { WebProcess } from "../../test/traffic/support/web-process.ts";
import { resolveCommand } from "../peers/kinds.ts";
import type { ManagedProxy, StartProxy } from "./proxies.ts";

/** A web server and its agent. */
export interface Server {
  readonly host: Host;
  readonly agent: AgentProcess;
  readonly web: ManagedProcess;
}

/** A proxy, the agent that manages it, and web servers. All agents use their default settings. */
export class ProxyCluster {
  readonly kind: AgentKind;
  readonly proxy: ManagedProxy;
  readonly balancer: AgentProcess;
  /** Every process that was started, for cleanup. */
  readonly #processes: ManagedProcess[] = [];

  private constructor(kind: AgentKind, proxy: ManagedProxy, { ip, within }: Host) {
    this.kind = kind;
    this.proxy = proxy;
    this.balancer = this.#spawnAgent({ name: "lb", ip, within, args: proxy.agentArgs });
  }

  /** Runs `use` with the proxy on the first of `hosts`, and a server on each of the others. */
  static async run<T>(
    kind: AgentKind,
    startProxy: StartProxy,
    [proxyHost, ...hosts]: readonly Host[],
    use: (cluster: ProxyCluster, servers: Server[]) => Promise<T>,
  ): Promise<T> {
    if (proxyHost === undefined) throw new Error("the proxy needs a host");
    const cluster = new ProxyCluster(kind, await startProxy(kind, proxyHost), proxyHost);
    try {
      await cluster.balancer.waitUntilStarted();
      const servers: Server[] = [];
      for (const host of hosts) servers.push(await cluster.startServer(host));
      for (const server of servers) await cluster.waitUntil(server, "in rotation");
      return await use(cluster, servers);
    } finally {
      await Promise.all(cluster.#processes.map((child) => child.kill()));
      await cluster.proxy.stop();
    }
  }

  async startServer(host: Host): Promise<Server> {
    const { ip, within } = host;
    const name = `web${ip.split(".").at(-1)}`;
    const { child: web } = await WebProcess.start({ name, ip, port: webPort, within });
    this.#processes.push(web);
    const join = [this.balancer.gossip];
    const agent = this.#spawnAgent({ name, ip, within, tags: { role: "web" }, join });
    return { host, web, agent: await agent.waitUntilStarted() };
  }

  /** Polls the proxy every `interval` ms until a server is in the given state. */
  async waitUntil(
    { agent }: Server,
    state: "in rotation" | "out of rotation",
    interval = 50,
  ): Promise<void> {
    const isReached = async (): Promise<boolean> =>
      (await this.proxy.listServers())?.includes(agent.ip) === (state === "in rotation");
    await timeUntil(`${agent.name} is ${state}`, isReached, { interval });
  }

  /** Starts 60 requests per second from enough clients that a stuck request delays no other. */
  startLoad(): LoadGenerator {
    const clients = { fresh: 60, kept: 90, post: 30 };
    return LoadGenerator.start({ target: this.proxy.target, clients, rate: 60 });
  }

  #spawnAgent(options: AgentProcessOptions): AgentProcess {
    const agent = new AgentProcess([...resolveCommand(this.kind), "agent"], options);
    this.#processes.push(agent);
    return agent;
  }
}

/** Sends `signal` to a server's agent and web server. */
export function signalServer({ agent, web }: Server, signal: NodeJS.Signals): void {
  web.signal(signal);
  agent.signal(signal);
}
