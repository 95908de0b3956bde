import { execFile } from "node:child_process";
import { promisify } from "node:util";
import type { ManagedProcess } from "../../support/harness/managed-process.ts";
import { timeUntil } from "../../support/harness/waiting.ts";
import { defaultsSection, globalSection, Haproxy, type HaproxyLayout } from "./haproxy.ts";
import type { Host, Network } from "./network.ts";
import { WebProcess } from "./web-process.ts";

/** The program that moves the virtual IP, such as keepalived or an agent. */
export interface AddressManager {
  readonly child: ManagedProcess;
}

export interface ManagerContext {
  readonly host: Host;
  /** The other balancer. */
  readonly peer: Host;
  readonly haproxy: Haproxy;
  /** The virtual IP in CIDR notation. */
  readonly address: string;
}

/** A host that runs HAProxy and a manager of the virtual IP. */
export interface BalancerHost<Manager extends AddressManager = AddressManager> {
  readonly host: Host;
  readonly haproxy: Haproxy;
  readonly manager: Manager;
}

export interface BalancerPairOptions<Manager extends AddressManager> {
  /** Resolves once the manager is able to take the address. */
  readonly startManager: (context: ManagerContext) => Promise<Manager>;
  /** Overrides HAProxy's global `maxconn`. */
  readonly maxconn?: number;
}

/** The path that HAProxy serves itself. */
export const monitorPath = "/alive";

/**
 * Two balancers that share a virtual IP, in front of one web server. They run on the first two hosts
 * of a connected network.
 */
export class BalancerPair<Manager extends AddressManager = AddressManager> {
  readonly network: Network;
  /** The virtual IP in CIDR notation. */
  readonly address: string;
  readonly balancers: BalancerHost<Manager>[] = [];
  readonly #ip: string;
  readonly #processes: { stop(): Promise<unknown> }[] = [];

  private constructor(network: Network) {
    this.network = network;
    this.#ip = network.ip.replace(/\.254$/, ".100");
    this.address = `${this.#ip}/24`;
  }

  static async start<Manager extends AddressManager>(
    network: Network,
    options: BalancerPairOptions<Manager>,
  ): Promise<BalancerPair<Manager>> {
    const pair = new BalancerPair<Manager>(network);
    try {
      await pair.#start(options);
    } catch (error) {
      await pair.stop();
      throw error;
    }
    return pair;
  }

  /** The virtual IP and the port on which both proxies listen. */
  get target(): { readonly host: string; readonly port: number } {
    return { host: this.#ip, port: this.balancers[0]?.haproxy.layout.port ?? 0 };
  }

  peerOf(balancer: BalancerHost<Manager>): BalancerHost<Manager> {
    return this.balancers.find((other) => other !== balancer) as BalancerHost<Manager>;
  }

  /** Waits until exactly one balancer holds the virtual IP, and returns it. */
  async findHolder(): Promise<BalancerHost<Manager>> {
    let holders: BalancerHost<Manager>[] = [];
    await timeUntil("exactly one balancer holds the virtual IP", async () => {
      holders = [];
      for (const balancer of this.balancers) {
        if (await this.#holdsAddress(balancer.host)) holders.push(balancer);
      }
      return holders.length === 1;
    });
    return holders[0] as BalancerHost<Manager>;
  }

  async waitForHolder(expected: BalancerHost<Manager>): Promise<void> {
    const isHolder = async (): Promise<boolean> => (await this.findHolder()) === expected;
    await timeUntil(`${expected.host.ip} holds the virtual IP`, isHolder, { interval: 50 });
  }

  async stop(): Promise<void> {
    for (const running of this.#processes.splice(0).reverse()) await running.stop();
  }

  async #start(options: BalancerPairOptions<Manager>): Promise<void> {
    const web = await WebProcess.start({ name: "web", ip: this.network.ip });
    this.#processes.push(web.child);
    const [first, second] = [this.network.host(0), this.network.host(1)];
    await this.#startBalancer(first, second, web, options);
    await this.findHolder();
    await this.#startBalancer(second, first, web, options);
  }

  async #startBalancer(
    host: Host,
    peer: Host,
    web: WebProcess,
    { maxconn, startManager }: BalancerPairOptions<Manager>,
  ): Promise<void> {
    const haproxy = await Haproxy.start({
      ip: "0.0.0.0",
      within: host.within,
      renderConfig: (layout) => renderProxyConfig(layout, web, maxconn),
    });
    this.#processes.push(haproxy);
    const manager = await startManager({ address: this.address, haproxy, host, peer });
    this.#processes.push(manager.child);
    this.balancers.push({ host, haproxy, manager });
  }

  async #holdsAddress({ within }: Host): Promise<boolean> {
    const [program = "", ...args] = [...within, "ip", "-o", "addr", "show", "dev", "eth0"];
    const { stdout } = await promisify(execFile)(program, args);
    return stdout.includes(this.address);
  }
}

/** The web server is listed outside the managed block, so the proxy works without an agent too. */
function renderProxyConfig(layout: HaproxyLayout, web: WebProcess, maxconn?: number): string {
  const global = globalSection(layout);
  return `${maxconn === undefined ? global : global.replace(/maxconn \d+/, `maxconn ${maxconn}`)}
${defaultsSection}
frontend users
    bind :${layout.port}
    monitor-uri ${monitorPath}
    default_backend web

backend web
    balance roundrobin
    server fixed ${web.address}
    # gossipd begin web
    # gossipd end web
`;
}
