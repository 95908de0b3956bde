import { createServer, type Server } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { Agent } from "../../../src/lib/index.ts";

/**
 * Usage: `crowd.js JOIN PORT SPREAD NAME=IP...`
 *
 * Runs many members, each with a web server, in one process, because a small machine cannot start
 * fifty processes within two seconds. Reads one command per line from stdin:
 *
 * - `join`: joins the running agents to the cluster, staggered over SPREAD ms.
 * - `flap PERIOD`: crashes and restarts each agent and its web server once every PERIOD ms.
 * - `stay`: stops flapping and leaves all members up.
 * - `leave`: makes all agents leave. The web servers keep running.
 *
 * Reports progress on stdout as `listening`, `joined`, `stays` and `left`.
 */
const [seedAddress = "", port = "", spread = "", ...memberSpecs] = process.argv.slice(2);

class CrowdMember {
  readonly name: string;
  readonly ip: string;
  #agent: Agent | undefined;
  #server: Server | undefined;

  constructor(spec: string) {
    const [name = "", ip = ""] = spec.split("=");
    this.name = name;
    this.ip = ip;
  }

  async listen(): Promise<void> {
    const server = createServer({ keepAliveTimeout: 75_000 }, (request, response) => {
      request.resume();
      response.setHeader("x-served-by", this.name);
      response.end(`${this.name}\n`);
    });
    await new Promise<void>((resolve) => server.listen(Number(port), this.ip, resolve));
    this.#server = server;
  }

  /** Starts the agent without joining. */
  async start(): Promise<void> {
    const { ip, name } = this;
    this.#agent ??= await Agent.start({ name, bind: ip, tags: { role: "web", port } });
  }

  async join(): Promise<void> {
    await this.#agent?.join([seedAddress]);
  }

  async leave(): Promise<void> {
    const agent = this.#agent;
    this.#agent = undefined;
    await agent?.leave();
  }

  /** Stops the web server and the agent abruptly, as in a power failure. */
  async crash(): Promise<void> {
    const server = this.#server;
    const agent = this.#agent;
    this.#server = undefined;
    this.#agent = undefined;
    server?.closeAllConnections();
    await new Promise((resolve) => server?.close(resolve));
    await agent?.stop();
  }

  async restart(): Promise<void> {
    await this.listen();
    await this.start();
    await this.join();
  }
}

const members = memberSpecs.map((spec) => new CrowdMember(spec));
let flapping = false;

/**
 * The member stays down for two thirds of each period, which is long enough for the failure to be
 * detected.
 */
async function flap(member: CrowdMember, period: number, offset: number): Promise<void> {
  await sleep(offset);
  while (flapping) {
    const startedAt = performance.now();
    await member.crash();
    await sleep((2 / 3) * period);
    await member.restart();
    await sleep(period - (performance.now() - startedAt));
  }
}

const commands: Readonly<Record<string, (value: number) => Promise<void>>> = {
  join: async () => {
    const startedAt = performance.now();
    const joins = members.map(async (member, index) => {
      await sleep((Number(spread) * index) / members.length);
      await member.join();
    });
    await Promise.all(joins);
    process.stdout.write(`joined in ${(performance.now() - startedAt).toFixed(0)} ms\n`);
  },
  flap: async (period) => {
    flapping = true;
    await Promise.all(
      members.map((member, index) => flap(member, period, (period * index) / members.length)),
    );
    process.stdout.write("stays\n");
  },
  stay: async () => {
    flapping = false;
  },
  leave: async () => {
    await Promise.all(members.map((member) => member.leave()));
    process.stdout.write("left\n");
  },
};

process.stdin.setEncoding("utf8").on("data", (text: string) => {
  for (const line of text.split("\n").filter(Boolean)) {
    const [command = "", value = ""] = line.split(" ");
    commands[command]?.(Number(value)).catch((error: Error) => {
      process.stderr.write(`${line}: ${error.message}\n`);
      process.exit(1);
    });
  }
});
// Exit when the parent process closes stdin.
process.stdin.on("end", () => process.exit(0));
for (const member of members) {
  await member.listen();
  await member.start();
}
process.stdout.write("listening\n");
