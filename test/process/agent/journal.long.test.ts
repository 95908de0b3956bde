import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import type { IntrospectionMethods } from "../../../src/observe/introspection-methods.ts";
import { agentTest, waitForOutput } from "../../support/agent/agent-fixture.ts";
import { runCli } from "../../support/agent/agents.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";

const test = agentTest.concurrent;

const key = "cg8StVXbQJ0gPvMd9o7yrg==";

test("replays a member-leave event that was interrupted when the agent was killed", async ({
  directory,
  start,
}) => {
  const path = (name: string): string => join(directory, name);
  writeFileSync(path("key"), key);
  const body = `cat >>${path("in")}; cat ${path("key")}; echo $$ >${path("new")}; mv ${path("new")} ${path("pid")}; test -e ${path("fixed")} || exec sleep 60`;
  const args = [
    `-event-handler=retry:member-leave=${body}`,
    `-handler-journal=${path("journal")}`,
    `-encrypt=${key}`,
  ];
  const ip = freshIp();
  const first = await start(args, { ip });
  const peer = await start([`-encrypt=${key}`, `-join=${ip}`, "-tag=role=web"], { name: "b" });
  await peer.cli(["leave"]);
  await eventually("the handler hangs", () => existsSync(path("pid")));
  first.signal("SIGKILL");
  await first.exited;
  process.kill(Number(readFileSync(path("pid"), "utf8")));
  writeFileSync(path("fixed"), "");

  const second = await start(args, { ip });
  const runHandlersCommand = (...commandArgs: string[]) =>
    runCli("gossipd", ["handlers", ...commandArgs], { env: { SERF_RPC_ADDR: second.rpc } });
  const log = async (): Promise<IntrospectionMethods["handlers-log"]["answer"]["runs"]> =>
    JSON.parse((await runHandlersCommand("log", "-format", "json")).stdout).runs;
  const runs = await eventually("the event is replayed", async () => {
    const all = await log();
    return all.some(({ cause, result }) => cause === "recovery" && result === "ok") && all;
  });
  expect(
    runs.map(({ cause, event, nodes, result }) => [cause, event, nodes.join(), result]),
  ).toEqual([
    ["event", "member-leave", "b", "interrupted"],
    ["recovery", "member-leave", "b", "ok"],
  ]);
  const inputLines = readFileSync(path("in"), "utf8").trimEnd().split("\n");
  expect(inputLines[0]).toMatch(/^b\t127\.\d+\.\d+\.\d+\tweb\trole=web$/);
  expect(inputLines).toEqual([inputLines[0], inputLines[0]]);

  const rerun = await runHandlersCommand("rerun");
  expect(rerun).toMatchObject({ code: 0 });
  expect(rerun.stdout).toContain("for member-leave b\nRun 3: ok");
  expect(rerun.stdout).toContain("    | ***\n");
  const state = await second.cli(["handlers"]);
  expect(state.stdout).toContain(`retry:member-leave=${body}\n`);
  expect(state.stdout).toContain(`Journal: ${path("journal")}\n`);
  expect(readFileSync(path("journal"), "utf8")).not.toContain(key);
  expect((await second.cli(["info"])).stdout).toContain(`retry:member-leave: = ${body}`);
});

test("fails to start when the journal path holds an unrelated file", async ({
  directory,
  start,
}) => {
  const path = join(directory, "notes.txt");
  writeFileSync(path, "mine\n");
  await expect(start([`-handler-journal=${path}`])).rejects.toThrow(
    `-handler-journal ${path}: refusing to overwrite a file that is not a gossipd handler journal`,
  );
  expect(readFileSync(path, "utf8")).toBe("mine\n");
});

test("backs up a handler journal written by a newer release and still starts", async ({
  directory,
  start,
}) => {
  const path = join(directory, "journal");
  const newerJournal = '{"gossipdHandlerJournal":2,"nextId":7}\n{"ran":6}\n';
  writeFileSync(path, newerJournal);
  const agent = await start([`-handler-journal=${path}`]);
  await waitForOutput(agent, "newer gossipd version; backed it up and started");
  expect(readFileSync(`${path}.unreadable-1`, "utf8")).toBe(newerJournal);
  expect(readFileSync(path, "utf8")).toBe('{"gossipdHandlerJournal":1,"nextId":1}\n');
});

test("cancels a handler's pending retry when a reload replaces the handler, and runs the new handler", async ({
  directory,
  start,
}) => {
  const config = join(directory, "c.json");
  const handlers = (...list: string[]): void =>
    writeFileSync(config, JSON.stringify({ event_handlers: list }));
  handlers("retry:user:go=exit 1");
  const agent = await start([`-config-file=${config}`]);
  await agent.cli(["event", "go"]);
  await waitForOutput(agent, "handler failed; retrying");
  const before = await eventually("the handler is between two attempts", async () => {
    const result = await agent.cli(["handlers"]);
    return /retrying in \S+ \(attempt \d+\)/.test(result.stdout) && result;
  });
  expect(before.code).toBe(1);
  handlers("user:go=true");
  agent.signal("SIGHUP");
  await waitForOutput(agent, "event handler added");
  await agent.cli(["event", "go"]);
  await eventually("the new handler has run", async () => {
    const { stdout } = await agent.cli(["handlers"]);
    return (
      stdout.includes("last run    ") &&
      stdout.startsWith("user:go=true") &&
      !stdout.includes("exit 1")
    );
  });
  expect((await agent.cli(["handlers"])).code).toBe(0);
});
