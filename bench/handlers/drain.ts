import type { Millis } from "../../src/base/units.ts";
import { ManagedProcess } from "../../test/support/harness/managed-process.ts";
import { pause } from "../../test/support/harness/waiting.ts";
import type { Network } from "../../test/traffic/support/network.ts";
import { Recipe } from "../../test/traffic/support/recipe.ts";
import { SlowStartingServer } from "../../test/traffic/support/slow-starting-server.ts";
import { BenchAgent } from "../peers/bench-agent.ts";
import { resolveCommand } from "../peers/kinds.ts";

/**
 * Returns the run times of `gossipd drain` for one of two idle servers behind the README's HAProxy
 * and scripts. The network needs three hosts.
 */
export async function measureDrains(network: Network, count: number): Promise<readonly Millis[]> {
  const host = network.host(0);
  const recipe = new Recipe("README", host);
  const program = resolveCommand("gossipd");
  const servers: SlowStartingServer[] = [];
  const startServer = (index: number): SlowStartingServer => {
    const options = { ...network.host(index), name: `web${index}`, program, seed: host.ip };
    const server = new SlowStartingServer(options);
    servers.push(server);
    return server;
  };
  let agent: BenchAgent | undefined;
  try {
    await recipe.waitUntilStarted();
    agent = await BenchAgent.start({
      ...host,
      ...recipe.agentOptions,
      kind: "gossipd",
      name: "lb",
    });
    const { rpc } = startServer(1).agent;
    startServer(2);
    await runCommand(agent.rpc, "wait", "-members=2", "-tag=state=ready", "-lb-applied");
    const times: Millis[] = [];
    while (times.length < count) {
      // Each drain starts in a quiet cluster, at a random point of the gossip interval.
      await pause(1_500 + 1_000 * Math.random());
      const startedAt = performance.now();
      await runCommand(rpc, "drain");
      times.push(performance.now() - startedAt);
      await runCommand(rpc, "ready");
    }
    return times;
  } finally {
    await Promise.all([agent?.end(), ...servers.map((server) => server.kill())]);
    await recipe.stop();
  }
}

async function runCommand(rpcAddress: string, ...args: readonly string[]): Promise<void> {
  const title = `gossipd ${args.join(" ")}`;
  const argv = [...resolveCommand("gossipd"), ...args, `-rpc-addr=${rpcAddress}`];
  const command = new ManagedProcess(title, argv);
  if ((await command.exited) !== 0) throw new Error(`${title} failed: ${command.combinedOutput}`);
}
