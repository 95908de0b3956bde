// During a rolling upgrade, servers and balancers of two releases drain each other. This is what
// protects the tags, queries and responses that they exchange.
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { beforeAll, describe, expect, test } from "vitest";
import { gossipdBin } from "../../support/harness/agent-process.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { RecipeSite } from "../handlers/recipe-site.ts";
import { startLoad } from "../harness/start-load.ts";
import { buildPreviousRelease, previousRelease } from "../support/releases.ts";

let previousBin: string;

beforeAll(() => {
  previousBin = buildPreviousRelease();
});

describe.skipIf(missingPrograms("haproxy", "nginx", "socat").length > 0).for([
  { balancer: "this build", servers: previousRelease },
  { balancer: previousRelease, servers: "this build" },
])("with a balancer of $balancer and servers of $servers", ({ balancer, servers }) => {
  const getBin = (release: string) => (release === previousRelease ? previousBin : gossipdBin);

  test.for(["haproxy.sh", "nginx.sh", "lb-haproxy", "lb-nginx"] as const)(
    "the %s recipe loses no request while a server drains, returns and stops",
    async (name) => {
      const site = await RecipeSite.start(name, getBin(balancer));
      const bin = getBin(servers);
      const [server] = await Promise.all([2, 3].map((host) => site.addSupervisedServer(host, bin)));
      const runOnServer = (...args: string[]) =>
        promisify(execFile)(process.execPath, [bin, ...args, `-rpc-addr=${server.agent.rpc}`]);
      // The proxies retry a refused connection, so only a slow request shows that a server stopped too early.
      const clients = { fresh: 2, freshPost: 2, report: 4 };
      const load = startLoad({ target: site.recipe.target, clients, rate: 30 });
      const waitForBothServers = async () => {
        const since = performance.now();
        await eventually("both servers respond", () => load.servedBy(since).length === 2);
      };
      await waitForBothServers();

      await runOnServer("drain");
      const drainedAt = performance.now();
      await load.waitForRequests(30);
      expect(load.servedBy(drainedAt)).toEqual(["web3"]);

      await runOnServer("ready");
      await runOnServer("wait", "-name=web2", "-serving");
      await waitForBothServers();

      await server.stop();
      await load.waitForRequests(30);
      expect((await load.stop()).lost).toEqual([]);
      expect(server.agent.combinedOutput).toContain("stopped clean=true drain=confirmed");
    },
  );
});
