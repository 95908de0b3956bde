import { describe, expect, test } from "vitest";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { startLoad } from "../harness/start-load.ts";
import { expectLosslessDeploys, RecipeSite } from "./recipe-site.ts";

describe.skipIf(missingPrograms("haproxy", "socat").length > 0)("the README's recipe", () => {
  test("loses no request of a browser while its only server is replaced twice", async () => {
    const site = await RecipeSite.start("README");
    await expectLosslessDeploys(site.recipe, (host) => site.addSupervisedServer(host));
  });

  test("removes a killed server, and loses only the requests that were in flight", async () => {
    const site = await RecipeSite.start("README");
    const [killed] = await Promise.all([site.addSupervisedServer(2), site.addSupervisedServer(3)]);
    const clients = { fresh: 2, freshPost: 2 };
    const load = startLoad({
      target: site.recipe.target,
      clients,
      rate: 40,
      requestTimeout: 30_000,
    });
    await eventually("both servers respond", () => load.servedBy(0).length === 2);

    await killed.kill();
    const listServers = () => site.recipe.readFile("web.cfg").match(/(?<=server )\S+/g);
    await expect.poll(listServers).toEqual(["web3"]);
    await load.waitForRequests(40);
    const { lost } = await load.stop();
    // Each client has at most one request in flight. HAProxy retries a connection that is refused.
    expect(lost.length, JSON.stringify(lost)).toBeLessThanOrEqual(
      clients.fresh + clients.freshPost,
    );
  });
});
