import { describe, expect, test } from "vitest";
import { gossipdBin } from "../../support/harness/agent-process.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { startLoad } from "../harness/start-load.ts";
import { recipeNames } from "../support/recipe.ts";
import { expectLosslessDeploys, RecipeSite } from "./recipe-site.ts";

describe.skipIf(missingPrograms("haproxy", "nginx", "socat").length > 0)("the recipes", () => {
  // readme.gate.test.ts deploys with the README's recipe.
  test.for(recipeNames.filter((name) => name !== "README"))(
    "%s loses no request of a browser while its only server is replaced twice",
    async (name) => {
      const site = await RecipeSite.start(name);
      await expectLosslessDeploys(site.recipe, (host) => site.addSupervisedServer(host));
    },
  );

  test.for([
    { notifier: "takes 8 s", command: "sleep 8" },
    { notifier: "fails after 8 s", command: "sleep 8; exit 1" },
    { notifier: "hangs", command: "while kill -0 $PPID; do sleep 1; done" },
  ])(
    "the README's script loses no request beside a notifier that $notifier",
    async ({ command }) => {
      const site = await RecipeSite.start("README", gossipdBin, [
        `-event-handler=background:*=${command}`,
      ]);
      await expectLosslessDeploys(site.recipe, (host) => site.addSupervisedServer(host));
      expect(site.balancer.combinedOutput).toContain("slow, execution exceeding");
      expect(site.balancer.combinedOutput).not.toMatch(/handler is slow|sync failed/);
    },
  );

  test.for(recipeNames)(
    "%s keeps serving after a dropped request, a busy server and a dead service",
    async (name) => {
      const site = await RecipeSite.start(name);
      const [first] = await Promise.all([2, 3].map((host) => site.addSidecarServer(host)));
      const { target } = site.recipe;
      const load = startLoad({ target, clients: { fresh: 4 }, rate: 40, requestTimeout: 30_000 });
      await eventually("both servers respond", () => load.servedBy(0).length === 2);

      const dropped = await fetch(`http://${target.host}:${target.port}/drop`);
      expect(dropped.status).toBe(502);
      await load.waitForRequests(20);
      expect(await site.post("/busy")).toBe(200);
      expect((await load.stop()).lost).toEqual([]);

      first?.close().closeAllConnections();
      const afterwards = startLoad({ target, clients: { fresh: 2, freshPost: 2 }, rate: 40 });
      await afterwards.waitForRequests(40);
      expect((await afterwards.stop()).lost).toEqual([]);
    },
  );
});
