import { once } from "node:events";
import { onTestFinished } from "vitest";
import { Agent } from "../support/agent/agents.ts";
import { eventually } from "../support/harness/waiting.ts";
import { createOrigin } from "../support/lb/origin.ts";
import { Machine, machineIp } from "./machine.ts";

/** A machine that is configured as in the guide, and the seeds that its configuration names. */
export class Cluster {
  readonly machine: Machine;
  readonly seed: Agent;
  readonly #key: string;

  /** Starts the first seed, but not the machine's agent. */
  static async create(): Promise<Cluster> {
    const machine = await Machine.boot();
    await machine.follow("systemd", "Configure the agent");
    const [key] = JSON.parse(await machine.run("cat /var/lib/gossipd/keyring.json"));
    return new Cluster(
      machine,
      await startWebMember("web1", "192.0.2.11", [`-encrypt=${key}`]),
      key,
    );
  }

  private constructor(machine: Machine, seed: Agent, key: string) {
    this.machine = machine;
    this.seed = seed;
    this.#key = key;
  }

  startSecondMember(): Promise<Agent> {
    return startWebMember("web2", "192.0.2.12", [
      `-encrypt=${this.#key}`,
      `-join=${this.seed.gossip}`,
    ]);
  }

  /** Replaces the cluster's key, restarts a unit, and waits until its agent has rejoined. */
  async rotateKeyAndRestart(unit: string): Promise<void> {
    await this.machine.run(`
      gossipd wait -members 2
      key=$(gossipd keygen)
      gossipd keys -install "$key"
      gossipd keys -use "$key"
      gossipd keys -remove '${this.#key}'
      systemctl restart ${unit}
      gossipd wait -members 2`);
  }

  /** Waits until the seed lists the machine's member with this status and `state` tag. */
  async waitForMachine(status: string, state?: string): Promise<void> {
    const find = async () =>
      (await this.seed.members()).find(({ addr }) => addr.startsWith(machineIp));
    await eventually(`the machine is ${status}`, async () => {
      const member = await find();
      return member?.status === status && (state === undefined || member.tags.state === state);
    });
  }
}

/** Starts an agent and a web server that responds with its name, and never responds to `/hang`. */
async function startWebMember(name: string, ip: string, args: readonly string[]): Promise<Agent> {
  const server = createOrigin((request, response) => {
    if (request.url === "/hang") response.write("hanging\n");
    else response.end(name);
  });
  await once(server.listen(8080, ip), "listening");
  const agent = await Agent.start({ kind: "gossipd", name, ip, tags: { role: "web" }, args });
  onTestFinished(async () => {
    server.close();
    server.closeAllConnections();
    await agent.end();
  });
  return agent;
}
