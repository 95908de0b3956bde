import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, onTestFailed, onTestFinished, test } from "vitest";
import { fetchCliMembers, runCli } from "../../support/agent/agents.ts";
import { AgentProcess, gossipdBin } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { startLoad } from "../harness/start-load.ts";
import { printMeasurement } from "../support/print-measurement.ts";
import { Recipe } from "../support/recipe.ts";

/**
 * Each request occupies a worker for 2.5 s while the file `slow` exists, and waits for as long as the
 * file `locked` exists.
 */
const application = `
import os, time

def app(environ, start_response):
    if os.path.exists("slow"):
        time.sleep(2.5)
    while os.path.exists("locked"):
        time.sleep(0.05)
    body = os.environ["MEMBER"].encode()
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]
`;

function describeServer({ isDegraded, isFailing, served, verdict }) {
  if (isFailing && served?.state === "ready") return "last resort";
  return isDegraded ? `${verdict} slow` : verdict;
}

/** Starts nginx and two Gunicorn servers with four workers each. */
async function startSite(name) {
  const ip = freshNet();
  const cwd = tempDir();
  writeFileSync(join(cwd, "web.py"), application);
  const recipe = new Recipe(name, { ip: ip(1), within: [] });
  onTestFinished(() => recipe.stop());
  await recipe.waitUntilStarted();
  const start = (command, options) => {
    const agent = new AgentProcess([process.execPath, gossipdBin, command], options);
    onTestFinished(() => agent.kill());
    return agent;
  };
  const { args, env } = recipe.agentOptions;
  const options = { name: "lb", ip: ip(1), args: [...args, `-http-addr=${ip(1)}:7380`], env };
  const balancer = await start("agent", options).waitUntilStarted();
  onTestFailed(() => printMeasurement(balancer.combinedOutput.slice(-8_000)));
  const cli = (command, ...words) =>
    runCli("gossipd", [...command.split(" "), `-rpc-addr=${balancer.rpc}`, ...words]);
  const addServer = (host) => {
    const address = `${ip(host)}:8080`;
    return start("run", {
      name: `web${host}`,
      ip: ip(host),
      cwd,
      env: { MEMBER: `web${host}` },
      tags: { role: "web", port: "8080" },
      join: [balancer.gossip],
      args: [`-check-http=${address}/`, "--", "gunicorn", "-w4", `-b${address}`, "web:app"],
    });
  };
  /** Waits until the pool's servers are described by `expected`, such as `serving slow`. */
  const waitForServers = (...expected) =>
    expect
      .poll(async () => {
        const { stdout } = await cli("lb status", "-format=json");
        const { servers } = JSON.parse(stdout).balancers[0].pools[0];
        return servers.map(describeServer);
      })
      .toEqual(expected);
  const createSwitch = (file) => (isOn) =>
    isOn ? writeFileSync(join(cwd, file), "") : rmSync(join(cwd, file));
  const [setSlow, setLocked] = ["slow", "locked"].map(createSwitch);
  const readTags = async (member) =>
    (await fetchCliMembers(balancer.ip)).find(({ name }) => name === member).tags;
  const servers = [2, 3].map(addServer);
  await waitForServers("serving", "serving");
  const { target } = recipe;
  return {
    addServer,
    balancer,
    cli,
    readTags,
    servers,
    setLocked,
    setSlow,
    target,
    waitForServers,
  };
}

const isUnsupported = missingPrograms("nginx", "gunicorn").length > 0;

describe.skipIf(isUnsupported)("a slow database", () => {
  test.for(["update-nginx.sh", "nginx.sh", "lb-nginx"])(
    "loses no request with the %s recipe, also while a server is replaced",
    async (name) => {
      const site = await startSite(name);
      const { balancer, cli, target } = site;
      const load = startLoad({ target, clients: { fresh: 4 }, rate: 10, requestTimeout: 30_000 });
      site.setSlow(true);
      await site.waitForServers("serving slow", "serving slow");

      expect(balancer.combinedOutput).toContain("keeping slow servers in rotation");
      expect((await cli("doctor")).stdout).toContain("2 slow servers kept in rotation");
      expect((await cli("top")).stdout).toContain("2 serving (2 slow)");
      const metrics = await (await fetch(`http://${balancer.ip}:7380/metrics`)).text();
      expect(metrics).toMatch(/^gossipd_balancer_servers_degraded\{.*admission="ready".*\} 2$/m);

      site.addServer(4);
      await eventually("the new server responds", () => load.servedBy(0).includes("web4"));
      expect(await cli("drain", "-timeout=30s", "web2")).toMatchObject({ code: 0 });
      await site.servers[0].stop();
      site.setSlow(false);
      await site.waitForServers("serving", "serving");
      await load.waitForRequests(20);
      expect((await load.stop()).lost).toEqual([]);
    },
  );
});

describe.skipIf(isUnsupported)("a locked database", () => {
  test.for(["update-nginx.sh", "lb-nginx"])("loses no request with the %s recipe", async (name) => {
    const { cli, readTags, setLocked, target, waitForServers } = await startSite(name);
    const options = { target, clients: { fresh: 4 }, rate: 10, requestTimeout: 60_000 };
    const before = startLoad(options);
    await before.waitForRequests(4);
    setLocked(true);
    await waitForServers("last resort", "last resort");
    expect(await readTags("web2")).toMatchObject({ degraded: "failing", state: "starting" });

    // The first clients are all waiting, so only new ones would notice an empty pool.
    const during = startLoad(options);
    expect(await cli("wait", "-tag=role=web", "-serving", "-timeout=1s")).toMatchObject({
      code: 2,
    });
    setLocked(false);
    await waitForServers("serving", "serving");
    await during.waitForRequests(20);
    for (const load of [before, during]) expect((await load.stop()).lost).toEqual([]);
  });
});
