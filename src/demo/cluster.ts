import type { Millis } from "../base/units.js";
import { freePort } from "../kit/loopback.js";
import { Program } from "../kit/program.js";
import { readComplaint, readNews, startAgent } from "./agent.js";
import { after, type ClusterChange, type ExpectedServers } from "./expectation.js";
import type { DemoProxy } from "./load-balancer.js";
import type { Workshop } from "./workshop.js";
import { demoProgram } from "./workshop.js";

/** The balancer is host 10; every web node that starts gets the next address. */
const balancerHost = 10;

/** What a user may ask for. Where a node goes is for the cluster to say. */
export interface DemoStep {
  readonly kind: ClusterChange["kind"];
  readonly name: string;
}

/** A step and where it happens. */
export interface PlacedChange {
  readonly change: ClusterChange;
  /** Of a node that starts. */
  readonly place: WebNodePlace | undefined;
}

export interface ClusterParts {
  readonly workshop: Workshop;
  /** The loopback address of host 1 to 254. */
  readonly addressOf: (host: number) => string;
  readonly proxy: DemoProxy;
  /** SIGTERM, or what makes the agent leave that stands in for gossipd. */
  readonly leaveSignal: NodeJS.Signals;
  /** True if a name may return elsewhere soon after it failed. */
  readonly killedReturn: boolean;
  readonly tell: (who: string, text: string) => void;
}

const serverStartBound: Millis = 10_000;
/** How long an agent may take to leave, and a server to finish what is under way. */
const agentEndBound: Millis = 10_000;
const serverEndBound: Millis = 7_000;

/** Where a web node and its agent listen. */
interface WebNodePlace {
  readonly name: string;
  readonly ip: string;
  readonly webPort: number;
  readonly agentPort: number;
  readonly rpcPort: number;
}

/** The nodes of the demo: what runs, what was stopped, and what the balancer should serve. */
export class Cluster {
  expected: ExpectedServers = new Map();
  readonly #parts: ClusterParts;
  readonly #running = new Map<string, WebNode>();
  /** Nodes that are gone and may return, the last one last. */
  readonly #gone = new Set<string>();
  /** The address of the balancer's agent, which everybody joins. */
  #seed = "";
  #hostsUsed = 0;

  constructor(parts: ClusterParts) {
    this.#parts = parts;
  }

  /** The names of the web nodes, web2 before web10. */
  get running(): string[] {
    const names = [...this.#running.keys()];
    return names.sort((one, other) => one.localeCompare(other, "en", { numeric: true }));
  }

  get gone(): string[] {
    return [...this.#gone];
  }

  get killedReturn(): boolean {
    return this.#parts.killedReturn;
  }

  /** Members of the group, the balancer's agent included. */
  get members(): number {
    return this.#running.size + 1;
  }

  async startBalancerAgent(): Promise<void> {
    const { workshop, addressOf, proxy, tell } = this.#parts;
    const ip = addressOf(balancerHost);
    const port = await freePort(ip);
    await startAgent(workshop, {
      name: "balancer",
      ip,
      port,
      rpcPort: await freePort(ip),
      tags: { role: "balancer" },
      handler: proxy.handler,
      onLine: (line) => {
        const news = readNews(line);
        if (news !== undefined) tell(news.name, `${news.what}, says the balancer's agent`);
        const complaint = readComplaint(line);
        if (complaint !== undefined) tell("handler", complaint);
      },
    });
    this.#seed = `${ip}:${port}`;
  }

  /** Decides where `step` happens, and expects its outcome from now on. */
  async plan(step: DemoStep): Promise<PlacedChange> {
    const { kind, name } = step;
    if (kind === "stop" || kind === "kill") {
      this.expected = after(this.expected, { kind, name });
      return { change: { kind, name }, place: undefined };
    }
    const place = await this.#newPlace(name);
    const change = { kind, name, address: `${place.ip}:${place.webPort}` };
    this.expected = after(this.expected, change);
    return { change, place };
  }

  /** The part of a change that the balancer is to follow. */
  async begin({ change, place }: PlacedChange): Promise<void> {
    const { workshop, leaveSignal, tell } = this.#parts;
    if (place !== undefined) {
      const node = await WebNode.start(workshop, place, this.#seed);
      this.#running.set(place.name, node);
      this.#gone.delete(place.name);
      return;
    }
    const node = this.#running.get(change.name);
    if (node === undefined) return;
    if (change.kind === "kill") {
      this.#running.delete(change.name);
      tell(change.name, "its agent and its web server get a SIGKILL");
      await node.kill();
      if (this.killedReturn) this.#gone.add(change.name);
    } else {
      tell(change.name, "its agent leaves; its web server still answers");
      await node.leave(leaveSignal);
    }
  }

  /** What may only be done once the balancer has followed, and sends `node` nothing any more. */
  async finish({ change }: PlacedChange): Promise<void> {
    const node = this.#running.get(change.name);
    if (change.kind !== "stop" || node === undefined) return;
    this.#running.delete(change.name);
    this.#gone.add(change.name);
    await node.stopServer();
    this.#parts.tell(change.name, "its web server has stopped");
  }

  async #newPlace(name: string): Promise<WebNodePlace> {
    const { addressOf } = this.#parts;
    this.#hostsUsed += 1;
    const ip = addressOf(balancerHost + this.#hostsUsed);
    return {
      name,
      ip,
      webPort: await freePort(ip),
      agentPort: await freePort(ip),
      rpcPort: await freePort(ip),
    };
  }
}

/** A web server and the agent beside it: two processes that share a machine, or would. */
class WebNode {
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
