// The readiness checks of `gossipd agent`, whose application is a server in the test's own process.
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { agentTest, waitForOutput } from "../../support/agent/agent-fixture.ts";
import { runCli } from "../../support/agent/agents.ts";
import { AgentProcess, agentCommands } from "../../support/harness/agent-process.ts";
import { freshIp } from "../../support/harness/loopback.ts";

const test = agentTest.concurrent;

const poolFlags = ["-handler-pool=role=web", "-event-handler=member-join,member-leave=true"];

/** Starts an application that responds with `control.status`, and returns the options of its agent. */
async function startApplication(onTestFinished, status = 200) {
  const ip = freshIp();
  const control = { status };
  const server = createServer((_, response) => response.writeHead(control.status).end());
  const listen = () => once(server.listen(8080, ip), "listening");
  const exit = () => server.close().closeAllConnections();
  await listen();
  onTestFinished(exit);
  const tags = ["-tag=role=web", "-tag=port=8080"];
  const check = [`-check-http=${ip}:8080/health`, "-check-timeout=30s", "-check-interval=50ms"];
  return { control, listen, exit, ip, tags, check, options: { name: "web", ip } };
}

async function getState(agent, name = "web") {
  return (await agent.members()).find((member) => member.name === name)?.tags.state;
}

test("joins as ready although the check must pass five times, and leaves as draining", async ({
  expect,
  onTestFinished,
  start,
}) => {
  const peer = await start([], { name: "peer" });
  const { check, options } = await startApplication(onTestFinished);
  const web = await start([...check, "-check-rise=5", `-join=${peer.ip}`], options);
  await waitForOutput(peer, "EventMemberJoin: web");
  expect(await getState(peer)).toBe("ready");
  expect(peer.output).not.toContain("EventMemberUpdate: web");

  await web.cli(["leave"]);
  await expect.poll(() => peer.statuses()).toMatchObject({ web: "left" });
  expect(await getState(peer)).toBe("draining");
  expect((await peer.cli(["why", "web"])).stdout).not.toContain("without draining");
});

test("names the failing check in the log, health, why and doctor", async ({
  expect,
  onTestFinished,
  start,
}) => {
  const lb = await start(poolFlags, { name: "lb" });
  const { check, control, ip, options, tags } = await startApplication(onTestFinished);
  const web = await start([...check, ...tags, `-join=${lb.ip}`], options);
  expect((await lb.cli(["wait", "-name=web", "-serving"])).code).toBe(0);
  expect((await web.cli(["health"])).stdout).toBe("web is healthy: 2 members alive, state ready\n");

  control.status = 500;
  await expect.poll(() => getState(lb)).toBe("starting");
  const reason = `GET http://${ip}:8080/health: status 500`;
  await waitForOutput(web, reason);
  expect(await web.cli(["health"])).toMatchObject({
    code: 1,
    stdout: expect.stringContaining(reason),
  });
  expect((await lb.cli(["why", "web"])).stdout).toContain(reason);
  for (const agent of [web, lb]) {
    const { stdout } = await agent.cli(["doctor"]);
    expect(stdout).toContain(`not ready: ${reason}`);
    expect(stdout).not.toContain("running but");
  }
});

test("does not serve a release that has never passed its check", async ({
  expect,
  onTestFinished,
  start,
}) => {
  const lb = await start(poolFlags, { name: "lb" });
  const { check, options, tags } = await startApplication(onTestFinished, 500);
  await start([...check, ...tags, "-check-fail-open", `-join=${lb.ip}`], options);
  await expect
    .poll(() => lb.cli(["wait", "-name=web", "-serving", "-timeout=0"]))
    .toMatchObject({ code: 2, stdout: expect.stringContaining("not passing its readiness") });
});

test("pauses the check in maintenance, and is not ready afterwards until it has passed", async ({
  expect,
  onTestFinished,
  start,
}) => {
  const { check, control, options } = await startApplication(onTestFinished);
  const web = await start([...check, "-check-fall=100000"], options);
  await web.cli(["maint", "-no-wait"]);
  expect((await web.cli(["doctor", "-verbose"])).stdout).toContain("checks pause during a drain");
  control.status = 503;
  expect((await web.cli(["ready", "-no-wait"])).stdout).toContain("not passing its readiness");
  control.status = 200;
  await expect.poll(() => getState(web)).toBe("ready");
});

test("exits with 0 on SIGTERM during its first check", async ({ expect, onTestFinished }) => {
  const ip = freshIp();
  const server = createServer(() => {});
  await once(server.listen(8080, ip), "listening");
  const args = [`-check-http=${ip}:8080/`, "-check-timeout=1m"];
  const agent = new AgentProcess([...agentCommands.gossipd, "agent"], { name: "web", ip, args });
  onTestFinished(async () => {
    server.close().closeAllConnections();
    await agent.kill();
  });
  await once(server, "request");
  agent.signal("SIGTERM");
  expect(await agent.exited).toBe(0);
});

test("without a check, has no state, and says that it has not examined an application", async ({
  expect,
  start,
}) => {
  const web = await start([], { name: "web" });
  expect(await getState(web)).toBeUndefined();
  expect((await web.cli(["health"])).stdout).toContain("no readiness check");
  expect((await web.cli(["doctor"])).stdout).toContain("not examined");
});

test("doctor does not advise a balancer to add a check", async ({ expect, start }) => {
  const lb = await start(poolFlags, { name: "lb" });
  await expect.poll(async () => (await lb.members())[0].tags.balancer).toBeDefined();
  const { stdout } = await lb.cli(["doctor", "-verbose"]);
  expect(stdout).toContain("application: not examined");
  expect(stdout).not.toContain("-check-http");
});

test.for([{ ownTags: [] }, { ownTags: ["-tag=state=ready"] }])(
  "wait -serving does not count an unchecked server with $ownTags that refuses, and the pool keeps it",
  async ({ ownTags }, { expect, onTestFinished, start }) => {
    const lb = await start(poolFlags, { name: "lb" });
    const { exit, ip, listen, options, tags } = await startApplication(onTestFinished);
    await start([...tags, ...ownTags, `-join=${lb.ip}`], options);
    const wait = (...flags) => lb.cli(["wait", "-name=web", "-serving", ...flags]);
    expect((await wait()).code).toBe(0);

    exit();
    await expect
      .poll(() => wait("-timeout=0"))
      .toMatchObject({
        code: 2,
        stdout: expect.stringContaining(`in rotation, but ${ip}:8080 refuses connections from lb`),
      });
    expect((await wait("-timeout=0", "-members=0", "-exactly")).code).toBe(2);
    expect(lb.output).not.toContain("member-leave");

    await listen();
    expect((await wait()).code).toBe(0);
  },
);

test("wait -serving counts a server without a port tag, which the pool has never checked", async ({
  expect,
  start,
}) => {
  const lb = await start(poolFlags, { name: "lb" });
  await start(["-tag=role=web", `-join=${lb.ip}`], { name: "web" });
  expect((await lb.cli(["wait", "-name=web", "-serving"])).code).toBe(0);
});

test("config check says that the agent would run a check, and where it is set", async ({
  directory,
  expect,
}) => {
  const file = join(directory, "shared.json");
  writeFileSync(file, '{"check_http": ["8080/health"]}');
  const { code, stdout } = await runCli("gossipd", ["config", "check", `-config-file=${file}`]);
  expect(code).toBe(0);
  expect(stdout).toContain('"gossipd agent" runs the readiness checks');
  expect(stdout).toContain(file);
  expect((await runCli("gossipd", ["config", "check"])).stdout).not.toContain("readiness");
});
