import { join } from "node:path";
import { shellQuoted } from "../base/shell-words.js";
import type { Millis } from "../base/units.js";
import { AgentProgram, type AgentProgramOptions, packageRoot } from "../kit/agent-program.js";
import { freePort } from "../kit/loopback.js";
import type { Program } from "../kit/program.js";
import type { ClusterChange, DemoStep } from "./expectation.js";
import type { DemoProxy } from "./load-balancer.js";
import { tellNews } from "./news.js";
import { tell } from "./screen.js";
import { startServer, type Workshop } from "./workshop.js";

/** The balancer is host 10; every web node that starts gets the next address. */
const balancerHost = 10;

/** How long an agent may take to start and to join. */
const agentStartBound: Millis = 15_000;
/** How long an agent may take to leave, and a server to finish what is under way. */
const agentEndBound: Millis = 10_000;
const serverEndBound: Millis = 7_000;

/** The processes of the demo's nodes. */
export class Cluster {
  /** Web nodes that are gone and may return, the last one last. */
  gone: readonly string[] = [];
  readonly #workshop: Workshop;
  readonly #hasManyAddresses: boolean;
  /** A web server and the agent beside it: two processes that share a machine, or would. */
  readonly #running = new Map<string, { server: Program; agent: Program }>();
  /** The address of the balancer's agent, which all others join. */
  #seed = "";
  #nextHost = balancerHost;

  constructor(workshop: Workshop, hasManyAddresses: boolean) {
    this.#workshop = workshop;
    this.#hasManyAddresses = hasManyAddresses;
  }

  /** The names of the web nodes, web2 before web10. */
  get running(): string[] {
    const names = [...this.#running.keys()];
    return names.sort((one, other) => one.localeCompare(other, "en", { numeric: true }));
  }

  async startBalancerAgent({ env, handler }: DemoProxy): Promise<void> {
    const script = shellQuoted(join(packageRoot, handler));
    const agent = await this.#startAgent({
      name: "balancer",
      ip: this.#takeIp(),
      tags: { role: "balancer" },
      args: ["-event-handler", `*=${script}`, "-log-level", "debug"],
      env,
      onLine: tellNews,
    });
    this.#seed = agent.gossip;
  }

  /** A node that starts gets a new address. */
  async plan(step: DemoStep): Promise<ClusterChange> {
    if (step.kind === "stop" || step.kind === "kill") return step;
    const ip = this.#takeIp();
    return { ...step, address: `${ip}:${await freePort(ip)}` };
  }

  carryOut({ address, kind, name }: ClusterChange): Promise<void> {
    if (address !== undefined) return this.#start(name, address);
    return kind === "kill" ? this.#kill(name) : this.#leave(name);
  }

  async #start(name: string, address: string): Promise<void> {
    const [ip = "", port = ""] = address.split(":");
    // The server first: a member of the group can serve.
    const server = await startServer(`web server ${name}`, ["web-server", name, ip, port]);
    const tags = { role: "web", port };
    const agent = await this.#startAgent({ name, ip, tags, join: [this.#seed] });
    this.#running.set(name, { server, agent });
    this.gone = this.gone.filter((other) => other !== name);
  }

  /** As if the machine had lost its power. With Serf the name cannot return elsewhere soon. */
  async #kill(name: string): Promise<void> {
    const node = this.#running.get(name);
    this.#running.delete(name);
    tell(name, "its agent and its web server get a SIGKILL");
    await Promise.all([node?.agent.kill(), node?.server.kill()]);
    if (this.#workshop.hasOwnAgent) this.gone = [...this.gone, name];
  }

  async #leave(name: string): Promise<void> {
    tell(name, "its agent leaves; its web server still answers");
    const signal = this.#workshop.hasOwnAgent ? "SIGTERM" : "SIGINT";
    await this.#running.get(name)?.agent.stop(agentEndBound, signal);
  }

  /** After a leave, once the balancer sends the node nothing any more. */
  async stopServer(name: string): Promise<void> {
    const node = this.#running.get(name);
    this.#running.delete(name);
    this.gone = [...this.gone, name];
    await node?.server.stop(serverEndBound);
    tell(name, "its web server has stopped");
  }

  #takeIp(): string {
    return `127.0.0.${this.#hasManyAddresses ? this.#nextHost++ : 1}`;
  }

  async #startAgent(options: AgentProgramOptions): Promise<AgentProgram> {
    const { gossipd, path } = this.#workshop;
    const [port, rpcPort] = [await freePort(options.ip), await freePort(options.ip)];
    const env = { PATH: path, SERF_RPC_ADDR: `${options.ip}:${rpcPort}`, ...options.env };
    const placed = { ...options, port, rpcPort, env, leadsGroup: true };
    return new AgentProgram([gossipd, "agent"], placed).started(agentStartBound);
  }
}
