import { once } from "node:events";
import { get } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, onTestFinished, test } from "vitest";
import { runCli } from "../../support/agent/agents.ts";
import { AgentProcess, agentCommands } from "../../support/harness/agent-process.ts";
import { missingNamespaces, missingPrograms } from "../../support/system/programs.ts";
import { type Host, Network } from "../support/network.ts";
import { Recipe, type RecipeName, recipeNames } from "../support/recipe.ts";
import { WebProcess } from "../support/web-process.ts";
import { echo, openWebSocket } from "../support/web-socket.ts";

const webPort = 8080;

/** Enough requests to exceed `max_fails` on both servers. */
const burstSize = 30;

/** Below nginx's default connect timeout of 60 s, so that a recipe must set its own. */
const requestTimeout = 45_000;

function startAgent(name: string, host: Host, options: object): Promise<AgentProcess> {
  const agent = new AgentProcess([...agentCommands.gossipd, "agent"], {
    ...options,
    ...host,
    name,
  });
  onTestFinished(() => agent.kill());
  return agent.waitUntilStarted();
}

/** Starts a recipe's proxy on the first host of a network, and a server on each of the other two. */
async function startSite(recipeName: RecipeName) {
  const network = new Network(3, { connected: true });
  onTestFinished(() => network.remove());
  const recipe = new Recipe(recipeName, network.host(0));
  onTestFinished(() => recipe.stop());
  await recipe.waitUntilStarted();
  const balancer = await startAgent("lb", network.host(0), recipe.agentOptions);
  for (const index of [1, 2]) {
    const name = `web${index}`;
    const web = await WebProcess.start({ ...network.host(index), name, port: webPort });
    onTestFinished(() => web.child.kill());
    const tags = { role: "web", port: `${webPort}` };
    await startAgent(name, network.host(index), { tags, join: [balancer.gossip] });
  }
  const wait = ["wait", "-members=2", "-serving", `-rpc-addr=${balancer.rpc}`];
  expect(await runCli("gossipd", wait)).toMatchObject({ code: 0 });
  return { network, target: recipe.target };
}

async function fetchStatus(target: Recipe["target"], headers = {}): Promise<number> {
  const signal = AbortSignal.timeout(requestTimeout);
  const request = get({ ...target, headers, signal, agent: false });
  const [response] = await Promise.race([once(request, "response"), once(request, "upgrade")]);
  response.destroy();
  return response.statusCode;
}

/** Sends concurrent requests, and returns the statuses of those that failed. */
async function sendBurst(target: Recipe["target"]): Promise<readonly number[]> {
  const statuses = await Promise.all(Array.from({ length: burstSize }, () => fetchStatus(target)));
  return statuses.filter((status) => status !== 200);
}

describe.skipIf(missingPrograms("nginx").length > 0 || missingNamespaces() !== undefined)(
  "nginx",
  () => {
    describe.for(recipeNames.filter((name) => name.includes("nginx")))(
      "with the %s recipe",
      (name) => {
        test("loses no request while all servers are briefly unreachable", async () => {
          const { network, target } = await startSite(name);
          const restore = network.drop({ from: network.host(0), protocol: "tcp", port: webPort });
          // The outage ends between TCP's retransmissions of a SYN, which are due after 1 s and by 3 s.
          const [failures] = await Promise.all([sendBurst(target), sleep(1_500).then(restore)]);
          expect(failures).toEqual([]);
          expect(await sendBurst(target)).toEqual([]);
        });

        test("retries the requests for a silent host on another server", async () => {
          const { network, target } = await startSite(name);
          network.isolate(network.host(1));
          expect(await sendBurst(target)).toEqual([]);
        });

        test("passes a WebSocket on", async () => {
          const { target } = await startSite(name);
          const socket = await openWebSocket(target, "web");
          onTestFinished(() => void socket.destroy());
          expect(await echo(socket, "hello")).toBe("hello");
        });
      },
    );

    // Some HTTP clients offer h2c in ordinary requests, which a WebSocket server takes for a handshake.
    test.for(["update-nginx.sh", "nginx.sh", "lb-nginx-guide"] as const)(
      "with the %s recipe ignores an upgrade to h2c",
      async (name) => {
        const { target } = await startSite(name);
        expect(await fetchStatus(target, { connection: "Upgrade", upgrade: "h2c" })).toBe(200);
      },
    );
  },
);
