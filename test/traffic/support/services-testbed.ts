import type { AgentProcessOptions } from "../../support/harness/agent-process.ts";
import type { ManagedProcess } from "../../support/harness/managed-process.ts";
import { ClusterAgent } from "./cluster-agent.ts";
import { type Host, Network } from "./network.ts";
import { requestHost } from "./request-host.ts";
import { type ProxyName, type SampleOptions, SampleProxy } from "./sample-proxy.ts";
import { WebNode, webPort } from "./testbed.ts";
import { WebProcess } from "./web-process.ts";

/** A proxy that runs from its sample files, and the agent that manages it. */
export interface Edge {
  readonly proxy: SampleProxy;
  readonly agent: ClusterAgent;
  readonly host: Host;
  readonly target: { readonly host: string; readonly port: number };
}

/** Returns the host at which the samples serve a service. */
export function getServiceHost(service: string): string {
  return `${service}.apps.example.com`;
}

/**
 * A cluster of proxies that are configured with the `services` samples, and members that come and
 * go. Each of them has its own network namespace.
 */
export class ServicesTestbed {
  readonly network: Network;
  readonly #proxies: SampleProxy[] = [];
  readonly #children: ManagedProcess[] = [];
  readonly #seeds: string[] = [];
  #hostCount = 0;

  /** `maxHosts` limits the number of proxies and members, because addresses are not reused. */
  constructor(maxHosts = 10) {
    this.network = new Network(maxHosts, { connected: true });
  }

  async addEdge(name: ProxyName, options: SampleOptions = {}): Promise<Edge> {
    const host = this.#takeHost();
    const proxy = new SampleProxy(name, host, options);
    this.#proxies.push(proxy);
    const target = { host: host.ip, port: 80 };
    await proxy.child.waitFor(
      "listens",
      async () => (await requestHost(target, "unknown")) !== "ECONNREFUSED",
    );
    const agent = await this.#startAgent({ name, ...host, args: [`-lb=${proxy.lbFile}`] });
    this.#seeds.push(agent.gossip);
    return { proxy, agent, host, target };
  }

  /** Starts a member of `service`. Does not wait for the balancers to add it. */
  async add(
    service: string,
    name: string,
    tags: Readonly<Record<string, string>> = {},
  ): Promise<WebNode> {
    const host = this.#takeHost();
    const web = await WebProcess.start({ name, port: webPort, ...host });
    this.#children.push(web.child);
    const agent = await this.#startAgent({
      name,
      ...host,
      tags: { public: "true", role: service, ...tags },
      // The deadline is out of reach, so a drain ends only when the proxy releases the server.
      args: ["-drain-timeout=10m"],
    });
    return new WebNode(web, agent);
  }

  async stop(): Promise<void> {
    await Promise.all(this.#children.map((child) => child.kill()));
    await Promise.all(this.#proxies.map((proxy) => proxy.stop()));
    this.network.remove();
  }

  #takeHost(): Host {
    this.#hostCount += 1;
    return this.network.host(this.#hostCount - 1);
  }

  async #startAgent(options: AgentProcessOptions): Promise<ClusterAgent> {
    const agent = await ClusterAgent.start({ kind: "gossipd", join: this.#seeds, ...options });
    this.#children.push(agent);
    return agent;
  }
}
