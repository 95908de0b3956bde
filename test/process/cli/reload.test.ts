import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { agentTest } from "../../support/agent/agent-fixture.js";
import { runCli } from "../../support/agent/agents.js";
import { startEmbeddedAgent } from "../../support/agent/embedded-agent.js";
import { runTest } from "../../support/agent/run-fixture.js";
import { freshIp } from "../../support/harness/loopback.js";

const test = agentTest.concurrent;

function writeConfig(directory: string, config: object): string {
  const path = join(directory, "agent.json");
  writeFileSync(path, JSON.stringify(config));
  return `-config-file=${path}`;
}

runTest(
  "applies the changes, names those that need a restart, and sends no signal",
  async ({ directory, expect, script }) => {
    const app = script("trap 'touch signalled' HUP; echo trapped; while :; do sleep 0.1; done", {
      flags: [writeConfig(directory, {})],
      cwd: directory,
    });
    await app.waitForOutput("trapped\n");
    writeConfig(directory, { tags: { version: "2" }, reconnect_interval: "7s" });
    expect(await app.cli("reload")).toEqual({
      code: 0,
      stdout: "Configuration reloaded\n",
      stderr: "Warning: restart the agent to apply the changes to reconnect_interval.\n",
    });
    expect((await app.cli("members")).stdout).toContain("version=2");
    expect(existsSync(join(directory, "signalled"))).toBe(false);
  },
);

test("applies no part of an invalid configuration", async ({ directory, expect, start }) => {
  const agent = await start(["-log-level=", writeConfig(directory, { tags: { version: "1" } })]);
  // Only opening the load balancer reveals that its state directory is below a file.
  const unusable = {
    state_dir: "agent.json/state",
    balancers: [
      {
        name: "edge",
        kind: "command",
        config: "list",
        line: "%a",
        reload: ["true"],
        pools: [{ name: "web", members: "role=web", port: 80 }],
      },
    ],
  };
  for (const [mistake, error] of [
    [{ log_level: "loud" }, /log level/i],
    [{ load_balancer: unusable }, /cannot use state directory/],
  ] as const) {
    writeConfig(directory, { tags: { version: "2" }, ...mistake });
    const { code, stdout } = await agent.cli(["reload"]);
    expect(stdout).toMatch(error);
    expect(stdout).toContain("keeps its previous configuration");
    expect(code).toBe(1);
    expect((await agent.members())[0]?.tags).toEqual({ version: "1" });
  }
});

test("fails if the new tags do not fit beside those set at runtime", async ({
  directory,
  expect,
  start,
}) => {
  const agent = await start([writeConfig(directory, {})]);
  await agent.cli(["tags", `-set=a=${"x".repeat(300)}`]);
  writeConfig(directory, { tags: { b: "x".repeat(300) } });
  expect(await agent.cli(["reload"])).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(
      /tags exceeds limit.*\nThe agent keeps its previous configuration/,
    ),
  });
});

runTest("requires the RPC token", async ({ expect, script }) => {
  const app = script("echo started; exec sleep 100", { env: { GOSSIPD_RPC_AUTH: "secret" } });
  await app.waitForOutput("started\n");
  expect((await app.cli("reload")).code).toBe(1);
  expect(app.stdout + app.stderr).not.toContain("Reloading");
  expect((await app.cli("reload", "-rpc-auth=secret")).code).toBe(0);
});

agentTest("is refused by an embedded agent", async ({ expect }) => {
  const rpcAddr = `${freshIp()}:7373`;
  await startEmbeddedAgent({ rpcAddr });
  expect(await runCli("gossipd", ["reload", `-rpc-addr=${rpcAddr}`])).toMatchObject({
    code: 1,
    stdout: expect.stringContaining("the agent is embedded in another program"),
  });
});
