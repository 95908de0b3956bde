import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { expect, type TestContext } from "vitest";
import { agentTest } from "../../support/agent/agent-fixture.ts";
import { AgentProcess, agentCommands } from "../../support/harness/agent-process.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";

const test = agentTest.concurrent;

/** Starts an agent without waiting for it to be up. */
function spawn(
  onTestFinished: TestContext["onTestFinished"],
  args: readonly string[],
  env = {},
): AgentProcess {
  const options = { name: "a", ip: freshIp(), args, env };
  const agent = new AgentProcess([...agentCommands.gossipd, "agent"], options);
  onTestFinished(() => agent.end());
  return agent;
}

async function readResult(file: string): Promise<string> {
  await eventually("the result is written", () => existsSync(file));
  return readFileSync(file, "utf8");
}

/** Reloads the agent as the systemd unit does, and returns the errors. */
function reload(agent: AgentProcess, file: string): Promise<string> {
  rmSync(file);
  agent.signal("SIGHUP");
  return readResult(file);
}

test("reports the start and each reload, and applies nothing from an invalid configuration", async ({
  directory,
  start,
}) => {
  const [config, result] = [join(directory, "c.json"), join(directory, "result")];
  writeFileSync(config, '{"tags":{"a":"1"}}');
  const agent = await start([`-config-file=${config}`], { env: { GOSSIPD_RESULT_FILE: result } });
  expect(await readResult(result)).toBe("");
  // The agent can open neither this state directory nor a lock in it.
  const balancers = [{ config, kind: "command", reload: ["true"], pools: [{ members: "a=1" }] }];
  const unopenable = { state_dir: join(config, "state"), balancers };
  for (const [settings, error] of [
    [{ bogus: 1 }, "invalid keys: bogus"],
    [{ encrypt_key: "short" }, "encryption key"],
    [{ lb_file: join(directory, "missing.json") }, "missing.json"],
  ] as const) {
    writeFileSync(config, JSON.stringify({ tags: { a: "2" }, ...settings }));
    expect(await reload(agent, result)).toContain(error);
    expect((await agent.members())[0]?.tags).toEqual({ a: "1" });
  }
  writeFileSync(config, JSON.stringify({ load_balancer: unopenable }));
  expect(await reload(agent, result)).toContain("load balancer configuration was rejected");
  writeFileSync(config, '{"tags":{"a":"3"}}');
  expect(await reload(agent, result)).toBe("");
  expect((await agent.members())[0]?.tags).toEqual({ a: "3" });
});

test("does not report a start whose join fails", async ({ directory, onTestFinished }) => {
  const result = join(directory, "result");
  const agent = spawn(onTestFinished, [`-join=${freshIp()}`], { GOSSIPD_RESULT_FILE: result });
  await agent.exited;
  expect(agent.combinedOutput).toContain("Failed to join");
  expect(existsSync(result)).toBe(false);
});

test("defers a SIGHUP that arrives during start-up until the agent is up", async ({
  directory,
  onTestFinished,
}) => {
  const [config, next] = [join(directory, "c.json"), join(directory, "next.json")];
  writeFileSync(next, '{"tags":{"a":"2"}}');
  // The agent blocks while it reads the pipe, which holds it in the middle of start-up.
  execFileSync("mkfifo", [config]);
  const agent = spawn(onTestFinished, [`-config-file=${config}`]);
  const pipe = await open(config, "w");
  renameSync(next, config);
  agent.signal("SIGHUP");
  await pipe.writeFile('{"tags":{"a":"1"}}');
  await pipe.close();
  await agent.waitUntilStarted();
  await agent.waitFor("reloads", () => agent.stdout.includes("configured tag changed"));
  expect(agent.stdout).toContain("tag=a from=1 to=2");
});
