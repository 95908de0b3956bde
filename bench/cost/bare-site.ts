import { ManagedProcess } from "../../test/support/harness/managed-process.ts";
import type { Host, Network } from "../../test/traffic/support/network.ts";
import { getApplicationCommand } from "../../test/traffic/support/slow-starting-server.ts";
import { bareBalancer, bareServer } from "./bare-node.ts";

/** The hosts and applications of the README's site, with bare Node.js in place of each agent. */
export class BareSite {
  readonly #network: Network;
  readonly #processes: ManagedProcess[] = [];

  constructor(network: Network) {
    this.#network = network;
  }

  /** Starts the programs with `node`, and returns those of the servers once their checks pass. */
  async start(node: string): Promise<readonly ManagedProcess[]> {
    this.#startMember(this.#network.host(0), node, bareBalancer);
    const servers = this.#network.hosts.slice(1).map((host, index) => {
      const name = `web${index}`;
      this.#processes.push(new ManagedProcess(name, getApplicationCommand(name, host.ip), host));
      return this.#startMember(host, node, bareServer);
    });
    for (const server of servers)
      await server.waitFor("passes its check", () => server.stdout.includes("ready"));
    return servers;
  }

  async stop(): Promise<void> {
    await Promise.all(this.#processes.map((child) => child.kill()));
  }

  #startMember(host: Host, node: string, script: string): ManagedProcess {
    const peers = this.#network.hosts.filter((peer) => peer !== host).map(({ ip }) => ip);
    const member = new ManagedProcess("Node.js", [node, "-e", script, host.ip, ...peers], host);
    this.#processes.push(member);
    return member;
  }
}
