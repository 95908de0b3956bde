// An application that finishes its requests after SIGTERM does so behind every kind of balancer.
import { describe, expect, onTestFinished, test } from "vitest";
import { runCli } from "../../support/agent/agents.ts";
import { AgentProcess, gossipdBin } from "../../support/harness/agent-process.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { RecipeSite } from "../handlers/recipe-site.ts";
import type { RecipeName } from "../support/recipe.ts";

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

/** Stops a server during a request, and returns the end of the response and the agent's log. */
async function stopDuringRequest(recipe: RecipeName, flags: readonly string[]) {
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
  return { outcome: (await body).split(" ").at(-1), log: server.combinedOutput };
}

describe.skipIf(missingPrograms("haproxy", "nginx", "socat", "ss").length > 0)("a stop", () => {
  test.for([
    { recipe: "lb-haproxy", flags: [], outcome: "finished" },
    { recipe: "lb-nginx", flags: [], outcome: "finished" },
    { recipe: "lb-haproxy", flags: ["-drain-timeout=2s"], outcome: "closed" },
    { recipe: "lb-nginx", flags: ["-drain-timeout=2s"], outcome: "closed" },
  ] as const)(
    "behind $recipe with the flags $flags leaves a long request $outcome",
    async ({ flags, outcome, recipe }) => {
      expect((await stopDuringRequest(recipe, flags)).outcome).toBe(outcome);
    },
  );

  test("behind a handler pool lets it finish, and says what was still connected", async () => {
    const { log, outcome } = await stopDuringRequest("haproxy.sh", []);
    expect(outcome).toBe("finished");
    expect(log).toMatch(/did not finish draining this member .* reason="old haproxy worker/);
  });
});
