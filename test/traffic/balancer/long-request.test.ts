// An application that finishes its requests after SIGTERM does so behind the built-in balancer too.
import { describe, expect, onTestFinished, test } from "vitest";
import { runCli } from "../../support/agent/agents.js";
import { AgentProcess, gossipdBin } from "../../support/harness/agent-process.js";
import { missingPrograms } from "../../support/system/programs.js";
import { RecipeSite } from "../handlers/recipe-site.js";

/** Ends each response to `/long` six seconds after SIGTERM, when the member has already left. */
const application = `const responses = [];
  const server = http.createServer((request, response) => {
    if (request.url !== "/long") return response.end();
    responses.push(response);
    response.write("started".padEnd(65536));
  }).listen(8080, process.argv[1]);
  process.once("SIGTERM", () => {
    server.close();
    setTimeout(() => responses.forEach((response) => response.end("finished")), 6000);
    setTimeout(() => process.exit(), 7000);
  });`;

describe
  .skipIf(missingPrograms("haproxy", "nginx", "ss").length > 0)
  .for(["lb-haproxy", "lb-nginx"] as const)("a stop behind %s", (recipe) => {
  test.for([
    { flags: [], outcome: "finished" },
    { flags: ["-drain-timeout=2s"], outcome: "closed" },
  ])("with the flags $flags leaves a long request $outcome", async ({ flags, outcome }) => {
    const site = await RecipeSite.start(recipe);
    const ip = site.ip(2);
    const server = new AgentProcess([process.execPath, gossipdBin, "run"], {
      name: "web2",
      ip,
      tags: { role: "web", port: "8080" },
      join: [site.balancer.gossip],
      args: [`-check-http=${ip}:8080/`, ...flags, "--", process.execPath, "-e", application, ip],
    });
    onTestFinished(() => server.stop());
    const wait = ["wait", "-name=web2", "-serving", `-rpc-addr=${site.balancer.rpc}`];
    expect(await runCli("gossipd", wait)).toMatchObject({ code: 0 });

    const { host, port } = site.recipe.target;
    const response = await fetch(`http://${host}:${port}/long`);
    const body = response.text().catch(() => "closed");
    await server.stop(60_000);
    expect((await body).slice(-outcome.length)).toBe(outcome);
  });
});
