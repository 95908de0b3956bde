import { AgentProcess } from "../../test/support/harness/agent-process.ts";
import { eventually } from "../../test/support/harness/waiting.ts";
import type { Network } from "../../test/traffic/support/network.ts";
import { Recipe } from "../../test/traffic/support/recipe.ts";
import { SlowStartingServer } from "../../test/traffic/support/slow-starting-server.ts";

/** The README's HAProxy and handler pool on a network's first host, and a web server on each other host. */
export class ReadmeSite {
  readonly #network: Network;
  readonly #recipe: Recipe;
  #balancer: AgentProcess | undefined;
  #servers: readonly SlowStartingServer[] = [];

  constructor(network: Network) {
    this.#network = network;
    this.#recipe = new Recipe("README", network.host(0));
  }

  /** Starts the agents with `program`, and returns those of the servers once all are in rotation. */
  async start(program: string): Promise<readonly AgentProcess[]> {
    await this.#recipe.waitUntilStarted();
    this.#balancer = new AgentProcess([program, "agent"], {
      ...this.#network.host(0),
      ...this.#recipe.agentOptions,
      name: "lb",
    });
    await this.#balancer.waitUntilStarted();
    const options = { program: [program], seed: this.#balancer.ip, args: ["-check-fail-open"] };
    this.#servers = this.#network.hosts
      .slice(1)
      .map((host, index) => new SlowStartingServer({ ...host, ...options, name: `web${index}` }));
    const countListed = () => this.#recipe.readFile("web.cfg").match(/^\s*server /gm)?.length;
    await eventually("all servers are in rotation", () => countListed() === this.#servers.length);
    return this.#servers.map(({ agent }) => agent);
  }

  async stop(): Promise<void> {
    await Promise.all([this.#balancer?.kill(), ...this.#servers.map((server) => server.kill())]);
    await this.#recipe.stop();
  }
}
