import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, onTestFinished } from "vitest";
import { runTest as test } from "../../support/agent/run-fixture.ts";
import { AgentProcess, agentCommands } from "../../support/harness/agent-process.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { missingPrograms } from "../../support/system/programs.ts";

const makeKey = (byte) => Buffer.alloc(32, byte).toString("base64");
const countThreads = ({ pid }) => readdirSync(`/proc/${pid}/task`).length;

describe.runIf(process.platform === "linux")("the threads of an agent", () => {
  test.for([
    ["-tags-file", {}, ["tags", "-set", "a=b"]],
    ["-keyring-file", [makeKey(1)], ["keys", "-install", makeKey(2)]],
  ])(
    "the first write to %s needs no new thread",
    async ([flag, content, command], { directory, script }) => {
      const file = join(directory, "file.json");
      writeFileSync(file, JSON.stringify(content));
      const agent = script("exec sleep 300", { flags: [flag, file] });
      await agent.waitForState("ready");
      const before = countThreads(agent);
      expect(await agent.cli(...command)).toMatchObject({ code: 0 });
      expect(countThreads(agent)).toBe(before);
    },
  );

  test("the first write of gossipd agent needs no new thread", async ({ directory, peer }) => {
    const agent = await peer(["-tags-file", join(directory, "tags.json")]);
    const before = countThreads(agent);
    expect(await agent.cli(["tags", "-set", "a=b"])).toMatchObject({ code: 0 });
    expect(countThreads(agent)).toBe(before);
  });

  test.runIf(process.getuid?.() === 0 && missingPrograms("setpriv", "prlimit").length === 0).for([
    [10, 7],
    [11, 11],
  ])(
    "an agent with a tags file and a limit of %i tasks has %i threads",
    async ([limit, threads], { directory }) => {
      // The limit counts all tasks of a user, so this one must have no others. It needs the capability to read the checkout.
      const user = 50_000 + (process.pid % 10_000);
      const setUser = [
        "setpriv",
        `--reuid=${user}`,
        "--inh-caps=+dac_override",
        "--ambient-caps=+dac_override",
      ];
      const command = [
        ...setUser,
        "prlimit",
        `--nproc=${limit}`,
        "--core=0",
        ...agentCommands.gossipd,
        "agent",
      ];
      const args = ["-tags-file", join(directory, "tags.json")];
      const agent = new AgentProcess(command, { name: "limited", ip: freshIp(), args });
      onTestFinished(() => agent.end());
      await agent.waitUntilStarted();
      expect(countThreads(agent)).toBe(threads);
    },
  );

  test("a pool with the application's size is not started early", async ({ directory, script }) => {
    const flags = ["-tags-file", join(directory, "tags.json")];
    const agent = script("exec sleep 300", { flags, env: { UV_THREADPOOL_SIZE: "128" } });
    await agent.waitForState("ready");
    expect(countThreads(agent)).toBeLessThan(128);
  });
});
