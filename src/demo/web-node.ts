import type { Millis } from "../base/units.js";
import { Program } from "../kit/program.js";
import { startAgent } from "./agent.js";
import { demoProgram, type Workshop } from "./workshop.js";

const serverStartBound: Millis = 10_000;
/** How long an agent may take to leave, and a server to finish what is under way. */
const agentEndBound: Millis = 10_000;
const serverEndBound: Millis = 7_000;

/** Where a web node and its agent listen. */
export interface WebNodePlace {
  readonly name: string;
  readonly ip: string;
  readonly webPort: number;
  readonly agentPort: number;
  readonly rpcPort: number;
}

/** A web server and the agent beside it: two processes that share a machine, or would. */
export class WebNode {
  readonly place: WebNodePlace;
  readonly #server: Program;
  readonly #agent: Program;

  private constructor(place: WebNodePlace, server: Program, agent: Program) {
    this.place = place;
    this.#server = server;
    this.#agent = agent;
  }

  /** The server first: who is in the group can serve. `join` is the address of a member. */
  static async start(workshop: Workshop, place: WebNodePlace, join: string): Promise<WebNode> {
    const { name, ip, webPort, agentPort, rpcPort } = place;
    const args = [demoProgram, "web-server", name, ip, String(webPort)];
    const server = new Program(`web server ${name}`, [process.execPath, ...args], {
      leadsGroup: true,
    });
    await server.becomes("is ready", () => server.stdout.includes("listening"), serverStartBound);
    const agent = await startAgent(workshop, {
      name,
      ip,
      port: agentPort,
      rpcPort,
      tags: { role: "web", port: String(webPort) },
      join: [join],
    });
    return new WebNode(place, server, agent);
  }

  /** The agent leaves the group. The server goes on: the balancer does not know yet. */
  async leave(signal: NodeJS.Signals): Promise<void> {
    await this.#agent.stop(agentEndBound, signal);
  }

  async stopServer(): Promise<void> {
    await this.#server.stop(serverEndBound);
  }

  /** `kill -9` to both, as if the machine had lost its power. */
  async kill(): Promise<void> {
    await Promise.all([this.#agent.kill(), this.#server.kill()]);
  }
}
