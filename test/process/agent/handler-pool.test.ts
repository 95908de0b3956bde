import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "#harness/waiting.js";
import { agentTest, runAgentToExit, waitForOutput } from "../../support/agent-fixture.js";
import { type Agent, runCli } from "../../support/agents.js";
import { handlersDir } from "../../support/handler-sandbox.js";

const test = agentTest.concurrent;

const poolFlags = [
  "-handler-pool=role=web",
  "-event-handler=*=test ! -e broken && echo $SERF_EVENT $(cut -f 1,4) >>runs",
];

function readRuns(directory: string): string[] {
  const path = join(directory, "runs");
  return existsSync(path) ? readFileSync(path, "utf8").trimEnd().split("\n") : [];
}

function waitForRun(directory: string, run: string): Promise<unknown> {
  return eventually(run, () => readRuns(directory).includes(run), {
    last: () => readRuns(directory),
  });
}

function run({ rpc }: Agent, ...args: readonly string[]) {
  return runCli("gossipd", args, { env: { SERF_RPC_ADDR: rpc } });
}

test("confirms a drain only after the handler has succeeded, and writes no file", async ({
  directory,
  expect,
  start,
}) => {
  const lb = await start(poolFlags, { name: "lb", cwd: directory });
  const web = await start([`-join=${lb.ip}`, "-tag=role=web"], { name: "web1" });
  await waitForRun(directory, "member-join web1 role=web");
  await run(web, "tags", "-set", "note=two words");
  await waitForRun(directory, "member-update web1 note=two words,role=web");

  writeFileSync(join(directory, "broken"), "");
  expect((await run(web, "drain", "-timeout=2s")).code).toBe(1);
  await waitForOutput(lb, "sync failed");
  expect(await run(lb, "lb", "status")).toMatchObject({
    code: 1,
    stdout: expect.stringContaining("handler test failed for web1: exit status 1"),
  });

  rmSync(join(directory, "broken"));
  expect((await run(web, "drain", "-timeout=50s")).code).toBe(0);
  expect(readRuns(directory).slice(2)).toEqual(["member-leave web1 note=two words,role=web"]);
  expect(readdirSync(directory)).toEqual(["runs"]);
});

test("delivers a departure that it missed while it was down", async ({
  directory,
  expect,
  start,
}) => {
  const web1 = await start(["-tag=role=web"], { name: "web1" });
  // Members without a port tag may share an IP address.
  const options = { name: "web2", ip: web1.ip, port: 7947, rpcPort: 7374 };
  const web2 = await start(["-tag=role=web", `-join=${web1.gossip}`], options);
  const flags = [...poolFlags, "-handler-journal=journal", `-join=${web2.gossip}`];
  const lb = await start(flags, { name: "lb", cwd: directory });
  await waitForRun(directory, "member-join web1 role=web web2 role=web");
  await lb.stop();
  await run(web2, "tags", "-set", "role=api");
  await start(flags, { name: "lb", cwd: directory, ip: lb.ip });
  await waitForRun(directory, "member-join web1 role=web");
  expect(readRuns(directory).slice(1, -1)).toEqual(["member-leave web2 role=web"]);
});

test("does not start with an invalid selector", async ({ expect }) => {
  const { code, lines } = await runAgentToExit("-handler-pool=role=");
  expect(code).toBe(1);
  expect(lines.join()).toContain('-handler-pool (handler_pool): invalid selector "role="');
});

test.for([
  { flags: [], warning: "takes member-join but not member-update" },
  { flags: ["-handler-pool=role=web"], warning: "no handler takes member-leave" },
])(
  "warns that a lone join handler with $flags misses an event",
  async ({ flags, warning }, { expect }) => {
    const handler = `-event-handler=member-join='${join(handlersDir, "member-join.sh")}'`;
    expect((await runCli("gossipd", ["config", "check", handler, ...flags])).stdout).toContain(
      warning,
    );
  },
);
