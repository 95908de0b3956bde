import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { agentTest, runAgentToExit } from "../../support/agent/agent-fixture.ts";
import { runCli } from "../../support/agent/agents.ts";
import { AgentProcess, agentCommands, gossipdBin } from "../../support/harness/agent-process.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";

// These tests run bin/gossipd.js, and therefore the bundle.
const test = agentTest.concurrent;

/** Parses every line, and checks that it has the keys that all records share. */
function parseRecords(output: string): Record<string, unknown>[] {
  const records = output
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line));
  for (const record of records) {
    expect(record).toMatchObject({
      level: expect.stringMatching(/^(trace|debug|info|warn|error)$/),
      time: expect.stringMatching(/^\d{4}-\d\d-\d\dT[\d:.]+Z$/),
      component: expect.any(String),
      msg: expect.any(String),
    });
  }
  return records;
}

const containing = (fields: object): unknown => expect.objectContaining(fields);

test("with log_format json, writes JSON logs from startup to shutdown while monitor output stays text", async ({
  directory,
  onTestFinished,
}) => {
  const path = join(directory, "agent.json");
  const configure = (values: object): void =>
    writeFileSync(path, JSON.stringify({ log_format: "json", ...values }));
  configure({ role: "web" });
  const agent = new AgentProcess([...agentCommands.gossipd, "agent"], {
    name: "a",
    ip: freshIp(),
    args: [`-config-file=${path}`],
  });
  onTestFinished(() => agent.end());
  await agent.waitUntilStarted();
  const monitor = new ManagedProcess("monitor", [
    ...agentCommands.gossipd,
    "monitor",
    `-rpc-addr=${agent.rpc}`,
  ]);
  onTestFinished(() => monitor.end());
  await monitor.waitFor("prints text", () =>
    monitor.stdout.includes("[INFO] serf: EventMemberJoin: a"),
  );
  expect(agent.stdout).not.toContain('"level":"debug"');

  configure({ log_level: "debug", http_token: "s3cret" });
  agent.signal("SIGHUP");
  await agent.waitFor("reloads", () => agent.stdout.includes("require a restart"));
  await runCli("gossipd", ["event", `-rpc-addr=${agent.rpc}`, "deploy"]);
  agent.signal("SIGUSR1");
  await agent.waitFor("dumps its metrics", () => agent.stderr.endsWith("\n"));
  await agent.stop();

  expect(parseRecords(agent.stdout)).toEqual(
    expect.arrayContaining([
      containing({ level: "warn", msg: expect.stringContaining("Deprecation warning") }),
      containing({
        msg: "Gossipd agent running!",
        node: "a",
        rpcAddr: agent.rpc,
        encrypted: false,
      }),
      containing({ component: "serf", msg: `EventMemberJoin: a ${agent.ip}` }),
      containing({ msg: "setting changed", setting: "log_level", to: "debug" }),
      containing({ level: "debug", msg: "Requesting user event send: deploy" }),
      containing({ msg: "shutdown complete" }),
    ]),
  );
  expect(agent.stdout).not.toContain("s3cret");
  expect(parseRecords(agent.stderr)).toEqual([containing({ msg: "metrics dump" })]);
});

test.for([
  ["-log-level=loud", "Invalid log level: LOUD"],
  ["-config-file=/nonexistent.json", "no such file or directory"],
  ["-encrypt=x", "Invalid encryption key"],
  [`-join=${freshIp()}:1`, "connection refused"],
] as const)("logs the fatal error for %s as JSON", async ([flag, message]) => {
  const { code, lines } = await runAgentToExit("-log-format=json", flag);
  expect(code).toBe(1);
  expect(parseRecords(lines.join("\n"))).toContainEqual(
    containing({ level: "error", msg: expect.stringContaining(message) }),
  );
});

test("logs an uncaught exception as JSON when GOSSIPD_LOG_FORMAT is json", async ({
  directory,
  onTestFinished,
}) => {
  const preload = join(directory, "crash.cjs");
  writeFileSync(preload, 'process.on("SIGUSR2", () => { throw new Error("boom"); });');
  const agent = new AgentProcess([process.execPath, "-r", preload, gossipdBin, "agent"], {
    name: "a",
    ip: freshIp(),
    env: { GOSSIPD_LOG_FORMAT: "json" },
  });
  onTestFinished(() => agent.end());
  await agent.waitUntilStarted();
  agent.signal("SIGUSR2");
  expect(await agent.exited).toBe(1);
  expect(agent.stderr).toBe("");
  expect(parseRecords(agent.stdout).at(-1)).toMatchObject({
    level: "error",
    msg: "agent crashed",
    reason: "boom",
    stack: expect.stringContaining("crash.cjs"),
  });
});

test("the agent and config check both reject an unknown log format", async () => {
  const message = '-log-format (log_format): invalid format "xml" (expected text or json)';
  expect(await runAgentToExit("-log-format=xml")).toEqual({
    code: 1,
    lines: [`==> ${message}`, ""],
  });
  const { code, stdout } = await runCli("gossipd", ["config", "check", "-log-format=xml"]);
  expect(code).toBe(1);
  expect(stdout).toContain(message);
});
