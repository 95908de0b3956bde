import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "vitest";
import { runTest as test } from "../../support/agent/run-fixture.ts";
import { eventually } from "../../support/harness/waiting.ts";

test("warns in the log and in doctor if the agent is paused again and again", async ({
  script,
}) => {
  const agent = script("exec sleep 300");
  await agent.waitForState("ready");
  const pauseAndCheck = async () => {
    agent.signal("SIGSTOP");
    await sleep(2_500);
    agent.signal("SIGCONT");
    return agent.stderr.includes("lack of CPU");
  };
  await eventually("it warns", pauseAndCheck, { interval: 200, timeout: 180_000 });

  expect(agent.stderr).toMatch(/\[WARN\].* lack of CPU.* nice /);
  const { stdout } = await agent.cli("doctor", "-format=json");
  expect(JSON.parse(stdout).findings.find(({ about }) => about === "CPU time")).toMatchObject({
    result: "warn",
    remedy: [expect.stringContaining(" nice ")],
  });
});
