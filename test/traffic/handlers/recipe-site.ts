import { once } from "node:events";
import { createServer, type Server } from "node:http";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFailed, onTestFinished } from "vitest";
import { runCli } from "../../support/agent/agents.ts";
import { AgentProcess, gossipdBin } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { startLoad } from "../harness/start-load.ts";
import { browserClients } from "../support/load-client.ts";
import { formatLoadReport } from "../support/load-recorder.ts";
import { printMeasurement } from "../support/print-measurement.ts";
import { Recipe, type RecipeName } from "../support/recipe.ts";
import { SlowStartingServer } from "../support/slow-starting-server.ts";

/** A recipe's proxy and agent on the first address of a subnet. */
export class RecipeSite {
  readonly ip = freshNet();
  readonly recipe: Recipe;
  balancer!: AgentProcess;

  private constructor(name: RecipeName, bin: string) {
    this.recipe = new Recipe(name, { ip: this.ip(1), within: [] }, join(bin, "../.."));
    onTestFinished(() => this.recipe.stop());
  }

  /**
   * The balancer runs the executable `bin`, with the files of the same package. `flags` follow those of
   * the recipe.
   */
  static async start(
    name: RecipeName,
    bin = gossipdBin,
    flags: readonly string[] = [],
  ): Promise<RecipeSite> {
    const site = new RecipeSite(name, bin);
    await site.recipe.waitUntilStarted();
    const { args, env } = site.recipe.agentOptions;
    site.balancer = await site.#startAgent("lb", 1, { args: [...args, ...flags], env }, bin);
    onTestFailed(() => printMeasurement(site.balancer.combinedOutput.slice(-8_000)));
    return site;
  }

  /** Starts an application under `gossipd run` with its default timeouts. */
  async addSupervisedServer(host: number, bin = gossipdBin): Promise<SlowStartingServer> {
    const server = new SlowStartingServer({
      name: `web${host}`,
      ip: this.ip(host),
      within: [],
      seed: this.balancer.gossip,
      program: [process.execPath, bin],
    });
    onTestFinished(() => server.kill());
    await this.#waitUntilApplied(server.agent, "-tag=state=ready");
    return server;
  }

  /**
   * Starts an application with a sidecar agent. `/drop` closes the connection without a response, and
   * `/busy` delays all responses, including those to checks, for four seconds.
   */
  async addSidecarServer(host: number): Promise<Server> {
    let busy: Promise<void> | undefined;
    const server = createServer(async ({ socket, url }, response) => {
      if (url === "/busy") busy = sleep(4_000);
      await busy;
      if (url === "/drop") socket.destroy();
      else response.end(`web${host}`);
    }).listen(8080, this.ip(host));
    onTestFinished(() => void server.close().closeAllConnections());
    await once(server, "listening");
    const options = { tags: { role: "web", port: "8080" }, join: [this.balancer.gossip] };
    await this.#waitUntilApplied(await this.#startAgent(`web${host}`, host, options));
    return server;
  }

  async post(path: string): Promise<number> {
    const { host, port } = this.recipe.target;
    return (await fetch(`http://${host}:${port}${path}`, { method: "POST" })).status;
  }

  #startAgent(
    name: string,
    host: number,
    options: object,
    bin = gossipdBin,
  ): Promise<AgentProcess> {
    const command = [process.execPath, bin, "agent"];
    const agent = new AgentProcess(command, { ...options, name, ip: this.ip(host) });
    onTestFinished(() => agent.kill());
    return agent.waitUntilStarted();
  }

  async #waitUntilApplied({ name }: AgentProcess, ...flags: readonly string[]): Promise<void> {
    const args = ["wait", `-name=${name}`, "-lb-applied", `-rpc-addr=${this.balancer.rpc}`];
    expect(await runCli("gossipd", [...args, ...flags])).toMatchObject({ code: 0 });
  }
}

/**
 * Replaces a recipe's only server twice, under the load of browsers and other clients, and expects no
 * request to be lost. `addServer` resolves when the balancer has applied the server with that number.
 */
export async function expectLosslessDeploys(
  { target }: Recipe,
  addServer: (host: number) => Promise<{ stop(): Promise<unknown> }>,
): Promise<void> {
  let old = await addServer(2);
  // The proxies retry a refused connection, so only a slow request shows that a server stopped too early.
  const clients = { fresh: 2, freshPost: 2, report: 2, ...browserClients };
  const load = startLoad({ target, clients, rate: 30 });
  for (const host of [3, 4]) {
    const next = await addServer(host);
    await old.stop();
    old = next;
  }
  await load.waitForBrowsers();
  const report = await load.stop();
  printMeasurement(formatLoadReport(report));
  expect(report.lost).toEqual([]);
}
