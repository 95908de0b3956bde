// Runs a copy of docker/site as the production checklist says, and deploys with its script.
import { statSync } from "node:fs";
import { describe, expect, onTestFinished, test } from "vitest";
import { signalGroup } from "../../src/system/processes/process-group.ts";
import { defaultWaitTimeout, timeUntil } from "../support/harness/waiting.ts";
import { startLoad } from "../traffic/harness/start-load.ts";
import { findUndoTarget, Site, siteAddress, siteDirectory } from "./production/site.ts";
import { SiteTraffic } from "./production/traffic.ts";
import { buildTimeout, docker, run } from "./support/engine.ts";

const options = { timeout: 2 * buildTimeout };

const idleRelease = "setInterval(() => {}, 1000);\n";

describe("a clean deploy", options, () => {
  test("loses none of its 30 s requests, and every worker finishes its 10 s shutdown", async (context) => {
    const site = await Site.start(context, { shutdownMillis: 10_000 });
    const old = await site.project.containers("web");
    const traffic = await startLongRequests(old);
    site.write("web/release", "2");

    const { output, status } = await site.deploy({ WATCH_TIME: "" });

    const { short, long } = await traffic.stop();
    expect.soft(short.lost, `lost of ${short.total} short requests`).toEqual([]);
    expect.soft(long.lost, `lost of ${long.total} long requests`).toEqual([]);
    expect(status, output).toBe(0);
    expect(output).toContain("watching it for 15 s");
    expect(output.match(/Clean stop/g)).toHaveLength(2);
    for (const log of old.map((id) => site.readKeptLog(id))) {
      // The readiness check must use the path that stores no session.
      expect(log).toMatch(/^\d{4}-\d\d-\d\dT[\d:.]+Z first request: \/health$/m);
      expect(log).toMatch(/waiting for load balancers.*export finished.*finished draining/s);
      expect(log).toMatch(/(shutdown finished.*){2}clean=true.*requesting graceful leave/s);
      expect(log).not.toContain("refused remote control");
    }
    for (const id of old) expect(statSync(site.findKeptLog(id)).mode & 0o777).toBe(0o600);
    const current = await expectReplaced(site, old);
    const balancerLog = await readLog(await site.project.container("balancer"));
    expect(balancerLog).not.toMatch(/refused remote control|without seeing the proxy/);
    await site.project.compose("up", "-d");
    expect(await site.project.containers("web")).toEqual(current);
  });

  test("accepts status 143 in a JSON log, after the balancer was recreated", async (context) => {
    const site = await Site.start(context, {
      environment: { GOSSIPD_LOG_FORMAT: "json" },
      prepare: (copy) => copy.edit("web/server.js", /^process.once.*/m, ""),
    });
    await site.project.compose("up", "-d", "--force-recreate", "balancer");
    await site.project.exec("balancer", "gossipd wait -members 2 -tag role=web -serving -agree");
    const { output, status } = await site.deploy();
    expect(status, output).toBe(0);
    expect(output.match(/exit status 143.*\n +Clean stop/g)).toHaveLength(2);
  });

  test("does not call a stop clean if its drain was only assumed", async () => {
    const script = `. ./deploy/stop-report.sh
      inspect() { echo false; }
      service=web status=0 report='clean=true drain=assumed application=exited'
      explain_stop`;
    const output = await run("sh", ["-c", script], { cwd: siteDirectory });
    expect(output).toContain("the drain is not confirmed");
  });

  test("at log level warn, succeeds without calling the stops clean", async (context) => {
    const site = await Site.start(context, { environment: { GOSSIPD_LOG_LEVEL: "warn" } });
    const { output, status } = await site.deploy();
    expect(status, output).toBe(0);
    expect(output.match(/No problem was logged/g)).toHaveLength(2);
  });
});

describe("an unclean stop", options, () => {
  test.for([
    {
      setting: "GOSSIPD_DRAIN_TIMEOUT",
      timeouts: { GOSSIPD_DRAIN_TIMEOUT: "6s" },
      environment: { GOSSIPD_LOG_FORMAT: "json" },
      shutdownMillis: 0,
      hasLongRequests: true,
    },
    {
      setting: "GOSSIPD_STOP_TIMEOUT",
      timeouts: { GOSSIPD_STOP_TIMEOUT: "1s" },
      environment: { GOSSIPD_LOG_LEVEL: "warn" },
      shutdownMillis: 600_000,
    },
    {
      setting: "stop_grace_period",
      timeouts: { stop_grace_period: "3s" },
      shutdownMillis: 600_000,
    },
  ])("names only $setting if that is too short", async (scenario, context) => {
    const site = await Site.start(context, scenario);
    const old = await site.project.containers("web");
    if (scenario.hasLongRequests) await startLongRequests(old);
    const { output, status } = await site.deploy();
    expect(status, output).toBe(2);
    const advice = `Raise ${scenario.setting}`;
    expect(output.match(/Raise \w+/g), output).toEqual([advice, advice]);
    expect(output.includes("WebSocket")).toBe(scenario.hasLongRequests === true);
    await expectReplaced(site, old);
  });

  test("names the wrapper if npm start keeps the workers from their clean-up", async (context) => {
    const site = await Site.start(context, {
      shutdownMillis: 0,
      prepare(copy) {
        copy.write("web/package.json", JSON.stringify({ scripts: { start: "node server.js" } }));
        copy.write("web/package-lock.json", JSON.stringify({ lockfileVersion: 3, packages: {} }));
        copy.edit("web/Dockerfile", '"node", "server.js"', '"npm", "start"');
      },
    });
    const old = await site.project.containers("web");
    const { output, status } = await site.deploy();
    expect(status, output).toBe(2);
    expect(output.match(/Start the server directly/g)).toHaveLength(2);
    for (const id of old) expect(site.readKeptLog(id)).not.toContain("shutdown finished");
  });

  test("does not take an earlier report for that of a killed container, and prunes only its member", async (context) => {
    const site = await Site.start(context);
    const [killed, stopped] = await site.project.containers("web");
    await docker("restart", killed);
    await docker("kill", killed);
    const { output, status } = await site.deploy();
    expect(status, output).toBe(2);
    expect(output).toContain(`${killed}: exit status 137\n`);
    expect(output).toContain('by "docker kill"');
    const listMembers = () => site.project.exec("balancer", "gossipd members");
    await timeUntil("the member is pruned", async () => !(await listMembers()).includes(killed));
    expect(await listMembers()).toMatch(new RegExp(`^${stopped} .* left `, "m"));
    expect(await site.project.containers("web")).toHaveLength(2);
  });

  test("is assumed if the log cannot be read", async (context) => {
    const site = await Site.start(context, {
      environment: { GOSSIPD_LOG_LEVEL: "warn" },
      prepare: (copy) =>
        copy.edit("compose.yaml", /logging: \*logging/g, "logging: {driver: none}"),
    });
    const { output, status } = await site.deploy();
    expect(status, output).toBe(2);
    expect(output.match(/could not be checked/g)).toHaveLength(2);
  });
});

describe("a broken release", options, () => {
  test("is removed without losing requests, and docker compose up does not start it", async (context) => {
    const site = await Site.start(context);
    const working = await site.project.containers("web");
    const load = startLoad({ target: siteAddress, rate: 20, clients: { fresh: 2, kept: 2 } });
    const expectRolledBack = async ({ output, status }, reason: string): Promise<void> => {
      expect(status, output).toBe(1);
      expect(output).toContain(`nothing was deployed: ${reason}`);
      expect(output).not.toContain("could prune");
      await site.project.compose("up", "-d");
      expect(await site.project.containers("web")).toEqual(working);
    };

    site.write("web/server.js", 'throw new Error("a setting is missing");\n');
    // Only the crash can end this wait in time.
    const crash = await site.deploy({ START_TIMEOUT: "86400" });
    await expectRolledBack(crash, "a new container crashed");
    expect(crash.output).toContain("a setting is missing");

    site.write("web/server.js", idleRelease);
    const timeout = await site.deploy({ START_TIMEOUT: "3" });
    await expectRolledBack(timeout, "the new containers did not serve within 3 s");

    const deploy = site.startDeploy({ START_TIMEOUT: "86400" });
    await timeUntil("the deploy waits", () => deploy.stdout.includes("Waiting up to"));
    expect(await site.deploy()).toEqual({
      status: 1,
      output: expect.stringContaining("wait for the other deploy"),
    });
    signalGroup(deploy.pid, "SIGINT");
    const status = await deploy.exited;
    await expectRolledBack({ status, output: deploy.combinedOutput }, "interrupted");

    site.edit("web/Dockerfile", "WORKDIR", "RUN false\nWORKDIR");
    await expectRolledBack(await site.deploy(), "the build failed");

    await load.waitForRequests(100);
    expect((await load.stop()).lost).toEqual([]);
  });

  test("shows the agent's fatal error, and the application's last one despite a restart", async (context) => {
    const site = await Site.start(context);
    site.edit("compose.yaml", "&drain-timeout 35s", "&drain-timeout 35 seconds");
    expect((await site.deploy()).output).toMatch(/^==> .*35 seconds/m);

    site.edit("compose.yaml", "35 seconds", "35s");
    // Only the first start fails, so the banner of the second follows the error.
    site.write(
      "web/server.js",
      `const fs = require("node:fs");
      if (!fs.existsSync("/tmp/started")) {
        fs.writeFileSync("/tmp/started", "");
        throw new Error(["no database", ...Array(18).fill("  at a frame")].join("\\n"));
      }
      ${idleRelease}`,
    );
    const { output } = await site.deploy();
    expect(output).toContain("Error: no database");
    expect(output).not.toMatch(/Node name|==> Starting/);
  });
});

describe("an interrupted deploy", options, () => {
  test("finishes if its output is closed before the old containers stop, as when a connection drops", async (context) => {
    const site = await Site.start(context);
    const old = await site.project.containers("web");
    // The script prints nothing more until the watch has ended.
    const script = "{ WATCH_TIME=3 ./deploy.sh 2>&1; echo $? >status; } | grep -q 'Waiting up to'";
    await run("sh", ["-c", script], site.project.shellOptions);
    expect(site.read("status")).toBe("0\n");
    await expectReplaced(site, old);
  });

  test("finishes after SIGHUP while the old containers stop", async (context) => {
    const site = await Site.start(context, { shutdownMillis: 5_000 });
    const old = await site.project.containers("web");
    const deploy = site.startDeploy();
    await timeUntil("the deploy stops containers", () => deploy.stdout.includes("Draining"));
    signalGroup(deploy.pid, "SIGHUP");
    expect(await deploy.exited, deploy.combinedOutput).toBe(0);
    await expectReplaced(site, old);
  });

  test("keeps a container that someone else has started during its build", async (context) => {
    const site = await Site.start(context);
    site.edit("web/Dockerfile", "WORKDIR", "RUN sleep 600\nWORKDIR");
    const deploy = site.startDeploy();
    await timeUntil("the build runs", () => deploy.combinedOutput.includes("RUN sleep 600"));
    await site.project.compose("up", "-d", "--no-recreate", "--scale", "web=3", "web");
    signalGroup(deploy.pid, "SIGINT");
    expect(await deploy.exited).toBe(1);
    expect(await site.project.containers("web")).toHaveLength(3);
  });
});

describe("the deploy after an interrupted one", options, () => {
  test("keeps the working image if the first was killed with a broken release", async (context) => {
    const site = await Site.start(context);
    const [working] = await site.project.containers("web");
    site.write("web/server.js", idleRelease);
    const first = site.startDeploy({ START_TIMEOUT: "86400" });
    await timeUntil("the deploy waits", () => first.stdout.includes("Waiting up to"));
    await first.kill();

    const { output, status } = await site.deploy({ START_TIMEOUT: "1" });

    expect(status, output).toBe(1);
    expect(output).toContain("did not serve within 1 s");
    expect(await docker("inspect", "--format", "{{.Id}}", `${site.project.name}-web`)).toBe(
      await docker("inspect", "--format", "{{.Image}}", working),
    );
  });

  test("lets draining containers finish without a second signal, and ends with the configured replicas", async (context) => {
    const site = await Site.start(context, { shutdownMillis: 0 });
    const old = await site.project.containers("web");
    const traffic = await startLongRequests(old);
    site.write("web/release", "2");
    const first = site.startDeploy();
    await first.waitFor("stops containers", () => first.stdout.includes("Draining"), buildTimeout);
    for (const id of old) await waitForLog(id, "waiting for load balancers");
    signalGroup(first.pid, "SIGINT");
    expect(await first.exited).toBe(2);
    expect(first.stderr).toContain(
      "old containers may still be serving. Run the same command again",
    );
    expect(findUndoTarget(first.stdout), first.combinedOutput).toBeDefined();
    const all = await site.project.containers("web");
    expect(all).toHaveLength(4);

    const { output, status } = await site.deploy();

    const { short, long } = await traffic.stop();
    expect([...short.lost, ...long.lost]).toEqual([]);
    expect(status, output).toBe(0);
    expect(output.match(/Clean stop/g)).toHaveLength(4);
    for (const id of old) expect(site.readKeptLog(id).match(/Caught signal/g)).toHaveLength(1);
    await expectReplaced(site, all);
  });
});

/** Starts traffic, and waits until each of `containers` has a request of 30 s. */
async function startLongRequests(containers: readonly string[]): Promise<SiteTraffic> {
  const requestTimeout = 30_000 + defaultWaitTimeout;
  const traffic = new SiteTraffic({ target: siteAddress, longPath: "/export", requestTimeout });
  onTestFinished(async () => void (await traffic.stop()));
  for (const id of containers) await waitForLog(id, "export started");
  return traffic;
}

async function waitForLog(container: string, text: string): Promise<void> {
  const hasText = async (): Promise<boolean> => (await readLog(container)).includes(text);
  await timeUntil(`${container} logs "${text}"`, hasText, { interval: 200 });
}

function readLog(container: string): Promise<string> {
  return run("sh", ["-c", `docker logs ${container} 2>&1`]);
}

/** Expects that two new containers are all that remains, and returns them. */
async function expectReplaced(site: Site, old: readonly string[]): Promise<string[]> {
  const current = await site.project.containers("web");
  expect(current).toHaveLength(2);
  expect(current.filter((id) => old.includes(id))).toEqual([]);
  return current;
}
