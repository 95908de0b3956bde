import type { ManagedProcess } from "#harness/managed-process.js";
import { ClusterAgent } from "./cluster-agent.js";
import { Network } from "./network.js";
import { requestHost } from "./request-host.js";
import { type ProxyName, SampleProxy } from "./sample-proxy.js";
import { WebNode, webPort } from "./testbed.js";
import { WebProcess } from "./web-process.js";

/** Maximum number of members that a testbed can start. Addresses are not reused. */
const maxMembers = 9;

/** Returns the host at which the samples serve a service. */
export function getServiceHost(service: string): string {
  return `${service}.apps.example.com`;
}

/**
 * A proxy that is configured with the `services` sample, its agent, and members that come and go.
 * Each of them has its own network namespace.
 */
export class ServicesTestbed {
  readonly proxy: SampleProxy;
  readonly target: { readonly host: string; readonly port: number };
  readonly #network = new Network(1 + maxMembers, { connected: true });
  readonly #children: ManagedProcess[] = [];
  #agent: ClusterAgent | undefined;
  #memberCount = 0;

  private constructor(name: ProxyName, balancer: Readonly<Record<string, unknown>>) {
    const host = this.#network.host(0);
    this.proxy = new SampleProxy(name, host, balancer);
    this.target = { host: host.ip, port: 80 };
  }

  /** Starts the proxy and its agent. `balancer` overrides keys of the sample's balancer. */
  static async start(
    name: ProxyName,
    balancer: Readonly<Record<string, unknown>> = {},
  ): Promise<ServicesTestbed> {
    const testbed = new ServicesTestbed(name, balancer);
    try {
      await testbed.#startAgent();
      return testbed;
    } catch (error) {
      await testbed.stop();
      throw error;
    }
  }

  /** The agent that manages the proxy. */
  get agent(): ClusterAgent {
    if (this.#agent === undefined) throw new Error("the agent was not started");
    return this.#agent;
  }

  /** Starts a member of `service`. Does not wait for the balancer to add it. */
  async add(
    service: string,
    name: string,
    tags: Readonly<Record<string, string>> = {},
  ): Promise<WebNode> {
    this.#memberCount += 1;
    const host = this.#network.host(this.#memberCount);
    const web = await WebProcess.start({ name, port: webPort, ...host });
    this.#children.push(web.child);
    const agent = await ClusterAgent.start({
      kind: "gossipd",
      name,
      ...host,
      tags: { public: "true", role: service, ...tags },
      join: [this.agent.gossip],
      // The deadline is out of reach, so a drain ends only when the proxy releases the server.
      args: ["-drain-timeout=10m"],
    });
    this.#children.push(agent);
    return new WebNode(web, agent);
  }

  async stop(): Promise<void> {
    await Promise.all(this.#children.map((child) => child.kill()));
    await this.proxy.stop();
    this.#network.remove();
  }

  async #startAgent(): Promise<void> {
    await this.proxy.child.waitFor(
      "listens",
      async () => (await requestHost(this.target, "unknown")) !== "ECONNREFUSED",
    );
    this.#agent = await ClusterAgent.start({
      kind: "gossipd",
      name: "edge",
      ...this.#network.host(0),
      args: [`-lb=${this.proxy.lbFile}`],
    });
    this.#children.push(this.#agent);
  }
}
